"""callsign run replaces a command whose health check fails."""

import contextlib
import http.server
import os
import re
import signal
import socket
import threading
import time

import pytest

import api
import cluster as clusters
from cluster import eventually
from command import DONE, NOT_FOUND, UNAVAILABLE, UNHEALTHY, USAGE, callsign, url, wait_renewed
from helpers.run import run
from helpers.run_candidates import await_waiters, candidate, tickets
from helpers.run_processes import AS_PROCESS_1, STUBBORN, exists
from helpers.run_records import endings
from helpers.run_services import SERVICE, Manager, await_message, remove, service
from helpers.run_signals import await_paused, checker_of

OFTEN = ("--health-interval", "0.1", "--health-timeout", "10m")
ONCE = (*OFTEN, "--health-retries", "1")


def fail(replica, name, *options):
    """Returns the reason for which a command that never exits is stopped."""
    done = run(replica, name, *ONCE, *options, "--", "sleep", "600")
    assert (done.returncode, done.stdout) == (UNHEALTHY, ""), done.stderr
    assert callsign("get", name, endpoints=[replica]).returncode == NOT_FOUND
    return re.search(r"must exit: the health check failed \(1 of 1\): (.*)", done.stderr)[1]


def await_lines(path, count):
    eventually(f"{count} lines", lambda: path.exists() and path.read_text().count("\n") >= count)
    return path.read_text().split()


def test_the_standby_begins_after_the_last_descendant(shared, name, folder):
    check = ("--health-cmd", f"test ! -e '{folder}/hangs'")
    with service(shared[1], name, f"setsid {STUBBORN} & exec {STUBBORN}", *OFTEN, *check) as holder:
        gone = " && ".join(f"test ! -e /proc/{int(holder.stdout.readline())}" for _ in range(2))
        with candidate(url(shared[2]), name, "--", "sh", "-c", gone) as standby:
            await_waiters(shared[2], name, 1)
            (folder / "hangs").touch()
            assert standby.wait(clusters.WAIT_S) == DONE
        await_message(holder, "the grace period is over: the command was killed")
        assert holder.stdout.readline()


def test_an_unhealthy_command_can_still_save_its_progress(shared, name, folder):
    save = f"'{clusters.COMMAND}' value set saved yes --if-held >/dev/null && echo saved; exit"
    script = f"trap \"{save}\" TERM; : >'{folder}/hangs'; while :; do sleep 0.1; done"
    done = run(shared[1], name, "--ttl", 600, *ONCE, "--health-cmd", f"test ! -e '{folder}/hangs'",
               "--", "sh", "-c", script)
    assert (done.returncode, done.stdout) == (UNHEALTHY, "saved\n")


@pytest.mark.parametrize("check, reason", [
    ("echo first; echo '  last' >&2; echo; echo ' '; exit 3", "exit status 3: last"),
    (r"printf 'a\r\n\033[2J\377\000b\r\n'; false", r"exit status 1: \x1B[2J\xFFb"),
    ("head -c 3000000 /dev/zero | tr '\\0' x; false", "exit status 1: " + "x" * 199),
    ("seq 300000; false", "exit status 1: 300000"),
    ("read line", "exit status 1"),
    ("kill -9 0", "killed by signal 9"),
], ids=["blank", "binary", "wide", "long", "reads", "group"])
def test_the_reason_has_the_last_line(shared, name, check, reason):
    assert fail(shared[1], name, "--health-cmd", check) == reason


@pytest.mark.parametrize("rest", ["yes", "exec >&- 2>&-; sleep 600", "kill -STOP $$"])
def test_a_check_that_never_ends_times_out(shared, name, rest):
    reason = fail(shared[1], name, "--health-cmd", rest, "--health-timeout", "300ms")
    assert reason.startswith("timed out after 0.3 s")


def test_a_check_that_passes_leaves_nothing(shared, name, folder):
    check = f"setsid sleep 600 & echo $! >>'{folder}/pids'"
    with service(shared[1], name, SERVICE, *ONCE, "--health-cmd", check) as holder:
        assert not any(map(exists, await_lines(folder / "pids", 4)[:3]))
        assert holder.communicate(timeout=clusters.WAIT_S)[1] == ""
        assert holder.returncode == DONE


