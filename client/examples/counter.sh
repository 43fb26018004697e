#!/bin/sh
# Counts on one host at a time, from where the last holder stopped:
#
#     callsign run counter --restart -- sh counter.sh
#
# Its lines are those that `callsign sandbox drill` judges.

# Only status 1 means that there is no value. After any other failure, the count is not known.
until count=$(callsign value get counter); do
    if [ $? = 1 ]; then
        count=0
        break
    fi
    sleep 1
done

while sleep 0.3; do
    next=$((count + 1))
    echo "try counter $CALLSIGN_REVISION $next"
    if callsign value set counter "$next" >/dev/null; then
        count=$next
        echo "work counter $CALLSIGN_REVISION $count"
    fi
done
