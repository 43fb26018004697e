"""callsign run: its command runs only once at a time, whatever happens to candidates, replicas and
links."""

import contextlib
import os
import pathlib
import pty
import signal
import subprocess

import pytest

import api
import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, UNAVAILABLE, callsign, url
from helpers.run import STARTED, run, start, stuck_reader
from links import Link, interposed

# The release was tested with 200.
ROUNDS = int(os.environ.get("CALLSIGN_RUN_ROUNDS", "6"))
TTL_S = 2


def test_the_command_holds_the_name(shared, name):
    """The command has the revision in its environment, and callsign returns its exit status."""
    look = f'{STARTED} "$0" get "$1"; exit 7'
    done = run(shared[1], name, "--", "sh", "-c", look, clusters.COMMAND, name)
    assert (done.returncode, done.stderr) == (7, "")
    revision, entry = done.stdout.splitlines()
    assert entry.split("\t")[2:] == [revision, "1", name]
    assert callsign("get", name, endpoints=[shared[3]]).returncode == NOT_FOUND
    missing = run(shared[1], name, "--", "/no/such/program")
    assert missing.returncode == 127 and "/no/such/program" in missing.stderr
    killed = run(shared[1], name, "--", "sh", "-c", "kill -9 $$")
    assert killed.returncode == 128 + signal.SIGKILL


@pytest.mark.smoke
def test_one_after_the_other(shared, name):
    with start(shared[1], name, STARTED + "cat") as first:
        revision = int(first.stdout.readline())
        late = run(shared[2], name, "--wait", 0.2, "--", "true")
        assert late.returncode == REFUSED and "name_taken" in late.stderr
        with start(shared[3], name, STARTED) as second:
            first.stdin.close()
            assert int(second.stdout.readline()) > revision
            assert second.wait(clusters.WAIT_S) == DONE
        assert first.wait(clusters.WAIT_S) == DONE


def test_the_leader_fails_together_with_a_replica(cluster, name):
    """The second candidate waits at a replica that then never answers. It leads soon after the end
    of the lease, and not only when a long request has ended."""
    asked, other = cluster.followers()
    with start(other, name, STARTED + "cat", "--ttl", "1") as first:
        first.stdout.readline()
        with start(asked, name, STARTED, "--ttl", "1", "--endpoint", url(other)) as second:
            clusters.eventually("it waits", lambda: len(asked.ask(
                "GET", f"/api/locks?name={api.quote(name)}").json()["locks"]) == 2)
            asked.pause()
            first.kill()
            clusters.eventually("the second one leads", lambda: second.poll() is not None)
            asked.resume()
            assert second.returncode == DONE


def test_an_outage_before_the_command(new_cluster, name):
    """Nothing was registered, so the outcome is known."""
    cluster = new_cluster(1).start().wait_ready()
    cluster[1].pause()
    late = run(cluster[1], name, "--wait", 0.2, "--timeout", 0.5, "--", "true")
    cluster[1].resume()
    assert late.returncode == UNAVAILABLE and "nothing was changed" in late.stderr, late


def test_signals_reach_the_command(shared, name):
    script = f'trap "exit 3" TERM; {STARTED} while :; do sleep 0.01; done'
    with start(shared[1], name, script) as running:
        running.stdout.readline()
        running.terminate()
        assert running.wait(clusters.WAIT_S) == 3
    assert callsign("get", name, endpoints=[shared[2]]).returncode == NOT_FOUND


def test_ignored_signals_stay_ignored(shared, name):
    """With nohup the command survives the end of its terminal."""
    command = ["nohup", clusters.COMMAND, "run", name, "--endpoint", url(shared[1]), "--",
               "sh", "-c", STARTED + "cat"]
    with subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL) as running:
        running.stdout.readline()
        running.send_signal(signal.SIGHUP)
        running.stdin.write("still here")
        running.stdin.close()
        assert (running.stdout.read(), running.wait(clusters.WAIT_S)) == ("still here", DONE)