@pytest.mark.parametrize("end", ["exit", "SIGTERM", "SIGKILL", "removed", "checker"])
def test_a_running_check_ends_with_the_job(shared, name, folder, end):
    check = f"exec >>'{folder}/pids'; setsid {STUBBORN} & exec {STUBBORN}"
    with service(shared[1], name, SERVICE, *ONCE, "--health-cmd", check) as holder:
        pids = await_lines(folder / "pids", 2)
        if end == "exit":
            holder.stdin.close()
        elif end == "removed":
            remove(shared[2], name)
            await_lines(folder / "pids", 4)
            holder.stdin.close()
            assert "health" not in holder.stderr.read()  # the cancelled check is no failure
        elif end == "checker":
            os.kill(checker_of(holder.pid), signal.SIGKILL)
            await_message(holder, "run-checker has exited")
            assert holder.wait(clusters.WAIT_S) == UNHEALTHY
        else:
            holder.send_signal(signal.Signals[end])
        holder.wait(clusters.WAIT_S)
        if end == "SIGKILL":
            holder.stderr.read()  # until the helpers have exited
        assert not any(map(exists, pids))


def test_endless_output_delays_neither_heartbeats_nor_the_end_of_the_lease(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    check = ("--health-cmd", "while :; do seq 30000; sleep 0.02; done")
    with candidate(url(replica), "a", "--ttl", "6", "--timeout", "1", *ONCE, *check,
                   "--", "sh", "-c", "echo; exec sleep 600") as holder:
        holder.stdout.readline()
        wait_renewed(replica, tickets(replica, "a")[0]["node_id"], times=2)
        replica.kill()
        assert holder.wait(clusters.WAIT_S) == UNAVAILABLE


def test_a_failure_during_a_pause_does_not_count(shared, name, folder):
    """Each check lasts until the test kills it."""
    check = ("--health-cmd", f"echo $$ >>'{folder}/pids'; exec sleep 600")
    with service(shared[1], name, SERVICE, "--ttl", "600", *ONCE, *check) as holder:
        (pid,) = await_lines(folder / "pids", 1)
        holder.send_signal(signal.SIGSTOP)
        await_paused([holder.pid], True)
        os.kill(int(pid), signal.SIGKILL)
        eventually("the check is gone", lambda: not exists(pid))
        holder.send_signal(signal.SIGCONT)
        await_lines(folder / "pids", 2)
        assert holder.communicate(timeout=clusters.WAIT_S)[1] == ""


def test_the_first_success_ends_the_start_period(shared, name, folder):
    check = f"echo >>'{folder}/n'; n=$(wc -l <'{folder}/n'); echo $n; [ $n = 4 ]"
    reason = fail(shared[1], name, "--health-cmd", check, "--health-start-period", "10m")
    assert int(reason.removeprefix("exit status 1: ")) > 4


def test_the_check_has_the_lock_of_the_job(shared, name):
    check = f"'{clusters.COMMAND}' value set checked yes --if-held && echo accepted; false"
    assert fail(shared[1], name, "--health-cmd", check) == "exit status 1: accepted"


def test_the_service_returns_after_a_fault_of_all_hosts(shared, name, folder):
    check = ("--health-cmd", f"test -e '{folder}/database' && echo >>'{folder}/passes'")
    begin = time.monotonic()
    with (service(shared[1], name, SERVICE, *ONCE, *check) as first,
          service(shared[2], name, SERVICE, *ONCE, *check) as second):
        for rest_s in 1, 2, 4:
            for host in first, second:
                await_message(host, f"resting for {rest_s} s")
        assert time.monotonic() - begin >= 1 + 2
        (folder / "database").touch()
        await_lines(folder / "passes", 3)
        await_waiters(shared[3], name, 1)


def test_the_status_has_the_reason(shared, name, folder, monkeypatch):
    check = ("--health-cmd", f"echo no database; test ! -e '{folder}/hangs'")
    reason = "the health check failed ({} of 3): exit status 1: no database"
    with Manager() as manager:
        monkeypatch.setenv("NOTIFY_SOCKET", manager.address)
        with service(shared[1], name, SERVICE, *OFTEN, *check):
            (folder / "hangs").touch()
            manager.await_status(f"Holds the lock {name}; {reason.format(1)}")
            manager.await_status(f"Stopping; {reason.format(3)}")
            manager.await_status(f"Rests before it waits for the lock {name}; {reason.format(3)}")
            assert manager.await_status("Waits").endswith(f"; earlier, {reason.format(3)}")
            assert manager.await_status("Holds") == f"STATUS=Holds the lock {name}"


def test_process_1_exits_with_the_status(shared, name):
    if clusters.run(*AS_PROCESS_1, "true").returncode != 0:
        pytest.skip("PID namespaces are not allowed here")
    done = clusters.run(*AS_PROCESS_1, clusters.COMMAND, "run", name, "--endpoint", url(shared[1]),
                        *ONCE, "--health-cmd", "sleep 600 & exit 3", "--", "sleep", "600")
    assert done.returncode == UNHEALTHY and "exit status 3" in done.stderr


@contextlib.contextmanager
def web_server(statuses):
    """Responds with each of the statuses, and then with 503."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(statuses.pop(0) if statuses else 503)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(f'{{\n  "path": "{self.path}"\n}}\n'.encode())

    with http.server.HTTPServer((api.HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{api.HOST}:{server.server_address[1]}"
        server.shutdown()


def test_a_url_passes_below_status_400(shared, name):
    with web_server([200, 204, 302]) as address:
        reason = fail(shared[1], name, "--health-url", f"{address}/healthz")
    assert reason == 'HTTP status 503: { "path": "/healthz" }'


def test_the_output_of_a_check_stays_on_its_host(shared, name):
    says = ("--health-cmd", "echo password: secret; exit 3")
    hangs = ("--health-cmd", "echo secret; sleep 600", "--health-timeout", "1")
    with web_server([]) as address:
        checks = says, hangs, ("--health-url", address.replace("//", "//me:secret@") + "/secret")
        for check in checks:
            assert "secret" in fail(shared[1], name, *check)
    history = callsign("history", name, "--json", endpoints=[shared[1]]).stdout
    assert "secret" not in history
    assert endings(shared[1], name) == [
        ("failed", f"the health check failed (1 of 1): {how}")
        for how in ("exit status 3", "timed out after 1 s", "HTTP status 503")]


def test_the_address_of_a_check_stays_on_its_host(shared, name):
    with socket.socket() as port:
        port.bind((api.HOST, 0))
        check = ("--health-url", f"http://{api.HOST}:{port.getsockname()[1]}/")
        assert api.HOST in fail(shared[1], name, *check)
    [(_, reason)] = endings(shared[1], name)
    assert "connect" in reason and api.HOST not in reason


def test_the_body_of_a_response_is_published_on_request(shared, name):
    with web_server([]) as address:
        reason = fail(shared[1], name, "--health-url", address, "--publish-health-output")
    assert endings(shared[1], name) == [("failed", f"the health check failed (1 of 1): {reason}")]


def test_a_redirect_gets_one_warning(shared, name):
    with web_server([302, 200, 301]) as address:
        done = run(shared[1], name, *ONCE, "--health-url", address, "--", "sleep", "600")
    assert done.stderr.count("passes only by a redirect") == 1


def test_the_hint_fits_the_failure(shared, name, new_cluster):
    def hint(*check):
        done = run(shared[1], name, *ONCE, *check, "--", "sleep", "600")
        return re.search("no check has passed: (.*)", done.stderr)[1]

    secured = new_cluster(1).secure().start().wait_ready()[1]
    untrusted = f"https://{api.HOST}:{secured.http_port}/livez"
    assert "--health-start-period" in hint("--health-cmd", "false")
    assert "--health-timeout" in hint("--health-cmd", "sleep 600", "--health-timeout", "0.1")
    assert "cannot be executed" in hint("--health-cmd", "/no/such/program")
    assert "cannot be executed" in hint("--health-cmd", "/etc/passwd")
    assert "not trusted" in hint("--health-url", untrusted)
    assert "not trusted" in hint("--health-cmd", f"curl --noproxy '*' -fsS {untrusted}")
    with web_server([404]) as address:
        assert "path of the URL" in hint("--health-url", address)
        assert "--health-start-period" in hint("--health-url", address)


def test_a_url_that_refuses_or_stays_silent(shared, name):
    with socket.socket() as port:
        port.bind((api.HOST, 0))
        check = ("--health-url", f"http://{api.HOST}:{port.getsockname()[1]}/")
        assert "connect" in fail(shared[1], name, *check)
        port.listen()
        assert fail(shared[1], name, *check, "--health-timeout", "0.5") == "timed out after 0.5 s"


@pytest.mark.parametrize("options", [
    ("--health-cmd", " "),
    ("--health-url", "localhost:80"),
    ("--health-url", "http://"),
    ("--health-url", "http://localhost/", "--health-cmd", "true"),
    ("--health-interval", "5"),
    ("--health-retries", "0", "--health-cmd", "true"),
    ("--health-timeout", "0s", "--health-cmd", "true"),
    ("--health-start-period", "1h1s"),
    ("--health-start-period", ""),
])
def test_options_that_cannot_work_are_refused(shared, name, options):
    refused = run(shared[1], name, *options, "--", "true")
    assert refused.returncode == USAGE and options[0] in refused.stderr
