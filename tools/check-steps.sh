# shellcheck shell=bash
# Runs the steps of ./check, and reports their failures, skips and totals.
#
# Each step has a log. If the caller has an array `wrapper`, the commands run under it.
# A step whose name ends with "-get" is a download: its failure says nothing about this tree.

step_limit_s=5400 # ends a step that hangs; no step needs half of it on a busy machine
log_tail_lines=40
# Linux may divide the CPU among sessions first (autogroups), so the session needs a priority too.
low_priority=(nice -n 19 sh -c 'echo 15 2>/dev/null >/proc/self/autogroup; exec "$@"' sh)

wrapper=()
incomplete_stages=() # those that have left out steps without a failure of their own
times=()             # "NAME SECONDS CPU-SECONDS" for each call of timed
declare -A once_status=() background_pids=()

reset_totals() {
    passed=0
    failed=0
    skipped=0
    unexpected_skips=0
    failed_steps=()
}

# Two runs would starve each other until their tests time out. A nested run inherits the lock by a
# variable. Steps do not get its descriptor, or a daemon that one leaves behind would keep it.
lock_machine() { # DIRECTORY
    [ -z "${CHECK_HAS_LOCK-}" ] || return 0
    [ -d "$1" ] || install -d -m 755 "$1"
    exec 8<"$1" || return
    if ! flock --nonblock 8; then
        echo "== waiting: another ./check runs on this machine, and has locked $1"
        flock 8 & # a command in the foreground would delay the trap for signals
        wait $! || return
        SECONDS=0
    fi
    export CHECK_HAS_LOCK=yes
}

# Of the whole machine, because many daemons of the tests are no children of this shell.
cpu_seconds() {
    local user nice system irq softirq
    read -r _ user nice system _ _ irq softirq _ </proc/stat
    echo $(((user + nice + system + irq + softirq) / 100))
}

# Runs COMMAND, and adds a row to the table of times. That includes any work in the background.
timed() { # NAME COMMAND...
    local began=$SECONDS cpu_began
    cpu_began=$(cpu_seconds)
    "${@:2}"
    times+=("$1 $((SECONDS - began)) $(($(cpu_seconds) - cpu_began))")
}

report_times() {
    [ "${#times[@]}" -ne 0 ] || return 0
    printf '%s\n' "${times[@]}" | awk '
        function row(name, elapsed, cpu) {
            printf "   %-24s %7.1f %7.1f\n", name, elapsed / 60, cpu / 60
        }
        BEGIN { printf "== %-24s %7s %7s\n", "minutes", "elapsed", "CPU" }
        { row($1, $2, $3); all_elapsed += $2; all_cpu += $3 }
        END { row("total", all_elapsed, all_cpu) }'
}

are_downloads() { # NAME...
    local name
    for name; do
        [[ $name = *-get ]] || return
    done
}

begin_steps() { # LOG-DIRECTORY
    reset_totals
    logs=$1
    mkdir -p "$logs"
}

# Starts FUNCTION concurrently with the following steps. `once FUNCTION` waits for it, prints its
# output and counts its results. The caller must have finished the builds that FUNCTION needs.
concurrently() { # FUNCTION
    [ -z "${once_status[$1]-}${background_pids[$1]-}" ] || return 0
    rm -f "$logs/$1.totals"
    local wrapper=(setsid --wait "${wrapper[@]}")
    (
        reset_totals
        "$1"
        echo "$? $passed $failed $skipped $unexpected_skips ${failed_steps[*]}" >"$logs/$1.totals"
    ) >"$logs/$1.log" 2>&1 &
    background_pids[$1]=$!
}

# Starts FUNCTION at a low priority, so that it uses the CPU time that other steps leave.
in_background() { # FUNCTION
    local wrapper=("${low_priority[@]}")
    concurrently "$1"
}

collect() { # FUNCTION
    local totals began=$SECONDS
    wait "${background_pids[$1]}"
    cat "$logs/$1.log"
    echo "   ran in the background; waited $((SECONDS - began)) s for it"
    if ! read -ra totals <"$logs/$1.totals"; then # it was killed
        failed_steps+=("$1")
        return 1
    fi
    passed=$((passed + totals[1]))
    failed=$((failed + totals[2]))
    skipped=$((skipped + totals[3]))
    unexpected_skips=$((unexpected_skips + totals[4]))
    failed_steps+=("${totals[@]:5}")
    return "${totals[0]}"
}

