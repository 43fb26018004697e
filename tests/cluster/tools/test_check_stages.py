"""The stages of ./check, and the table of ./check since, agree with the files of this tree."""

import os
import re
import shlex
import sys
from pathlib import Path

import cluster as clusters
from cluster import TOP

# Several stages share the tests of these directories.
SHARED = ("tests/cluster", "tests/compatibility", "tests/conformance")
# Runs a stage without its builds, and prints the arguments of each call of pytest.
DRY_RUN = """
once() { [[ $1 = @(build|get|prepare)_* ]] || "$@"; }
for name in step step_test step_make concurrently start_background_work rm mkdir; do
    eval "$name() { true; }"
done
step_pytest() { shift 3; echo "${*@Q}"; }
logs=/none memory_tmp=/none disk_tmp=/none stages=() mode=
"$1"
"""


def output(*command, **options):
    env = {name: text for name, text in os.environ.items() if not name.startswith("PYTEST_")}
    done = clusters.run(*command, cwd=TOP, env=env, timeout=5 * clusters.LONG_WAIT_S, **options)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


def all_stages():
    return output("./check", "--list", "ci", "programs", "systems").split()


def with_table(script, *arguments):
    return output("bash", "-c", f". tools/check-since.sh; {script}", "bash", *arguments)


def needs_of(path):
    return set(with_table('needs_of "$1"', path).split())


def pytest_calls(function):
    definitions = (TOP / "check").read_text().split("\nmode=\n")[0]
    printed = output("bash", "-c", definitions + DRY_RUN, "./check", function)
    return [shlex.split(line) for line in printed.splitlines()]


def collected_files(function):
    files = set()
    for arguments in pytest_calls(function):
        if "tests.lib.only_seeded" in arguments:
            listed = output(sys.executable, "-m", "pytest", "-p", "no:cacheprovider",
                            "--collect-only", "-qq", *arguments)
            files.update(re.findall(r"^(tests/\S+\.py): \d+$", listed, re.M))
    return files


def test_soak_collects_each_file_that_uses_the_seed():
    using = re.compile(r"def test_\w+\([^)]*\brng\b|fixtures\.(seeds|SEED)\b")
    expected = {str(path.relative_to(TOP)) for directory in SHARED
                for path in (TOP / directory).rglob("test_*.py") if using.search(path.read_text())}
    expected.remove("tests/conformance/test_layouts.py")  # it has a step of its own
    expected.remove("tests/cluster/run/test_run.py")  # its seeded test needs the whole machine
    collected = set().union(*(collected_files(f"soak_{Path(suite).name}") for suite in SHARED))
    assert collected >= expected
    assert "tests/cluster/api/test_api.py" not in collected


def test_a_stage_is_selected_by_its_own_directory():
    for stage in all_stages():
        for *_, target in pytest_calls(f"stage_{stage}"):
            directory = "/".join(target.split("/")[:2])
            if directory not in SHARED:
                assert stage in needs_of(f"{directory}/test_new.py")


def test_the_tests_that_read_pages_have_their_mark():
    reading = re.compile(r'(TOP / |read_page\()f?"[^"]*\.md"|^(import|from) operations ?'
                         r"|^from helpers\.(tutorial |monitoring .*ALERTS)", re.M)
    texts = {path.name: path.read_text() for path in (TOP / SHARED[0]).rglob("test_*.py")}
    readers = {name for name, text in texts.items() if reading.search(text)}
    assert "test_tutorial.py" in readers
    readers.remove("test_release_names.py")  # ./check runs it in any case
    assert {name for name in readers if "mark.manual" not in texts[name]} == set()


def test_each_test_on_real_daemons_is_in_a_folder():
    assert list((TOP / SHARED[0]).glob("test_*.py")) == []


def test_the_table_names_only_what_exists():
    table = with_table("declare -f needs_of")
    stages = {"all", "manual", *all_stages()}
    needs = " ".join(re.findall(r"^ +echo ([^$\n]*)$", table, re.M))
    assert "tests/cluster/sandbox" in needs
    for need in re.findall(r"[\w/-]+", needs):
        assert need in stages or (TOP / need).parent == TOP / SHARED[0], need
        assert need in stages or (TOP / need).is_dir(), need
    patterns = " | ".join(re.findall(r"^ +(\S+(?: \| \S+)*)\)$", table, re.M)).split(" | ")
    assert "command/drill/*" in patterns
    for pattern in set(patterns) - {".github/*", ".ci/*"}:  # the release archive lacks these
        assert any(TOP.glob(pattern)), pattern