def test_a_job_that_is_stopped(shared, name):
    """With Ctrl-Z both programs stop, so others get the name. If the shell continues them later,
    the command does not run any more."""
    def state(pid):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    command = [clusters.COMMAND, "run", name, "--ttl", "4", "--endpoint", url(shared[1]), "--",
               "sh", "-c", "echo $$; exec sleep 100"]
    with subprocess.Popen(command, text=True, process_group=0, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as running:
        pid = int(running.stdout.readline())
        running.send_signal(signal.SIGTSTP)
        assert os.WIFSTOPPED(os.waitpid(running.pid, os.WUNTRACED)[1])
        stopped = state(pid)
        done = run(shared[2], name, "--", "true")
        running.send_signal(signal.SIGCONT)
        assert (stopped, done.returncode) == ("T", DONE)
        assert running.wait(clusters.WAIT_S) == UNAVAILABLE
        assert "others may get the name" in running.stderr.read()


def test_a_terminal_without_a_shell(shared, name):
    """As with "ssh -t HOST callsign run": nothing could continue a stopped command, so Ctrl-Z has
    no effect, and Ctrl-C still ends the command."""
    command = [clusters.COMMAND, "run", name, "--endpoint", url(shared[1]), "--", "sh", "-c",
               "echo begun; read answer; echo got $answer; read more"]
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # a shell ignores it for jobs with "&"
        os.execv(command[0], command)
    shown = b""
    for keys, answer in ((b"", b"begun"), (b"\x1ayes\n", b"got yes"), (b"\x03", None)):
        os.write(terminal, keys)
        with contextlib.suppress(OSError):  # the command has ended
            while answer is None or answer not in shown:
                shown += os.read(terminal, 4096)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 128 + signal.SIGINT
    os.close(terminal)


ANSWER = "read answer </dev/tty; echo got $answer"


@pytest.mark.parametrize("pipeline", [
    "{run} -- sh -c 'while echo ready; do sleep 0.01; done' | sh -c 'read line; {answer}'",
    "echo | {run} -- sh -c '{answer}'",
    "{run} -- sh -c '{answer}'",
    "trap '' TTIN; {run} -- sh -c '{answer}' | cat",
    "exec 2>/dev/null; {run} -- sh -c 'trap exit CONT; "
    "kill -STOP $(cut -d \" \" -f 4 /proc/$PPID/stat); "
    "while :; do sleep 0.01; done'; bg; wait; {answer}",
], ids=("before", "behind", "alone", "ignored", "background"))
def test_the_terminal_in_a_pipeline(shared, name, pipeline):
    """The terminal belongs to the program that reads it, such as less: the command or another
    one."""
    command = f"{clusters.COMMAND} run '{name}' --endpoint {url(shared[1])}"
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("sh", ["sh", "-mc", pipeline.format(run=command, answer=ANSWER) + "; exit 5"])
    os.write(terminal, b"yes\n")
    shown = b""
    with contextlib.suppress(OSError):  # the shell has ended
        while chunk := os.read(terminal, 4096):
            shown += chunk
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 5
    os.close(terminal)
    assert b"got yes" in shown and b"topped" not in shown, shown


def test_a_name_that_is_taken_away(shared, name):
    """The command ignores SIGTERM, so it is killed after its grace period."""
    with start(shared[1], name, f'trap "" TERM; {STARTED} while :; do sleep 0.01; done',
               "--stop-timeout", "1") as running:
        running.stdout.readline()
        assert callsign("put", name, 1, 1, endpoints=[shared[2]]).returncode == DONE
        assert running.wait(clusters.WAIT_S) == UNAVAILABLE
        assert "removed or replaced" in running.stderr.read()
    assert callsign("remove", name, "--if-owner", "1:1", endpoints=[shared[3]]).returncode == DONE


def test_a_reader_of_messages_that_is_stuck(shared, name):
    """No message delays the end of the command."""
    command = [clusters.COMMAND, "run", name, "--endpoint", url(shared[1]), "--", "sleep", "100"]
    with stuck_reader() as full, subprocess.Popen(command, stdin=subprocess.DEVNULL,
                                                  stderr=full) as running:
        entry = callsign("get", name, "--wait", 20, endpoints=[shared[2]])
        assert entry.returncode == DONE
        assert callsign("put", name, 1, 1, endpoints=[shared[2]]).returncode == DONE
        try:
            assert running.wait(clusters.WAIT_S) == UNAVAILABLE
        finally:
            running.kill()
    assert callsign("remove", name, "--if-owner", "1:1", endpoints=[shared[3]]).returncode == DONE


# --- Faults -----------------------------------------------------------------------

# Writes its revision repeatedly. If two of these run at the same time, an old revision follows a
# new one. The command of the second candidate ignores SIGTERM, so it has to be killed.
WITNESS = """
[ "$2" != 2 ] || trap '' TERM
while :; do echo "$CALLSIGN_REVISION $2" >>"$1"; sleep 0.01; done
"""


class Journal:
    """The revisions that the commands have written."""

    def __init__(self, path):
        self.path = path
        self.path.touch()
        self._read = 0
        self._last = (0, 0)

    def last(self):
        """Returns the last revision and its candidate."""
        self.judge()
        return self._last

    def judge(self):
        with open(self.path, "rb") as file:
            file.seek(self._read)
            new = file.read()
        new = new[:new.rfind(b"\n") + 1]
        self._read += len(new)
        for line in new.splitlines():
            revision, candidate = map(int, line.split())
            last = self._last
            assert revision > last[0] or (revision, candidate) == last, \
                f"candidate {candidate} runs with {revision} after {last}"
            self._last = revision, candidate


class Candidate:
    """A `callsign run` with its own links to the replicas."""

    def __init__(self, number, cluster, journal):
        self.links = [Link((api.HOST, 0), (api.HOST, r.http_port)) for r in cluster]
        self.log = cluster.folder / f"candidate-{number}.log"
        endpoints = ",".join(f"http://{api.HOST}:{link.port}" for link in self.links)
        self.command = [clusters.COMMAND, "run", "the-one", "--ttl", str(TTL_S), "--endpoint",
                        endpoints, "--", "sh", "-c", WITNESS, "witness", journal.path, str(number)]
        self.process = None

    def start(self):
        """Starts it in a new session, which also contains its command."""
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, start_new_session=True)

    def session(self):
        """Returns {process id: state} for callsign run and its command."""
        found = {}
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                state, _, _, session = stat.read_text().rpartition(")")[2].split()[:4]
                if int(session) == self.process.pid and state != "Z":
                    found[int(stat.parent.name)] = state
        return found

    def works(self):
        """Whether there is a process besides callsign run and its reaper."""
        def is_command(pid):
            with contextlib.suppress(OSError):
                return pathlib.Path(f"/proc/{pid}/exe").resolve(True) != clusters.COMMAND.resolve()
        return any(map(is_command, self.session()))

    def signal_all(self, number):
        for pid in self.session():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def pause(self):
        def stopped():
            self.signal_all(signal.SIGSTOP)
            return set(self.session().values()) <= {"T"}
        self.process.send_signal(signal.SIGSTOP)  # first, so that it cannot start another process
        clusters.eventually("all of it is stopped", stopped)

    def close(self):
        if self.process is not None:
            self.signal_all(signal.SIGKILL)
            self.process.wait()
        for link in self.links:
            link.close()


