"""The record of a singleton agrees with what the command of callsign run really did."""

import signal
import time
from pathlib import Path

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, UNHEALTHY, url, wait_renewed
from helpers.run import run, start
from helpers.run_candidates import WORK, await_waiters, candidate, proxy, tickets
from helpers.run_records import holders
from helpers.singletons import keys, singleton
from helpers.upgrades import wait_switched


@pytest.fixture
def replica(shared):
    wait_switched(shared)
    return shared.followers()[0]


def check_of(file, start_period="1h"):
    return ("--health-cmd", f"test -e '{file}'", "--health-interval", "0.2",
            "--health-timeout", "1m", "--health-start-period", start_period)


def await_work(replica, name):
    eventually("it works", lambda: "working_since" in singleton(replica, name)["holder"])
    return singleton(replica, name)


def test_a_gap_covers_a_hang_a_broken_standby_and_a_slow_start(replica, name, folder):
    healthy, started = folder / "healthy", folder / "started"
    healthy.touch()
    with candidate(url(replica), name, *check_of(healthy), *WORK) as first:
        first.stdout.readline()
        await_work(replica, name)
        with candidate(url(replica), name, *check_of(folder / "never", "0"), *WORK):
            await_waiters(replica, name, 1)
            with candidate(url(replica), name, *check_of(started), *WORK) as third:
                await_waiters(replica, name, 2)
                healthy.unlink()
                hang = time.monotonic()
                third.stdout.readline()
                time.sleep(1)  # the slow start
                item = singleton(replica, name)
                assert (item["state"], item["phase"]) == ("running", "starting")
                assert "gap_ms" not in item["holder"] and "gap_ms" not in item["last_end"]
                idle_ms = (time.monotonic() - hang) * 1000
                started.touch()
                item = await_work(replica, name)
    assert "phase" not in item and item["holder"]["gap_ms"] >= idle_ms


@pytest.mark.parametrize(("status", "result"), [(0, "last_success"), (9, "last_failure")])
def test_the_result_shows_during_a_hold_and_outlasts_a_crash(replica, name, status, result):
    with start(replica, name, f"exit {status}", "--hold", "1h", "--ttl", "6") as job:
        job.stdout.read()
        try:
            eventually("the result", lambda: singleton(replica, name).get("phase") == "holding")
            held = singleton(replica, name)
            assert bool(keys(replica, name=name, attention="true")) == (status != 0)
        finally:
            job.kill()
    eventually("the expiry", lambda: singleton(replica, name)["state"] == "free")
    free = singleton(replica, name)
    for item, holder in (held, held["holder"]), (free, free["last_end"]):
        assert item["kind"] == "job" and item[result] == holder["finished"]
        assert item.keys() & {"last_success", "last_failure"} == {result}
        assert holder["summary"].endswith(f": exit status {status}")
        assert holder.get("bad", False) == (status != 0)


def test_an_early_check_reports_the_start(replica: clusters.Replica, name: str,
                                          folder: Path) -> None:
    """Two early checks fail. No regular one is ever due, and one failure of it would be fatal."""
    check = f"echo >>'{folder}/n'; [ $(wc -l <'{folder}/n') = 3 ]"
    options = ("--health-cmd", check, "--health-interval", "1h", "--health-timeout", "1m",
               "--health-retries", "1")
    with start(replica, name, "echo; read line; true", *options) as job:
        job.stdout.readline()
        await_work(replica, name)
        assert job.communicate(timeout=clusters.WAIT_S)[1] == ""
        assert job.returncode == DONE
    assert (folder / "n").read_text() == "\n" * 3


def test_a_slow_check_is_not_killed_before_its_timeout(replica: clusters.Replica, name: str,
                                                       folder: Path) -> None:
    """The check takes longer than the interval. If it is killed, its lock fails the next one."""
    check = f"mkdir '{folder}/busy' && sleep 3 && rmdir '{folder}/busy' && echo alone; false"
    done = run(replica, name, "--health-cmd", check, "--health-interval", 3, "--health-timeout",
               "1h", "--health-retries", 1, "--", "sleep", 3600)
    assert done.returncode == UNHEALTHY
    assert "(1 of 1): exit status 1: alone" in done.stderr


@pytest.mark.parametrize("status", [0, 9])
def test_only_a_failure_is_reported_during_the_cleanup(replica: clusters.Replica, name: str,
                                                       status: int) -> None:
    """A descendant ignores SIGTERM, and exits at the end of the input."""
    script = f"trap '' TERM; exec 3<&0; cat <&3 & exit {status}"
    with start(replica, name, script, "--stop-timeout", "10m", "--ttl", "6") as job:
        eventually("the grant", lambda: tickets(replica, name))
        if status == 0:
            wait_renewed(replica, tickets(replica, name)[0]["node_id"], times=2)
            assert "outcome" not in singleton(replica, name)["holder"]
        else:
            eventually("the failure", lambda: singleton(replica, name)["holder"].get("bad"))
        assert [ticket["state"] for ticket in tickets(replica, name)] == ["held"]
        job.stdin.close()
        assert job.wait(clusters.WAIT_S) == status
    [holder] = holders(replica, name)
    assert holder["reason"].partition(",")[0] == f"exit status {status}"


def test_a_crash_loop_keeps_its_cause(replica, name):
    run(replica, name, "--", "true")
    run(replica, name, "--restart", "--", "sh", "-c", "kill -KILL $$")
    for _ in range(25):
        run(replica, name, "--restart", "--", "false")
    assert [(row["reason"], row.get("count")) for row in holders(replica, name)] == [
        ("exit status 0", None), ("killed by SIGKILL", None), ("exit status 1", None),
        ("exit status 1", 24)]


@pytest.mark.parametrize(("options", "kind"), [((), None), (("--restart",), "service"),
                                               (("--wait", 0, "--skip-status", 0), "job"),
                                               (("--max-time", "1h"), "job"),
                                               (("--let-finish",), "job")])
def test_only_a_service_needs_attention_after_an_orderly_end(replica, name, options, kind):
    assert run(replica, name, *options, "--", "true").returncode == DONE
    assert singleton(replica, name).get("kind") == kind
    assert bool(keys(replica, name=name, attention="true")) == (kind == "service")


def test_a_report_without_a_response_delays_no_stop(replica, name, folder):
    def withhold(request):
        if not request.path.startswith("/api/singletons/report"):
            return False
        request.rfile.read(1)  # until the client leaves
        return True

    with proxy(replica) as way:
        way.drops = withhold
        with candidate(way.url, name, "--fixed-endpoints", "--timeout", "10m", *check_of(folder),
                       *WORK) as holder:
            holder.stdout.readline()
            await_work(replica, name)
            holder.terminate()
            assert holder.wait(clusters.WAIT_S) == 128 + signal.SIGTERM
