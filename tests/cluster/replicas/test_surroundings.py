"""Unusual environments: closed descriptors, addresses that are configured late, and name servers
that do not answer or have old addresses."""

import os
import pathlib

import pytest

import certs
import cluster as clusters

NAMESERVER = clusters.TOP / "tests/lib/nameserver.py"

# Runs in separate network and mount namespaces. All processes end with it.
BEGIN = """
set -u
ip link set lo up
start() { # ID [OPTION...]
    id=$1; shift
    "$DAEMON" --id $id --data-dir $id --peer 127.0.0.1:710$id --http 127.0.0.1:810$id "$@" \
        2>>$id.log & eval daemon$id=$!
}
ask() { # ID COMMAND...
    id=$1; shift
    "$COMMAND" "$@" --endpoint http://127.0.0.1:810$id
}
until_done() {
    for _ in $(seq 200); do "$@" && return; sleep 0.1; done
    echo "in vain: $*" >&2; exit 1
}
"""

LATE = BEGIN + """
start 1 --insecure --http 10.7.7.7:8101 --peer 10.7.7.7:7101
until_done grep -q event=started 1.log
grep http_address_absent 1.log && grep peer_address_absent 1.log || exit 1
ip address add 10.7.7.7/32 dev lo
until_done "$COMMAND" put late 3 42 --endpoint http://10.7.7.7:8101
kill $daemon1; wait $daemon1
"""

RESOLVER = BEGIN + """
echo "nameserver 127.0.0.1" > resolv.conf; mount --bind resolv.conf /etc/resolv.conf
echo "hosts: files dns" > nsswitch.conf; mount --bind nsswitch.conf /etc/nsswitch.conf
python3 "$NAMESERVER" away &
until_done grep -q :0035 /proc/net/udp
"""

NAMES = RESOLVER + """
cluster="--initial-cluster 1=r1.example:7101,2=r2.example:7102,3=r3.example:7103"
for i in 1 2 3; do start $i $cluster; done
until_done ask 2 put one 3 42
until_done eval '[ $(cat ?/hosts | grep -c ^r) = 6 ]'
touch away
kill -9 $daemon1 $daemon2 $daemon3; wait $daemon1 $daemon2 $daemon3
for i in 1 2 3; do start $i $cluster; done
until_done ask 2 get one
kill $daemon3; wait $daemon3 || exit 1
rm 3/hosts 3.log
start 3 $cluster
until_done grep -q "no name server has answered" 3.log
before=$(date +%s)
kill $daemon3; wait $daemon3 || exit 1
[ $(($(date +%s) - before)) -lt 10 ]
"""

# The replica waits for the name server before it listens, here for a minute.
SIGNALS = RESOLVER + """
echo "options timeout:30" >> resolv.conf
touch away
start 1 --insecure --http r1.example:8101
until_done grep -q event=votes 1.log
before=$(date +%s)
kill -HUP $daemon1; sleep 0.2
kill $daemon1; wait $daemon1 || exit 1
[ $(($(date +%s) - before)) -lt 20 ]
"""

# The first of two name servers is silent.
SECOND = RESOLVER + """
python3 "$NAMESERVER" . 127.0.0.2 &
until_done grep -q 0200007F:0035 /proc/net/udp
printf "nameserver 127.0.0.2\\nnameserver 127.0.0.1\\n" > resolv.conf
start 1 --http-name r1.example
until_done ask 1 put one 3 42
until_done "$COMMAND" get one --endpoint http://r1.example:8101 --timeout 4
"""

