"""The examples pass the drill, and each planted bug breaks the expected rule."""

import re
import subprocess

import pytest

from cluster import BUILD, TOP
from sandboxes import drill

PYTHON = BUILD / "drill/python"
APPS = TOP / "tests/drill/apps"
COUNTER = TOP / "client/examples/counter.sh"
TICKER = [PYTHON, APPS / "ticker_http.py"]
RUN = ["callsign", "run", "counter", "--restart", "--"]

LEDGERS = {
    "python": [PYTHON, APPS / "ledger.py"],
    "go": [BUILD / "drill/ledger"],
    "consul": [PYTHON, APPS / "ledger_consul.py"],
}
WITH_LINES = {
    **LEDGERS,
    "c": [BUILD / "client/examples/singleton", "counter", 1000000],
    "shell": [*RUN, "sh", COUNTER],
}
WITHOUT_LINES = {
    "service": [*RUN, "sleep", 1000],
    "go": [BUILD / "drill/example"],
    "shards": [BUILD / "drill/shards"],
    "python": ["sh", "-c", 'exec "$@" "$CALLSIGN_INSTANCE" localhost:1', "sh",
               PYTHON, TOP / "client/python/example.py"],
}


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (TOP / page).read_text(), re.M | re.S)


def assert_passes(folder, *command):
    report = drill(folder, "--", *command)
    assert report["verdict"] == "passed", (report["scene"], report["message"])
    return report


def assert_breaks(folder, rules, *command):
    report = drill(folder, "--", *command)
    assert report.get("rule") in rules.split(), report.get("message")
    return report


def drill_with_enough_cpu(folder, take_machine, *words):
    report = drill(folder, *words)
    # Other drills take all CPUs while their instances start. Rules about time then get no verdict.
    if report["verdict"] == "none" and "overloaded" in report["message"]:
        take_machine()
        report = drill(folder, *words)
    return report


@pytest.mark.parametrize("name", WITH_LINES)
def test_a_program_with_lines_passes(folder, name):
    report = assert_passes(folder, *WITH_LINES[name])
    assert not [gap for gap in report["not_judged"] if '"work"' in gap]
    assert report["overlap_judged"]


@pytest.mark.parametrize("name", WITHOUT_LINES)
def test_a_program_without_lines_passes(folder, name):
    report = assert_passes(folder, *WITHOUT_LINES[name])
    assert [gap for gap in report["not_judged"] if 'no "work" lines' in gap]


def test_a_program_that_logs_in_json_passes(folder):
    assert assert_passes(folder, *TICKER)["overlap_judged"]


def test_the_page_on_locks_passes(folder):
    assert_passes(folder, PYTHON, "-c", blocks("docs/locks.md", "python")[0])


def test_the_tutorial_passes(folder):
    earlier_step = 'until callsign value set runs 0; do :; done & exec "$@"'
    assert_passes(folder, "sh", "-c", earlier_step, "sh",
                  PYTHON, "-c", blocks("docs/tutorial.md", "python")[0], "C")


def test_the_erlang_page_passes(folder):
    (folder / "counter.erl").write_text(blocks("client/erlang/README.md", "erlang")[0])
    subprocess.run(["erlc", "counter.erl", APPS / "counter_app.erl"], cwd=folder, check=True)
    assert_passes(folder, "erl", "+S", 1, "+sbwt", "none", "-noinput",
                  "-pa", BUILD / "erlang/ebin", "-s", "counter_app", "main")


def test_the_fixed_program_of_the_page_passes(folder):
    program, fix = blocks("docs/failover-testing.md", "python")
    assert_passes(folder, PYTHON, "-c", re.sub(r"client\.set_value.*\n", fix, program))


def test_the_bug_of_the_page_is_found(folder):
    program, _ = blocks("docs/failover-testing.md", "python")
    assert assert_breaks(folder, "position", PYTHON, "-c", program)["scene"] == "cut"


@pytest.mark.parametrize(("name", "bug", "rules"), [
    ("python", "KnowsOneReplica", "stall"),
    ("python", "ReleasesBeforeDrain", "zombie position"),
    ("python", "NoReleaseOnStop", "stop"),
    ("python", "WatchEnds", "view"),
    ("python", "OutageIsNotFound", "position"),
    ("python", "RetriesIncrement", "position"),
    ("python", "CampaignsOnce", "stall"),
    ("go", "CampaignsOnce", "stall"),
    ("consul", "KeepsDeadSession", "stall"),
    ("python", "NoFencing", "overlap"),
    ("python", "KeepsWorking", "zombie"),
    ("go", "KeepsWorking", "zombie"),
    ("python", "UnguardedCheckpoint", "position"),
    ("consul", "UnguardedCheckpoint", "position overlap"),
    ("python", "CrashesAtStart", "exit"),
])
def test_a_bug_is_found(folder, take_machine, name, bug, rules):
    report = drill_with_enough_cpu(folder, take_machine, "--", *LEDGERS[name], bug)
    assert report.get("rule") in rules.split(), report.get("message")


