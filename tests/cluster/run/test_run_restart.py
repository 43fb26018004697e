"""callsign run --restart, for services."""

import os
import signal
import time

import pytest

import cluster as clusters
from command import NOT_FOUND, UNAVAILABLE, USAGE, callsign, url
from helpers.run import STARTED, run
from helpers.run_candidates import WORK, await_waiters, candidate, tickets
from helpers.run_services import SERVICE, await_message, remove, service


def test_each_start_has_a_new_token_and_nothing_of_the_last(shared, name):
    script = 'setsid sleep 600 & echo "$CALLSIGN_REVISION" $! $(ls /proc/self/fd); read x; exit 7'
    with service(shared[1], name, script) as process:
        token, descendant, *descriptors = process.stdout.readline().split()
        for _ in range(3):
            remove(shared[2], name)
            again = process.stdout.readline().split()
            assert not os.path.exists(f"/proc/{descendant}")
            assert int(again[0]) > int(token) and again[2:] == descriptors
            token, descendant = again[:2]
        process.stdin.close()
        assert (process.wait(clusters.WAIT_S), process.stdout.read()) == (7, "")
    assert callsign("get", name, endpoints=[shared[2]]).returncode == NOT_FOUND


def test_outages_at_the_start_and_during_the_work(new_cluster):
    """The old node is revoked, and not left to expire."""
    replica = new_cluster(1)[1]
    with service(replica, "a", SERVICE, "--ttl", "6", "--timeout", "1s") as process:
        await_message(process, "the candidate")
        replica.start()
        first = int(process.stdout.readline())
        replica.kill()
        await_message(process, "start the command again")
        replica.start()
        assert int(process.stdout.readline()) > first
        changes = replica.ask("GET", "/api/history?name=a").json()["changes"]
        assert [c["cause"] for c in changes if c["event"] != "put"] == ["request"]


def test_a_restart_waits_for_one_ttl_after_a_restore(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    backup = replica.ask("GET", "/api/snapshot").body
    with service(replica, "a", SERVICE, "--ttl", "3") as process:
        first = int(process.stdout.readline())
        before = time.monotonic()
        assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        assert int(process.stdout.readline()) > first
        assert time.monotonic() - before >= 2.99


def test_it_queues_after_a_standby_and_a_signal_ends_the_wait(shared, name):
    with service(shared[1], name, SERVICE) as process:
        process.stdout.readline()
        with candidate(url(shared[2]), name, *WORK) as standby:
            await_waiters(shared[2], name, 1)
            remove(shared[2], name)
            assert standby.stdout.readline()
            await_waiters(shared[2], name, 1)
            process.terminate()
            assert (process.wait(clusters.WAIT_S), process.stdout.read()) == (-signal.SIGTERM, "")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_request_to_end_prevents_the_restart_but_a_reload_does_not(shared, name, number):
    if signal.getsignal(number) == signal.SIG_IGN:
        signal.signal(number, lambda *_: None)  # an ignored signal would be inherited
    script = f"trap 'echo told' {number.value}; echo started; while :; do sleep 0.1; done"
    with service(shared[1], name, script, "--stop-timeout", "1") as process:
        assert process.stdout.readline() == "started\n"
        process.send_signal(number)
        assert process.stdout.readline() == "told\n"
        remove(shared[2], name)
        if number == signal.SIGHUP:
            assert process.stdout.readline() == "started\n"
        else:
            assert process.wait(clusters.WAIT_S) == UNAVAILABLE
            assert tickets(shared[2], name) == []


def test_a_restarted_command_dies_with_run(shared, name):
    with service(shared[1], name, STARTED + "setsid sleep 600") as process:
        process.stdout.readline()
        remove(shared[2], name)
        assert process.stdout.readline()
        process.kill()
        assert process.communicate(timeout=clusters.WAIT_S)[0] == ""


def test_a_missing_program_is_not_started_again(shared, name):
    assert run(shared[1], name, "--restart", "--", "/no/such/program").returncode == 127


@pytest.mark.parametrize("options", [("--wait", 0), ("--hold", 5), ("--skip-status", 0)])
def test_the_options_for_cron_are_refused(shared, name, options):
    refused = run(shared[1], name, "--restart", *options, "--", "true")
    assert refused.returncode == USAGE and "--restart cannot be combined" in refused.stderr