# Calls FUNCTION the first time, and returns the status of that call every time.
once() { # FUNCTION ARGUMENT...
    if [ -z "${once_status[$*]-}" ]; then
        if [ -n "${background_pids[$*]-}" ]; then
            collect "$1"
        else
            "$@"
        fi
        once_status[$*]=$?
    fi
    return "${once_status[$*]}"
}

indent() {
    cut -c 1-300 | sed 's/^/   /'
}

# Prints the skips on its standard input. Those that tests/expected-skips lacks fail in CI.
report_skips() { # NAME
    local line
    while IFS= read -r line; do
        if grep -qEf <(grep -vE '^(#|$)' tests/expected-skips) <<<"$line"; then
            echo "   $line"
            continue
        fi
        echo "   $line (not in tests/expected-skips)"
        unexpected_skips=$((unexpected_skips + 1))
        [ -z "${CI-}" ] || [[ " ${failed_steps[*]} " = *" $1 "* ]] || failed_steps+=("$1")
    done
}

# Prints the names of the failed tests, and the end of the log of each.
report_failure() { # LOG
    local log=$1 directory program
    grep -E '^(FAIL|ERROR|XPASS): |^(FAILED|ERROR) tests/' "$log" | sort -u | indent
    if grep -qE '^# (FAIL|ERROR|XPASS): +[1-9]' "$log"; then # automake has a log for each program
        directory=$(sed -n "s/^make.*: Entering directory '\(.*\)'$/\1/p" "$log" | tail -n 1)
        awk '/^(FAIL|ERROR|XPASS): / && !seen[$2]++ { print $2 }' "$log" | while read -r program; do
            echo "   --- $directory/$program.log"
            # Later failures of a program often result from its first one.
            grep -m 1 -A 4 '^not ok' "$directory/$program.log" | indent
            echo "   ..."
            tail -n $((log_tail_lines / 2)) "$directory/$program.log" | indent
        done
    elif grep -qE '^=+ (FAILURES|ERRORS) =+$' "$log"; then # pytest has a section for each test
        awk -v lines="$log_tail_lines" '
            function flush(i) {
                for (i = n > lines ? n - lines : 0; i < n; i++) print kept[i]
                n = 0
            }
            # The output of a test may have such headings too, for example that of EUnit.
            /^=+ (FAILURES|ERRORS|PASSES|.* summary.*|slowest .*|[0-9]+ .*) =+$/ {
                flush()
                inside = /FAILURES|ERRORS/
                next
            }
            !inside { next }
            /^_+ .*[a-z].* _+$/ { flush(); print; next }
            /^E  / { print; next }
            { kept[n++] = $0 }' "$log" | head -n $((log_tail_lines * 10)) | indent
    else
        tail -n "$log_tail_lines" "$log" | indent
    fi
}

# Runs COMMAND with its output in a log. Status 77 is a skip, whose reason is the last line.
step() { # NAME WHAT COMMAND...
    local name=$1 log=$logs/$1.log status began=$SECONDS
    echo "== $name: $2"
    shift 2
    timeout --kill-after=10 "$step_limit_s" "${wrapper[@]}" "$@" >"$log" 2>&1 </dev/null 8<&- &
    wait $!
    status=$?
    case $status in
    0) echo "   done in $((SECONDS - began)) s" ;;
    77)
        skipped=$((skipped + 1))
        report_skips "$name" <<<"SKIPPED $name: $(tail -n 1 "$log")"
        ;;
    *)
        failed_steps+=("$name")
        echo "   FAILED with status $status after $((SECONDS - began)) s; log: $log"
        report_failure "$log"
        ;;
    esac
    return "$status"
}

# A step that counts as one test. Prints the last lines of its log that match PATTERN.
step_test() { # NAME WHAT PATTERN COMMAND...
    local name=$1 what=$2 pattern=$3
    shift 3
    step "$name" "$what" "$@"
    case $? in
    0)
        passed=$((passed + 1))
        grep -E "$pattern" "$logs/$name.log" | tail -n 20 | indent
        report_skips "$name" < <(grep -E '^chaos: SKIPPED ' "$logs/$name.log")
        ;;
    77) return 77 ;;
    *) failed=$((failed + 1)) && return 1 ;;
    esac
}

add_totals() { # NAME PASSED FAILED SKIPPED
    echo "   $1: $2 passed, $3 failed, $4 skipped"
    passed=$((passed + $2))
    failed=$((failed + $3))
    skipped=$((skipped + $4))
}