@pytest.mark.parametrize(("program", "bug", "options", "rule"), [
    (TICKER, "CountsFromResponse", "--scenes cut", "overlap"),
    (TICKER, "MissesLossAtStart", "--scenes remove,remove", "overlap"),
    (LEDGERS["python"], "ReleasesDuringStep", "--scenes remove,remove", "overlap"),
    (LEDGERS["python"], "StartsTwoWorkers", "--scenes deaf --repeat 50", "position"),
    (LEDGERS["python"], "RemovesSuccessor", "--scenes pause", "removal"),
])
def test_a_bug_is_found_by_its_scene(folder, program, bug, options, rule):
    report = drill(folder, *options.split(), "--", *program, bug)
    assert report.get("rule") == rule, report.get("message")


@pytest.mark.parametrize(("program", "bug", "options", "rule"), [
    (TICKER, "ChildKeepsLease", "--scenes standby --within 15", "orphan"),
    (LEDGERS["python"], "ReleasesBeforeLastJob", "--scenes stop", "stop"),
])
def test_a_bug_is_found_by_its_scene_in_time(folder, take_machine, program, bug, options, rule):
    report = drill_with_enough_cpu(folder, take_machine, *options.split(), "--", *program, bug)
    assert report.get("rule") == rule, report.get("message")


@pytest.mark.parametrize(("program", "style", "scenes"), [
    (LEDGERS["python"], "CorrectWithRemoval", "pause"),
    (LEDGERS["python"], "CorrectWithPool", "stop"),
    (TICKER, "CorrectWithChild", "standby"),
])
def test_the_fix_of_a_bug_passes_its_scene(folder, program, style, scenes):
    report = drill(folder, "--scenes", scenes, "--", *program, style)
    assert report["verdict"] == "passed", report["message"]


# It relays a file, and passes SIGCONT on to its child as dumb-init does.
FORWARDS_SIGCONT = """exec python3 -c '
import os, signal, subprocess, sys, time
path = str(os.getpid())
child = subprocess.Popen(sys.argv[1:], stdout=open(path, "wb"))
signal.signal(signal.SIGCONT, lambda number, _: child.send_signal(number))
log = open(path, "rb", 0)
while True:
    os.write(1, log.read())
    time.sleep(0.01)
' "$@"
"""


@pytest.mark.parametrize("script", [
    '"$@"; exit',
    'mkfifo $$; "$@" >$$ & exec cat $$',
    ': >$$; "$@" >>$$ & exec tail -f $$',
    'mkfifo $$; cat $$ & exec "$@" >$$',
    FORWARDS_SIGCONT,
], ids=["waits", "relays-a-pipe", "relays-a-file", "prints-through-a-child", "forwards-sigcont"])
def test_a_program_with_a_wrapper_or_relay_is_no_orphan(folder, script):
    command = ["sh", "-c", script, "sh", *LEDGERS["python"]]
    report = drill(folder, "--scenes", "standby", "--", *command)
    assert report["verdict"] == "passed", report["message"]
    assert [gap for gap in report["not_judged"] if gap.startswith("orphan:")]
    assert not [gap for gap in report["not_judged"] if gap.startswith("position:")]
    assert [event for event in report["timeline"] if event["text"].startswith("any child of")]


def test_a_holder_is_followed_if_the_freeze_of_its_children_costs_its_lock(folder):
    """Unless the drill aims at the steps of the new token, its kill discards lines in script."""
    run = f"callsign run counter --restart --ttl 6 -- sh '{COUNTER}'"
    report = drill(folder, "--scenes", "standby", "--", "script", "-qefc", run, "/dev/null")
    assert report["verdict"] == "passed", report["message"]


@pytest.mark.parametrize("reaction", ["exits", "replaces"])
def test_lines_that_the_freeze_costs_are_no_skipped_steps(folder, reaction):
    report = drill(folder, "--scenes", "standby", "--", PYTHON, APPS / "logs_by_child.py", reaction)
    assert report["verdict"] == "passed", report["message"]
    assert [gap for gap in report["not_judged"] if gap.startswith("position: steps are missing")]


def test_a_slow_logger_need_not_catch_up_before_the_kill(folder):
    logger = 'while read -r line; do echo "$line"; sleep 0.035; done'
    command = ["bash", "-c", f'exec "$@" > >({logger})', "bash", *LEDGERS["python"]]
    report = drill(folder, "--scenes", "standby", "--", *command)
    assert report["verdict"] == "passed", report["message"]


def test_a_second_timer_with_new_positions_is_not_found(folder):
    report = drill(folder, "--scenes", "remove", "--", *LEDGERS["python"], "AddsTimerAgain")
    assert report["verdict"] == "passed", report["message"]


@pytest.mark.parametrize(("right", "wrong"),
                         [("[ $? = 1 ]", "true"), ("value set", "value set --unguarded")],
                         ids=["OutageIsNotFound", "UnguardedCheckpoint"])
def test_a_bug_in_the_shell_is_found(folder, right, wrong):
    assert_breaks(folder, "position", *RUN, "sh", "-c", COUNTER.read_text().replace(right, wrong))