def test_a_restore_while_the_leader_is_cut_off(new_cluster):
    """The backup has neither its name nor the node of the second candidate. That one begins when
    the first one has surely ended, and holds the name with a lease."""
    cluster = new_cluster(calm=False).start().wait_ready()
    backup = cluster[1].ask("GET", "/api/snapshot").body
    journal = Journal(cluster.folder / "journal")
    first, second = (Candidate(i, cluster, journal) for i in (1, 2))
    with contextlib.closing(first), contextlib.closing(second):
        first.start()
        clusters.eventually("the first one leads", lambda: journal.last()[1] == 1)
        second.start()
        clusters.eventually("the second one waits", lambda: len(leased(cluster[1])) == 2)
        for link in first.links:
            link.cut()
        assert cluster[2].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        clusters.eventually("the second one leads", lambda: journal.last()[1] == 2)
        clusters.eventually("the first one has ended", lambda: not first.works())
        journal.judge()
        assert len(leased(cluster[1])) == 1
        second.signal_all(signal.SIGKILL)
        clusters.eventually("its name is free", lambda: cluster[1].ask(
            "GET", "/api/registry/the-one").status == 404)


def leased(replica):
    """Returns the nodes that have a lease."""
    nodes = replica.ask("GET", "/api/nodes").json()["nodes"]
    return [n["node_id"] for n in nodes if n["state"] == "up"]


