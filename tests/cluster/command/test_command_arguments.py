"""No word of a command line is dropped or misread without a message."""

import subprocess
from collections.abc import Callable

import pytest

import cluster as clusters
from command import DONE, USAGE, callsign, url

Run = Callable[[str], subprocess.CompletedProcess[str]]


@pytest.fixture(params=[{}, {"POSIXLY_CORRECT": "1"}], ids=["GNU", "POSIX"])
def run(shared: clusters.Cluster, request: pytest.FixtureRequest) -> Run:
    env = {"CALLSIGN_ENDPOINTS": url(shared[1]), **request.param}
    return lambda line: callsign(*line.split(), env=env)


@pytest.mark.parametrize("line, output", [
    ("run web -- echo start -- --port 80", "start -- --port 80\n"),
    ("--ttl 20 run web --env 2 echo a b", "a b\n"),
    ("run -- -web echo -- a", "-- a\n"),
    ("-- run the-web echo a", "a\n"),
    ("list --prefix=--json", ""),
    ("list --prefix --other", ""),
])
def test_a_clear_line_has_no_message(run: Run, line: str, output: str) -> None:
    done = run(line)
    assert (done.returncode, done.stdout, done.stderr) == (DONE, output, "")


@pytest.mark.parametrize("line, output, warning", [
    ("run web echo -- -x", "-x\n", "does not get the first --"),
    ("run web echo a -- b", "a b\n", "does not get the first --"),
    ("run web echo app.py -- --port 80", "app.py --port 80\n", "does not get the first --"),
    ("run web echo a --", "a\n", "does not get the first --"),
    ("run web echo a -- -- -x", "a -- -x\n", "does not get the first --"),
    ("run -- env echo a", "a\n", "taken as the name of the lock"),
    ("run web --address -- echo a", "a\n", "taken as the value of --address"),
    ("list --prefix a --prefix unused/", "", "only the last --prefix"),
    ("list unused/ --node 1 --node 2", "", "only the last --node"),
    ("list unused/ --key /dev/null", "", "without --cert"),
])
def test_a_doubtful_line_keeps_its_meaning(run: Run, line: str, output: str, warning: str) -> None:
    done = run(line)
    assert (done.returncode, done.stdout) == (DONE, output)
    assert warning in done.stderr


@pytest.mark.parametrize("line, why", [
    ("run -- sleep 1", "name of the lock is missing"),
    ("run -- sh -c true", "name of the lock is missing"),
    ("run web --address --env=7 -- true", "--address needs a value"),
    ("value remove --prefix --if-held", "--prefix needs a value"),
    ("value set k -high", "not an option"),
    ("value set k -Very", "not an option"),
    ("list --fre", "does not take --fresh"),
    ("gateway --timeout 9 --token-file absent", "--timeout has no effect"),
    ("sandbox run --faults a --faults b", "only the last --faults"),
])
def test_a_wrong_line_is_refused(run: Run, line: str, why: str) -> None:
    done = run(line)
    assert (done.returncode, done.stdout) == (USAGE, "")
    assert why in done.stderr


@pytest.mark.parametrize("option", ["-h", "-V", "--help", "--ver"])
def test_a_command_that_was_not_run_says_so(run: Run, option: str) -> None:
    assert "was not run" in run(f"value set k {option}").stderr
    assert run(f"value set {option}").stderr == ""


def test_a_condition_is_not_taken_for_a_name(run: Run) -> None:
    assert run("put guarded 3 42").returncode == DONE
    assert "refused" in run("remove guarded --if-owner 3:43").stderr
    assert run("remove guarded --if-owner 3:42").returncode == DONE


def test_a_seed_without_faults_causes_a_warning() -> None:
    done = callsign("sandbox", "run", "--replicas", "1", "--seed", "7", "--", "true")
    assert done.returncode == DONE
    assert "--seed has no effect" in done.stderr
