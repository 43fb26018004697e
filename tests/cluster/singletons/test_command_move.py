"""callsign move, pause and resume. Most holders are leases that the test ends when it chooses."""

import contextlib
import json
import re
import signal
import time
from datetime import datetime

import pytest

import clocks
import cluster as clusters
from cluster import eventually
from command import DONE, NOT_FOUND, REFUSED, UNKNOWN, USAGE, callsign
from helpers.holders import SERVICE, Runner, acquire, lease, piped, shown
from helpers.moves import await_notice, finish, started
from helpers.run import run, start
from helpers.tokens import new_token
from helpers.upgrades import wait_switched


@pytest.fixture
def cluster(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster


@pytest.fixture
def replica(cluster):
    """Nodes 1 to 3 on hosts a to c have asked for the lock "job", in that order."""
    for node, host in enumerate("abc", 1):
        lease(cluster[1], node, host)
        acquire(cluster[1], "job", node)
    return cluster[1]


def state(replica, name="job"):
    return json.loads(piped(replica, "ps", name, "--json")[0])["state"]


@contextlib.contextmanager
def stopping(replica, *words):
    """Starts the command, and waits until it has asked the holder of "job" to stop."""
    with started(replica, *words) as process:
        eventually("the request", lambda: state(replica) == "stopping")
        yield process


def end(replica, *nodes):
    for node in nodes:
        piped(replica, "node", "down", "--force", node)


def test_a_move_waits_through_an_outage_and_happens_once(cluster, replica):
    with stopping(replica, "move", "job", "--to", "c") as move:
        assert piped(replica, "ps")[0].endswith("moving to c")
        assert "the lock is moving to c" in shown(replica, "get", "job")
        again = callsign("move", "job", "--wait", 0, endpoints=[replica])
        assert again.returncode == UNKNOWN and "callsign node down --force 1" in again.stderr
        replica.kill()
        assert any("cannot be read" in line for line in move.stderr)
        cluster.start().wait_ready()
        end(replica, 1)
        out, _ = finish(move, DONE, replica)
    assert re.fullmatch(r"job moved from a to c; token \d+, gap [\d.]+s( since the request)?\n",
                        out)
    assert piped(replica, "move", "job", "--to", "c") == ["job already runs on c"]
    assert sum(" move " in line for line in shown(replica, "history", "job")) == 1


@pytest.mark.parametrize("words", [("job",), ("--from", "a")])
def test_a_move_ends_at_the_first_passed_check(replica, words):
    end(replica, 2, 3)
    successor = Runner(replica, 4, "d", start="checked")
    successor.send("acquire", "job")
    with stopping(replica, "move", *words) as move:
        end(replica, 1)
        await_notice(move, "d has the lock, but has not reported the start of its work yet")
        # A retry waits too, and --wait does not limit the start.
        with started(replica, "move", "job", "--to", "d", "--wait", "0") as retry:
            await_notice(retry, "not reported the start of its work")
            successor.report("job")
            assert finish(retry, DONE)[0] == "job already runs on d\n"
        assert re.match(r"job moved from a to d; token \d+, gap \d", finish(move, DONE)[0])


@pytest.mark.parametrize("role, outcome, status", [
    ("job", "succeeded", DONE), ("job", "failed", REFUSED), ("job", "stopped", REFUSED),
    ("service", "succeeded", REFUSED)])
def test_the_successor_ends_before_its_first_check(replica, role, outcome, status):
    successor = Runner(replica, 4, "d", start="checked", role=role)
    successor.send("acquire", "job")
    with stopping(replica, "move", "job", "--to", "d") as move:
        end(replica, 1)
        successor.send("release", "job", outcome={"Callsign-Outcome": outcome,
                                                  "Callsign-Reason": "no disk"})
        _, err = finish(move, status)
    assert ("now runs on b" in err) == (status == REFUSED)
    assert outcome != "failed" or "no disk" in err


def test_a_crash_loop_between_two_polls_is_a_failure(replica):
    end(replica, 2, 3)
    successor = Runner(replica, 4, "d", start="checked")
    successor.send("acquire", "job")
    with stopping(replica, "move", "job") as move:
        move.send_signal(signal.SIGSTOP)
        end(replica, 1)
        for _ in range(5):
            successor.run("job", {"Callsign-Outcome": "failed"})
        acquire(replica, "job", 4)
        successor.report("job")
        move.send_signal(signal.SIGCONT)
        assert "failed on d" in finish(move, REFUSED)[1]


def test_the_successor_passes_its_lock_to_a_child(replica):
    with stopping(replica, "move", "job", "--json") as move:
        end(replica, 1)
        token = json.loads(piped(replica, "ps", "--json")[0])["holder"]["token"]
        child = {"name": "job", "process_id": 77, "replaces": token}
        assert replica.ask("POST", "/api/locks", {"node_id": 2, "acquire": [child]}).status == 200
        assert json.loads(finish(move, DONE, replica)[0])["token"] > token


def test_a_successor_without_checks_is_watched_for_a_second(replica):
    with stopping(replica, "move", "job") as move:
        began = time.monotonic()
        end(replica, 1)
        finish(move, DONE, replica)
    assert time.monotonic() - began > 0.9


def test_a_service_that_has_exited_is_no_success(replica):
    successor = Runner(replica, 4, "d", start="checked", role="service")
    successor.send("acquire", "job")
    with stopping(replica, "move", "job", "--to", "d") as move:
        move.send_signal(signal.SIGSTOP)
        end(replica, 1)
        successor.report("job")
        successor.send("release", "job", outcome={"Callsign-Outcome": "succeeded"})
        move.send_signal(signal.SIGCONT)
        assert "now runs on b" in finish(move, REFUSED)[1]


@pytest.mark.parametrize("words", [("job",), ("--from", "a")])
def test_a_job_takes_a_turn_at_the_lock_of_a_service(replica, words):
    end(replica, 1, 2, 3)
    Runner(replica, 5, "a", role="service").send("acquire", "job")
    migration = Runner(replica, 4, "d")
    migration.send("acquire", "job")
    with stopping(replica, "move", *words, "--json") as move:
        end(replica, 5)
        migration.send("release", "job", outcome={"Callsign-Outcome": "succeeded"})
        assert json.loads(finish(move, DONE)[0])["successor"] == "worked"


def test_a_service_that_has_exited_with_its_lease_is_no_success(replica):
    successor = Runner(replica, 4, "d", role="service")
    successor.send("acquire", "job")
    with stopping(replica, "move", "job", "--to", "d") as move:
        end(replica, 1)
        answer = replica.ask("DELETE", "/api/nodes/4", None, {"Callsign-Outcome": "succeeded"})
        assert answer.status == 200
        assert "successor_failed" in finish(move, REFUSED)[1]


def test_a_renewal_by_put_is_a_sign_of_life(new_cluster):
    cluster = new_cluster(3).start().wait_ready()
    wait_switched(cluster)
    replica = cluster.followers()[0]
    for node, host in enumerate("ab", 1):
        lease(replica, node, host)
        acquire(replica, "job", node)
    with stopping(replica, "move", "job") as move:
        lease(replica, 2, "b")  # precedes the grant
        end(replica, 1)
        await_notice(move, "b has the lock, but has shown no sign of life yet")
        lease(replica, 2, "b")
        finish(move, DONE)


def test_a_heartbeat_shows_only_that_the_successor_has_the_lock(replica):
    with stopping(replica, "move", "job", "--json") as move:
        end(replica, 1)
        move.send_signal(signal.SIGSTOP)
        replica.ask("POST", "/api/nodes/2/heartbeat")

        def has_late_heartbeat():
            listed = replica.ask("GET", "/api/singletons").json()
            heard = listed["singletons"][0]["holder"].get("working_since", listed["now"])
            replica.ask("POST", "/api/nodes/2/heartbeat")
            age = datetime.fromisoformat(listed["now"][:-1]) - datetime.fromisoformat(heard[:-1])
            return age.total_seconds() > 2

        eventually("a late heartbeat", has_late_heartbeat)
        move.send_signal(signal.SIGCONT)
        out, err = finish(move, DONE, replica)
    assert json.loads(out)["successor"] == "alive"
    assert "b has the lock of job, but does not report whether it works" in err


def test_a_distant_heartbeat_is_not_awaited(replica):
    with stopping(replica, "move", "job", "--json") as move:
        end(replica, 1)
        replica.ask("POST", "/api/nodes/2/heartbeat")
        out, err = finish(move, DONE)
    assert json.loads(out)["successor"] == "unknown"
    assert "warning: b has the lock of job, but its next heartbeat is not due soon" in err


def test_a_successor_that_dies_after_its_first_sign_of_life_is_no_success(replica):
    with stopping(replica, "move", "job") as move:
        end(replica, 1)
        lease(replica, 2, "b", 6000)
        assert "successor_failed" in finish(move, REFUSED)[1]


@pytest.mark.parametrize("wait, status", [("0", DONE), ("0.2", UNKNOWN)])
def test_the_wait_for_the_start_is_limited(replica, wait, status):
    with stopping(replica, "move", "job", "--start-wait", wait) as move:
        end(replica, 1)
        out, err = finish(move, status)
    assert out.startswith("job moved from a to b") == (status == DONE)
    assert ("b has the lock, but" in err) == (status == UNKNOWN)


def test_each_successor_is_reported_when_the_wait_for_the_start_ends(replica):
    successor = Runner(replica, 4, "d", start="checked")
    acquire(replica, "later", 1)
    successor.send("acquire", "later")
    with stopping(replica, "move", "--from", "a", "--start-wait", "0.2", "--json") as move:
        end(replica, 1)
        out, _ = finish(move, UNKNOWN)
    assert [json.loads(line)["name"] for line in out.splitlines()] == ["job", "later"]


def test_a_holder_on_the_wanted_host_needs_a_heartbeat(replica):
    end(replica, 2, 3)
    for node, host, ttl_ms in (4, "b", 5000), (5, "c", 600000):
        lease(replica, node, host, ttl_ms)
        acquire(replica, "job", node)
    time.sleep(0.2)  # the registrations clearly precede the grant
    end(replica, 1)
    assert callsign("move", "job", "--to", "b", endpoints=[replica]).returncode == REFUSED
    eventually("the next grant", lambda: "\trunning\tc\t" in piped(replica, "ps")[0])
    with started(replica, "move", "job", "--to", "c") as move:
        assert finish(move, DONE, replica)[0] == "job already runs on c\n"


def test_a_silent_successor_is_no_success(replica):
    with stopping(replica, "move", "job") as move:
        end(replica, 1)
        await_notice(move, "b has the lock, but has shown no sign of life yet")
        end(replica, 3, 2)
        assert "now runs nowhere" in finish(move, REFUSED)[1]


def test_no_holder_stops_for_an_overdue_standby(replica):
    ttl_ms = 48000
    lease(replica, 2, "b", ttl_ms)
    for name, nodes in ("other", (1, 2, 3)), ("slow", (1, 2)):
        for node in nodes:
            acquire(replica, name, node)
    eventually("the heartbeat is overdue", lambda: replica.ask("GET", "/api/nodes/2").json()[
        "lease_left_ms"] < ttl_ms * 0.66, clusters.LONG_WAIT_S)

    assert "goes to c" in callsign("move", "other", "--wait", 0, endpoints=[replica]).stderr
    assert piped(replica, "ps", "other")[0].endswith("moving to c")
    with started(replica, "move", "job", "--to", "b") as move:
        await_notice(move, "refused (standby_overdue)")
        finish(move, REFUSED)
    assert state(replica) == "running"
    with started(replica, "move", "slow") as move:
        await_notice(move, "the standby on b has sent no heartbeat")
        lease(replica, 2, "b", ttl_ms)
        eventually("the request", lambda: state(replica, "slow") == "stopping")


def test_an_emptied_host_is_no_success_if_a_moved_service_has_failed_since(replica):
    end(replica, 2, 3)
    successor = Runner(replica, 4, "d", start="checked")
    acquire(replica, "later", 1)
    successor.send("acquire", "job", "later")
    with stopping(replica, "move", "--from", "a") as move:
        end(replica, 1)
        successor.report("job")
        assert move.stdout.readline().startswith("job moved")
        successor.send("release", "job", outcome={"Callsign-Outcome": "failed"})
        successor.report("later")
        assert re.search("job: .*failed on d.*runs nowhere", finish(move, REFUSED)[0])


@pytest.mark.parametrize("status", [DONE, REFUSED])
def test_a_retry_awaits_the_successor_of_an_emptied_host(replica, status):
    end(replica, 2, 3)
    successor = Runner(replica, 4, "d", start="checked")
    successor.send("acquire", "job")
    lease(replica, 5, "a")
    acquire(replica, "job", 5)
    assert callsign("move", "--from", "a", "--wait", 0, endpoints=[replica]).returncode == UNKNOWN
    end(replica, 1)
    with started(replica, "move", "--from", "a") as retry:
        await_notice(retry, "d has the lock, but has not reported the start of its work yet")
        if status == DONE:
            successor.report("job")
        else:
            successor.send("release", "job", outcome={"Callsign-Outcome": "failed"})
        out, _ = finish(retry, status)
    assert ("job moved from a to d" if status == DONE else "failed on d") in out


def test_a_finished_job_is_not_given_to_a_standby(replica):
    job = Runner(replica, 4, "d", role="job")
    for node in 4, 2:
        acquire(replica, "nightly", node)
    job.report("nightly", {"Callsign-Outcome": "succeeded"})
    for words in ["nightly"], ["--from", "d"]:
        done = callsign("move", *words, endpoints=[replica])
        assert done.returncode == REFUSED and "again" in done.stdout + done.stderr
    assert state(replica, "nightly") == "running"


def test_a_running_job_remains_on_its_host(replica):
    Runner(replica, 4, "d", role="job").send("acquire", "nightly")
    acquire(replica, "nightly", 2)
    for more in [], ["--dry-run"]:
        done = callsign("move", "--from", "d", *more, endpoints=[replica])
        assert done.returncode == REFUSED and "remains until the job ends" in done.stdout
    assert state(replica, "nightly") == "running"


def test_a_holder_that_inherits_the_kind_job_is_moved(replica):
    Runner(replica, 4, "d", role="job").run("nightly", {"Callsign-Outcome": "succeeded"})
    Runner(replica, 5, "d").send("acquire", "nightly")
    acquire(replica, "nightly", 2)
    assert piped(replica, "move", "--from", "d", "--dry-run")[0] == "nightly: would move"


def test_a_host_is_emptied_to_a_named_one(replica):
    done = callsign("move", "--from", "a", "--to", "d", endpoints=[replica])
    assert done.returncode == REFUSED and "the host of --to" in done.stdout
    with stopping(replica, "move", "--from", "a", "--to", "c") as move:
        end(replica, 1)
        assert finish(move, DONE, replica)[0].startswith("job moved from a to c")


@pytest.mark.parametrize("has_worked", [False, True])
def test_a_retry_awaits_a_third_host_until_one_has_worked(replica, has_worked):
    end(replica, 2, 3)
    second, third = (Runner(replica, node, host, start="checked")
                     for node, host in [(4, "d"), (5, "e")])
    for runner in second, third, Runner(replica, 6, "a"):
        runner.send("acquire", "job")
    assert callsign("move", "--from", "a", "--wait", 0, endpoints=[replica]).returncode == UNKNOWN
    end(replica, 1)
    if has_worked:
        second.report("job")
    second.send("release", "job", outcome={"Callsign-Outcome": "failed"})
    with started(replica, "move", "--from", "a") as retry:
        if not has_worked:
            await_notice(retry, "e has the lock, but has not reported the start of its work yet")
            third.report("job")
        assert ("job moved from a to e" in finish(retry, DONE)[0]) != has_worked


def test_a_host_that_nearly_matches_is_refused(replica):
    Runner(replica, 4, "web.eu").send("acquire", "site")
    for host in "A", "a.example.com", "web", "WEB.eu":
        done = callsign("move", "--from", host, endpoints=[replica])
        assert done.returncode == REFUSED and "similar_host" in done.stderr
    for host in "ab", "we", "web.us", "b.example.com":
        assert callsign("move", "--from", host, endpoints=[replica]).returncode == DONE
    assert state(replica) == "running"


def test_holders_that_may_be_on_the_host_are_listed(replica):
    Runner(replica, 4, "b.example.com").send("acquire", "site")
    assert replica.ask("PUT", "/api/nodes/5", {"ttl_ms": 600000}).status == 200
    for node in 5, 3:
        acquire(replica, "shard", node)
    done = callsign("move", "--from", "b", endpoints=[replica])
    assert done.returncode == DONE and "is known to remain" in done.stdout
    assert re.search("shard may run on b.*no host\n.*site may run on b", done.stderr)


def test_refusals_change_nothing(replica):
    done = callsign("move", "job", "--to", "d", endpoints=[replica])
    assert done.returncode == REFUSED and "holder: a; standbys: b, c" in done.stderr
    assert callsign("move", "none", endpoints=[replica]).returncode == NOT_FOUND
    piped(replica, "put", "plain", 1, 1)
    for word in "move", "pause":
        done = callsign(word, "plain", "--json", endpoints=[replica])
        assert (done.returncode, json.loads(done.stdout)["code"]) == (REFUSED, "not_a_lock")
    for words in ([], ["job", "--dry-run"], ["job", "--to", ""], ["job", "--from", "a"],
                  ["--from", ""], ["--from", "a", "--to", "a"], ["--from", "b", "--from", "a"]):
        assert callsign("move", *words, endpoints=[replica]).returncode == USAGE
    assert state(replica) == "running"


@pytest.mark.parametrize("options, status", [((), DONE), (("--to", "b"), REFUSED)])
def test_the_chosen_standby_dies(replica, options, status):
    with stopping(replica, "move", "job", "--json", *options) as move:
        end(replica, 2, 1)
        out, err = finish(move, status, replica)
    assert json.loads(out).items() >= {"outcome": "moved_elsewhere", "to": "c"}.items()
    assert "the queue went on" in err


def test_all_standbys_die(replica):
    with stopping(replica, "move", "job") as move:
        end(replica, 3, 2, 1)
        assert "runs nowhere" in finish(move, REFUSED)[1]


def test_a_hung_holder_does_not_keep_the_others_on_a_host(replica):
    def outcomes(out):
        return [(one["name"], one["outcome"]) for one in map(json.loads, out.splitlines())]

    for node in 4, 5, 6:
        lease(replica, node, "a")
    for name, node in ("later", 4), ("later", 3), ("local", 5), ("local", 6):
        acquire(replica, name, node)
    plan = callsign("move", "--from", "a", "--dry-run", "--json", endpoints=[replica])
    assert outcomes(plan.stdout) == [("job", "would_move"), ("later", "would_move"),
                                     ("local", "remains")]
    assert state(replica) == "running"
    with stopping(replica, "move", "--from", "a", "--json") as move:
        eventually("the second move", lambda: state(replica, "later") == "stopping")
        end(replica, 4, 1)
        out, err = finish(move, REFUSED, replica)
    assert sorted(outcomes(out)) == [("job", "moved"), ("later", "moved"), ("local", "remains")]
    assert "moving 2 of 2: later" in err
    assert callsign("move", "--from", "b", "--wait", 0, endpoints=[replica]).returncode == UNKNOWN


def test_a_holder_that_restarts_after_the_listing_leaves_the_host_too(replica):
    for node in 4, 5, 6:
        lease(replica, node, "a")
    for node in 4, 5, 6, 3:
        acquire(replica, "later", node)
    with stopping(replica, "move", "--from", "a") as move:
        end(replica, 4, 5, 1)
        eventually("the second move", lambda: "\trunning\ta\t" not in piped(replica, "ps")[1])
        end(replica, 6)
        out, _ = finish(move, DONE, replica)
    assert "later moved from a to c" in out and "from a to a" not in out


def test_an_empty_host_is_reported_with_the_scope(replica):
    assert piped(replica, "move", "--from", "b", "--env", 1)[0].endswith("on b in environment 1")
    assert piped(replica, "move", "--from", "b")[0].endswith("environments that you may read")


def test_a_pause_waits_for_the_holder_and_is_shown(replica):
    with stopping(replica, "pause", "job", "--reason", 'a "migration"') as pause:
        again = callsign("pause", "job", "--reason", 'a "migration"', "--wait", 0,
                         endpoints=[replica])
        assert again.returncode == UNKNOWN
        assert pause.poll() is None
        assert shown(replica, "health", "--lock", "job", status=REFUSED)[0].startswith("stopping")
        end(replica, 1)
        finish(pause, DONE)
    for lines in piped(replica, "ps"), shown(replica, "get", "job", status=NOT_FOUND):
        assert re.search('paused by an operator since .* UTC: a "migration"', "\n".join(lines))
    assert callsign("get", "job", endpoints=[replica]).stdout == ""
    assert piped(replica, "health", "--lock", "job")[0].startswith("paused")
    assert callsign("move", "job", endpoints=[replica]).returncode == REFUSED
    for changed in True, False:
        assert json.loads(piped(replica, "resume", "job", "--json")[0])["changed"] is changed
    assert "\trunning\tb\t" in piped(replica, "ps")[0]
    history = "\n".join(shown(replica, "history", "job"))
    assert re.search(" pause .*migration.*\n.* resume ", history)


def test_a_pause_that_is_resumed_meanwhile_does_not_succeed(replica):
    with stopping(replica, "pause", "job") as pause:
        piped(replica, "resume", "job")
        assert "resumed meanwhile" in finish(pause, REFUSED)[1]


def test_a_pause_stops_run_and_skips_jobs(replica):
    with start(replica, "cron", SERVICE) as process:
        assert process.stdout.readline() == "started\n"
        piped(replica, "pause", "cron")
        process.wait(clusters.WAIT_S)
    assert run(replica, "cron", "--wait", "0", "--", "true").returncode == REFUSED


def test_a_pause_does_not_guess_the_environment(cluster):
    assert run(cluster[1], "mailer", "--env", 2, "--", "true").returncode == DONE
    done = callsign("pause", "mailer", endpoints=cluster)
    assert done.returncode == REFUSED and "environment 2" in done.stderr
    assert "paused" not in callsign("ps", endpoints=cluster).stdout
    assert callsign("pause", "mail", "--force", endpoints=cluster).returncode == DONE
    assert callsign("pause", "mailer", "--force", endpoints=cluster).returncode == REFUSED
    assert callsign("pause", "mailer", "--env", 1, "--force", endpoints=cluster).returncode == DONE


def test_one_rule_finds_a_forgotten_environment(cluster):
    for env_id in 1, 2:
        assert run(cluster[1], "mailer", "--env", env_id, "--", "true").returncode == DONE
    for words, status in [("pause", REFUSED), ("resume", REFUSED), ("move", REFUSED),
                          ("history", DONE), ("health --lock", NOT_FOUND)]:
        done = callsign(*words.split(), "mailer", endpoints=cluster)
        assert done.returncode == status and "in use in environment 2" in done.stderr
    piped(cluster[1], "pause", "mailer", "--env", 1)
    assert callsign("resume", "mailer", endpoints=cluster).returncode == DONE


def test_removals_and_backups_list_pauses(cluster, tmp_path):
    def run_command(*words):
        done = callsign(*words, endpoints=cluster)
        assert done.returncode == DONE, done.stderr
        return done

    backup, line = tmp_path / "backup", "a in environment 7, by an operator: new data\n"
    run_command("pause", "a", "--force", "--env", 7, "--reason", "new data")
    run_command("pause", 'b"', "--force")
    assert "a stays paused" in run_command("env", "remove", 7).stderr
    run_command("snapshot", "save", backup)
    assert f"paused\t{line}" in run_command("snapshot", "inspect", backup).stdout
    restored = run_command("snapshot", "restore", backup, "--replace", "--json")
    assert line in restored.stderr
    for done in restored, run_command("snapshot", "inspect", backup, "--json"):
        assert [one["name"] for one in json.loads(done.stdout)["pauses"]] == ['b"', "a"]


def test_ps_names_the_wanted_host_in_a_long_queue(replica):
    for node in range(4, 14):
        lease(replica, node, f"h{node}")
        acquire(replica, "job", node)
    assert "\tb, c, h4, h13, +8\t" in piped(replica, "ps", "--host", "h13")[0]


def test_a_bound_token_is_told_its_environments(new_cluster, folder):
    secret = folder / "team.token"
    secret.touch(0o600)
    secret.write_text(new_token(folder / "tokens", "team", "write", "env=7,8"))
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    eventually("the warning", lambda: "only these environments: 7, 8" in callsign(
        "move", "--from", "a", "--token-file", secret, endpoints=[replica]).stderr)


def test_a_pause_warns_if_two_environments_know_the_name(cluster):
    for env_id in 2, 1, 2:
        assert run(cluster[1], "mailer", "--env", env_id, "--", "true").returncode == DONE
    done = callsign("pause", "mailer", endpoints=cluster)
    assert done.returncode == DONE and "also known in environment 2" in done.stderr
    assert callsign("resume", "mailer", endpoints=cluster).stderr == ""
    assert callsign("pause", "mailer", "--env", 1, endpoints=cluster).stderr == ""


def test_a_pause_warns_if_the_holder_was_killed(cluster):
    script = "trap '' TERM; echo started; sleep 600"
    with start(cluster[1], "job", script, "--stop-timeout", "0.2") as job:
        job.stdout.readline()
        done = callsign("pause", "job", endpoints=cluster)
    assert done.returncode == DONE
    assert "killed before it had finished its stop" in done.stderr


def test_a_pause_warns_if_the_lease_of_the_holder_expires(cluster):
    script = "trap '' TERM; echo started; sleep 600"
    with start(cluster[1], "job", script, "--ttl", "5", "--stop-timeout", "600") as job:
        job.stdout.readline()
        with stopping(cluster[1], "pause", "job") as pause:
            job.kill()
            _, warning = pause.communicate()
    assert pause.returncode == DONE
    assert "it went silent without a release" in warning


def test_doctor_reports_an_old_pause(cluster):
    def findings():
        return callsign("doctor", endpoints=cluster).stdout

    done = callsign("pause", "free", "--force", "--reason", "forgotten", endpoints=cluster)
    assert done.returncode == DONE
    assert "old_pause" not in findings()
    cluster[1].kill()
    cluster[1].wrapper = clocks.shifted("+25h")
    cluster.start().wait_ready()
    assert re.search("warning\told_pause\tfree .*forgotten", findings())