class Lab:
    """Three replicas, the links between them, and three candidates."""

    def __init__(self, cluster, links, rng):
        self.cluster = cluster
        self.links = links
        self.rng = rng
        self.journal = Journal(cluster.folder / "journal")
        self.candidates = [Candidate(i, cluster, self.journal) for i in (1, 2, 3)]

    def start(self):
        self.cluster.start().wait_ready()
        for candidate in self.candidates:
            candidate.start()
        self.await_holder(0)

    def await_holder(self, after):
        """Waits until a candidate has the name with a later revision."""
        clusters.eventually("there is a new holder", lambda: self.journal.last()[0] > after,
                            clusters.LONG_WAIT_S)

    def revive(self):
        """Restarts the candidates that have ended, as a service manager does."""
        for candidate in self.candidates:
            status = candidate.process.poll()
            if status is not None:
                assert status in (UNAVAILABLE, -signal.SIGKILL), candidate.log.read_text()[-500:]
                candidate.start()

    def close(self):
        for candidate in self.candidates:
            candidate.close()

    # Faults of a replica.

    @contextlib.contextmanager
    def dead(self, replica):
        replica.kill()
        yield
        replica.start()

    @contextlib.contextmanager
    def asleep(self, replica):
        replica.pause()
        yield
        replica.resume()

    @contextlib.contextmanager
    def deaf(self, replica):
        """The replica can send to the others, but receives nothing."""
        self.links[replica.id].cut()
        yield
        self.links[replica.id].mend()

    def disturbed(self, replica):
        return self.rng.choice([self.dead, self.asleep, self.deaf])(replica)

    # Faults of the holder. When another candidate gets the name, the command of the old holder has
    # ended or is paused.

    @contextlib.contextmanager
    def killed(self, holder, _):
        holder.process.kill()
        yield

    @contextlib.contextmanager
    def paused(self, holder, _):
        """Like a paused virtual machine. `callsign run` continues first. If the command continued
        first, it would run for a moment, and only its fencing token would protect the data."""
        holder.pause()
        yield
        holder.process.send_signal(signal.SIGCONT)
        assert holder.process.wait(clusters.WAIT_S) == UNAVAILABLE
        clusters.eventually("its command has ended", lambda: not holder.works())

    @contextlib.contextmanager
    def cut_off(self, holder, _):
        for link in holder.links:
            link.cut()
        yield
        assert not holder.works()
        for link in holder.links:
            link.mend()

    @contextlib.contextmanager
    def without_majority(self, holder, replica):
        """One more replica is disturbed in addition to that of the round, so there is no majority.
        """
        with self.disturbed(replica):
            clusters.eventually("its command has ended", lambda: not holder.works())
        yield

    def play(self, strike):
        """Runs one round."""
        first, second, _ = self.rng.sample(list(self.cluster), 3)
        revision, number = self.journal.last()
        with self.disturbed(first), strike(self.candidates[number - 1], second):
            self.await_holder(revision)
        self.cluster.wait_ready()
        self.revive()


@pytest.mark.alone
def test_never_two_at_a_time(new_cluster, rng):
    cluster = new_cluster(calm=False)
    with interposed(cluster) as links, contextlib.closing(Lab(cluster, links, rng)) as lab:
        strikes = [lab.killed, lab.paused, lab.cut_off, lab.without_majority]
        lab.start()
        for number in range(ROUNDS):
            lab.play(strikes[number % len(strikes)])
        lab.journal.judge()
