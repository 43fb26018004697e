"""callsign sandbox drill: its report, its processes, and cases without a verdict.

tests/drill has whole drills of real programs.
"""

import os
import pathlib
import re
import shlex
import signal
import socket
import sys

import pytest

import cluster as clusters
from sandboxes import DRILL_S, drill, finish_drill, processes_in, start_drill

RUN = ["callsign", "run", "job", "--restart", "--", "sh", "-c"]
COUNT = 'n=0; while sleep 0.05; do n=$((n + 1)); echo "work job $CALLSIGN_REVISION $n"; done'
WORK = 'while sleep 0.05; do echo "work job $CALLSIGN_REVISION"; done'


def supervisor_of(process):
    for path in pathlib.Path("/proc").glob("[0-9]*/status"):
        try:
            if f"\nPPid:\t{process.pid}\n" in path.read_text():
                return int(path.parent.name)
        except OSError:
            continue
    raise AssertionError("the drill has no supervisor")


def test_a_failure_has_lanes_proof_cause_and_a_command_that_repeats_it(folder):
    process = start_drill(folder, "--scenes", "remove,stop", "--", *RUN, COUNT)
    out, progress = process.communicate(timeout=DRILL_S)
    assert process.returncode == 1, out
    assert progress == "[1/2] remove: the name is removed, also from a holder that is starting\n"
    assert re.search(r"^seconds +faults +\| A +\| B$", out, re.M)
    assert re.search(r"FAILED in scene remove: position: .*\n"
                     r".*\| work job \d+ \d+\n.*\| work job \d+ 1\nUsual cause: ", out)
    command = shlex.split(re.search(r"^Repeat the scene: (.*)", out, re.M)[1])
    assert command == ["callsign", "sandbox", "drill", "--scenes", "remove", "--", *RUN, COUNT]
    assert drill(folder, *command[3:])["rule"] == "position"


def test_the_command_that_repeats_a_failure_has_the_earlier_scenes(folder):
    fails_in_second_term = f'mkdir "$CALLSIGN_SANDBOX/$CALLSIGN_INSTANCE" || exit 3; {WORK}'
    command = ["callsign", "run", "job", "--", "sh", "-c", fails_in_second_term]
    report = drill(folder, "--scenes", "stop,stop,remove", "--", *command)
    words = shlex.split(report["repeat"])
    assert words[3:5] == ["--scenes", "stop,stop"]
    assert drill(folder, *words[3:])["rule"] == report["rule"] == "exit"


def test_an_exit_is_allowed_only_with_restart(folder):
    words = ["--scenes", "remove", "--env", 7, "--",
             "callsign", "run", "job", "--env", 7, "--", "sleep", 1000]
    assert drill(folder, *words)["rule"] == "exit"
    report = drill(folder, "--restart", *words)
    assert (report["verdict"], report["lock"]) == ("passed", "job")


def test_a_lock_of_one_instance_gives_no_verdict(folder):
    script = """
        export name=own/$CALLSIGN_INSTANCE
        exec callsign run "$name" --restart -- sh -c "$0"
    """
    report = drill(folder, "--scenes", "stop", "--within", 8, "--",
                   "sh", "-c", script, WORK.replace("job", "$name"))
    assert report["verdict"] == "none" and "--lock" in report["message"]


def test_a_pass_lists_what_it_has_not_judged(folder):
    script = WORK.replace("REVISION", "REVISION 1")
    gaps = drill(folder, "--scenes", "remove", "--", *RUN, script)["not_judged"]
    assert [gap.split()[0] for gap in gaps] == ["position:", "view:", "the"]
    assert "cut, pause, deaf" in gaps[2]


@pytest.mark.parametrize(("options", "script", "status", "last_line"), [
    ("--strict --scenes stop", WORK, 0, "PASSED with the lock job; overlap was judged"),
    ("--s stop", "sleep 1000", 0, "PASSED with the lock job; overlap was NOT judged"),
    ("--verbose --scenes stop", WORK, 0, "PASSED"),
    ("--strict --scenes stop", "sleep 1000", 125, "NO VERDICT: overlap was not judged"),
    ("--strict --scenes deaf", WORK, 125, "NO VERDICT: overlap was not judged"),
])
def test_the_last_line_says_whether_overlap_was_judged(folder, options, script, status, last_line):
    process = start_drill(folder, *options.split(), "--",
                          "callsign", "run", "job", "--ttl", 30, "--", "sh", "-c", script)
    out, _ = process.communicate(timeout=DRILL_S)
    assert process.returncode == status, out
    assert out.splitlines()[-1].startswith(last_line)
    assert ("\nseconds " in out) == (status != 0 or "--verbose" in options)