# The names of replicas 2 and 3 have an old address. Replica 1 sees from where they connect, and
# tells each where the other is. Later all names are wrong, and only the saved addresses are right.
MOVED = BEGIN + """
printf "127.0.0.1 r1.example\\n127.0.0.9 r2.example r3.example\\n" > hosts
mount --bind hosts /etc/hosts
start_all() {
    for i in 1 2 3; do
        start $i --initial-cluster 1=r1.example:7101,2=r2.example:7102,3=r3.example:7103 \\
            --peer-cert replica-$i.crt --peer-key replica-$i.key --peer-ca ca.crt "$@"
    done
}
kill_all() { kill -9 $daemon1 $daemon2 $daemon3; wait; rm ?.log; }
start_all
for i in 1 2 3; do until_done ask $i put one 3 42; done
until_done eval '[ $(cat ?/hosts | grep -c ^r) = 6 ]'
kill_all
echo "127.0.0.9 r1.example r2.example r3.example" > hosts
start_all
until_done ask 2 get one
kill_all
start_all --fixed-peers
until_done eval '[ $(cat ?.log | grep -c event=peer_unreachable) -ge 6 ]'
! ask 2 get one --timeout 1 && ! grep event=peer_connected ?.log
"""

# A lookup takes 150 s, which is longer than this script may run.
CHECKS = RESOLVER + """
echo "options timeout:30 attempts:5" >> resolv.conf
start 1
"$COMMAND" gateway --listen 127.0.0.1:8500 --endpoint http://127.0.0.1:8101 2>gateway.log &
agent() { path=$1; shift; curl -sf --noproxy '*' "http://127.0.0.1:8500/v1/agent/$path" "$@"; }
register() { # NAME KIND TARGET
    agent service/register -X PUT -d '{"Name": "'$1'",
        "Check": {"'$2'": "'$3'", "Interval": "1s", "Timeout": "1s"}}'
}
both_have() { [ "$(agent checks | grep -o "$1" | wc -l)" = 2 ]; }
has_failed() { grep -q "check_failed.*service=.\\?$1" gateway.log; }
count_lookups() { grep -c ' 0100007F:0035 01 ' /proc/net/udp; }
until_done register tcp TCP web.example:8101
register http HTTP http://web.example:8101/livez
until_done both_have '"passing"'
touch away
until_done both_have '"critical"'
both_have "Timeout was reached" || exit 1

# While this TTL runs, both checks become due several times.
agent service/register -X PUT -d '{"Name": "clock", "Check": {"TTL": "4s"}}'
until_done has_failed clock
[ "$(count_lookups)" = 2 ]
"""


def run_apart(script, folder):
    if clusters.run("unshare", "--net", "--mount", "true").returncode != 0:
        pytest.skip("a network and mounts of one's own take root")
    env = {**os.environ, "DAEMON": str(clusters.DAEMON), "COMMAND": str(clusters.COMMAND),
           "NAMESERVER": str(NAMESERVER)}
    ran = clusters.run("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "bash",
                       "-c", script, cwd=folder, env=env, timeout=120)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_an_address_that_comes_later(folder):
    run_apart(LATE, folder)


def test_without_a_name_server(folder):
    """Replicas that are restarted find each other at their old addresses, and end in time."""
    run_apart(NAMES, folder)


def test_names_with_old_addresses(folder: pathlib.Path) -> None:
    certs.make(folder, "replica", 1, 2, 3)
    run_apart(MOVED, folder)


def test_signals_while_a_name_is_looked_up(folder):
    run_apart(SIGNALS, folder)


def test_a_silent_name_server_before_one_that_answers(folder):
    """The C library would ask the second one after 5 s."""
    run_apart(SECOND, folder)


def test_checks_of_the_gateway_time_out_with_one_lookup_each(folder):
    run_apart(CHECKS, folder)


@pytest.mark.parametrize("closed", ["<&-", ">&-", "2>&-", "<&- >&- 2>&-"])
def test_closed_descriptors(new_cluster, closed):
    """No socket may get one of these descriptor numbers: libuv would abort, and log lines would be
    sent to a client."""
    replica = new_cluster(1)[1]
    replica.wrapper = ["sh", "-c", f'exec "$@" {closed}', "sh"]
    replica.start()
    replica.wait_ready()
    url = f"http://127.0.0.1:{replica.http_port}"
    put = clusters.run(*replica.wrapper, clusters.COMMAND, "put", "n", "1", "2", "--endpoint", url)
    assert put.returncode == 0 or ">&-" in closed, put.stderr
    assert replica.ask("GET", "/api/registry/n").json()["process_id"] == 2
    assert replica.terminate() == 0