# Adds the durations of all test programs to the log of the step, and prints the longest ones.
report_durations() { # NAME DIRECTORY
    local log=$logs/$1.log durations
    durations=$(awk '/^(PASS|FAIL|ERROR): / && !seen[$2]++ { print $2 ".log" }' "$log" |
        env --chdir="$2" xargs -r grep -saH '^# duration: ' |
        sed 's/\(.*\)\.log:# duration: \(.*\)/\2 \1/' | sort -rn)
    [ -n "$durations" ] || return 0
    echo "$durations" >>"$log"
    head -n 5 <<<"$durations" | indent
}

# A step that runs automake's tests.
step_make() { # NAME WHAT DIRECTORY TARGET
    local log=$logs/$1.log status
    step "$1" "$2" make -C "$3" -j"${waiting:?}" "$4"
    status=$?
    report_durations "$1" "$3"
    report_skips "$1" < <(grep -E '^SKIP: ' "$log" | sort -u)
    # shellcheck disable=SC2046 # three numbers
    add_totals "$1" $(awk '$1 == "#" { n[$2] += $3 } END {
        print n["PASS:"] + 0, n["FAIL:"] + n["ERROR:"] + n["XPASS:"], n["SKIP:"] + 0 }' "$log")
    return "$status"
}

# A step that runs pytest.
step_pytest() { # NAME WHAT BUILD-DIRECTORY ARGUMENT...
    local name=$1 what=$2 builddir=$3 log=$logs/$1.log status
    shift 3
    step "$name" "$what" env CALLSIGN_BUILDDIR="$builddir" \
        python3 -m pytest -p no:cacheprovider -rfEs --tb=short --durations=50 \
        --timeout=900 --junitxml="$logs/$name.xml" "$@"
    status=$?
    report_skips "$name" < <(grep -E '^SKIPPED ' "$log")
    # shellcheck disable=SC2046 # three numbers
    add_totals "$name" $(grep -E '^=+ .* in [0-9.]+s' "$log" | tail -n 1 | tr -d , | awk '
        { for (i = 2; i <= NF; i++) n[$i] += $(i - 1) }
        END { print n["passed"] + 0, n["failed"] + n["error"] + n["errors"], n["skipped"] + 0 }')
    return "$status"
}

# Prints the totals, and exits with 1 if a step has failed, or with 3 if only downloads have.
end_steps() {
    local name
    for name in "${!background_pids[@]}"; do
        once "$name"
    done
    report_times
    echo "== $passed passed, $failed failed, $skipped skipped in $SECONDS s"
    if [ "${#failed_steps[@]}" -ne 0 ]; then
        if are_downloads "${failed_steps[@]}"; then
            echo "== no test has failed, but DOWNLOADS have: ${failed_steps[*]}; logs: $logs"
            exit 3
        fi
        # Again, because CI and an outer ./check show only the end of the output.
        for name in "${failed_steps[@]}"; do
            grep -E '^ *((FAIL|ERROR|XPASS): |(FAILED|ERROR) tests/|E  )' "$logs/$name.log" |
                sed 's/^ *//' | awk '!seen[$0]++' | tail -n $((log_tail_lines / 2)) | indent
        done
        echo "== check FAILED in: ${failed_steps[*]}; logs: $logs"
        exit 1
    elif [ "${#incomplete_stages[@]}" -ne 0 ]; then
        echo "== check FAILED: these stages have not run completely: ${incomplete_stages[*]}"
        exit 1
    elif [ "$unexpected_skips" -ne 0 ]; then
        echo "== check passed, but is incomplete: CI does not accept $unexpected_skips of the skips"
    else
        echo "== check passed"
    fi
}

# Suspends the processes and their descendants, so that they start no others, and prints their ids.
suspend_trees() { # PID...
    local pid
    for pid; do
        kill -STOP "$pid" || continue
        echo "$pid"
        # shellcheck disable=SC2046 # one word a process
        suspend_trees $(pgrep -P "$pid")
    done
}

# Steps and daemons have their own process groups, which a signal for ./check does not reach.
end_processes() {
    local pids tenths
    # shellcheck disable=SC2046 # one word a process
    mapfile -t pids < <(suspend_trees $(jobs -p))
    kill -TERM "${pids[@]}"
    kill -CONT "${pids[@]}"
    for ((tenths = 0; tenths < 50; tenths++)); do
        kill -0 "${pids[@]}" || return # none is left
        sleep 0.1
    done
    kill -KILL "${pids[@]}"
}

trap 'end_processes 2>/dev/null; exit 130' HUP INT TERM