@pytest.mark.parametrize("options", [[], ["--restart"]])
def test_a_port_that_both_want_gives_no_verdict(folder, options):
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        source = ("import os, socket; "
                  f"server = socket.create_server({reserved.getsockname()}); "
                  f"server.set_inheritable(True); os.execlp('sh', 'sh', '-c', {WORK!r})")
        report = drill(folder, *options, "--scenes", "pause", "--",
                       *RUN, 'exec "$0" -S -c "$1"', sys.executable, source)
    assert report["verdict"] == "none" and "port by CALLSIGN_INSTANCE" in report["message"]


def test_lines_in_logfmt_are_judged(folder):
    script = COUNT.replace("echo", r"""printf 'level=info msg="%s" pid=1\n'""")
    assert drill(folder, "--scenes", "remove", "--", *RUN, script)["rule"] == "position"


def test_lines_without_a_lock_give_no_verdict(folder):
    script = f"CALLSIGN_REVISION=1; callsign get job; {WORK}"
    report = drill(folder, "--scenes", "stop", "--within", 8, "--", "sh", "-c", script)
    assert report["verdict"] == "none" and "no instance took a lock" in report["message"]
    assert report["not_judged"] == ["the lines for job: environment 1 had no such name"]


def test_colours_and_ordinary_output_are_told_apart(folder):
    script = COUNT.replace('echo "work', r'echo will try again 3; printf "%s\033[0m\r\n" "I:work')
    assert drill(folder, "--scenes", "remove", "--", *RUN, script)["rule"] == "position"


@pytest.mark.parametrize("flood", ["cat /dev/urandom", "yes | tr -d '\\n'"])
def test_endless_output_does_no_harm(folder, flood):
    assert drill(folder, "--scenes", "remove", "--", *RUN, flood)["verdict"] == "passed"


@pytest.mark.parametrize("victim", ["command", "supervisor", "interrupt"])
def test_nothing_is_left_behind(folder, victim):
    script = f"setsid sh -c 'touch started; kill -STOP $$' & exec {shlex.join([*RUN, WORK])}"
    with start_drill(folder, "--", "sh", "-c", script) as process:
        clusters.eventually("an instance runs", (folder / "started").exists, clusters.LONG_WAIT_S)
        if victim == "supervisor":
            os.kill(supervisor_of(process), signal.SIGKILL)
        os.killpg(process.pid, signal.SIGINT if victim == "interrupt" else signal.SIGKILL)
        out, _ = process.communicate(timeout=DRILL_S)
    clusters.eventually("all have ended", lambda: not processes_in(folder))
    if victim == "interrupt":
        assert process.returncode == 125 and "NO VERDICT: the drill was interrupted" in out


def test_a_starved_cluster_gives_no_verdict(folder):
    process = start_drill(folder, "--json", "--scenes", "cut", "--within", 8, "--", *RUN, WORK)
    assert process.stderr.readline().startswith("[1/1] cut")
    for pid in processes_in(folder):
        try:
            if pathlib.Path(f"/proc/{pid}/comm").read_text() == "callsignd\n":
                os.kill(pid, signal.SIGSTOP)
        except OSError:
            continue
    report = finish_drill(process)
    assert report["verdict"] == "none" and "overloaded" in report["message"]


@pytest.mark.parametrize(("words", "status", "message"), [
    ([], 2, "its command after --"),
    (["--scenes", "cut,start", "--", "true"], 2, "start can only be the first"),
    (["--within", "nan", "--", "true"], 2, "--within must be"),
    (["--secure", "--", "true"], 2, "'--secure' is not an option"),
    (["--", "no-such-program"], 125, "cannot start no-such-program"),
    (["--daemon", "/bin/false", "--", "true"], 125, "has exited"),
    (["--", "false"], 125, "status 1 before it connected"),
    (["--within", 1, "--", "sleep", 1000], 125, "did not connect"),
])
def test_mistakes_are_explained(folder, words, status, message):
    process = start_drill(folder, *words)
    assert message in "".join(process.communicate(timeout=DRILL_S))
    assert process.returncode == status
