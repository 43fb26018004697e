"""tools/check-rules agrees with this tree: its files, and the tests that each stage collects."""

import functools
import os
import re
import shlex
import sys

import pytest

import cluster as clusters
import operations
import release
from cluster import TOP

# Several stages share the tests of these directories.
SHARED = ("tests/cluster", "tests/conformance")
SHARING = ("cluster", "clients", "cluster-asan", "alone", "long", "upgrades")
# Runs a stage without its builds, and prints the release and the arguments of each call of pytest.
DRY_RUN = """
once() { [[ $1 = @(build|get)_* ]] || "$@"; }
for name in step step_test step_make concurrently start_background_work rm mkdir; do
    eval "$name() { true; }"
done
step_pytest() { shift 3; echo "${CALLSIGN_RELEASE:-${releases[-1]}} ${*@Q}"; }
logs=/none memory_tmp=/none disk_tmp=/none stages=()
"stage_$1"
"""


def output(*command, **options):
    env = {name: text for name, text in os.environ.items()
           if not name.startswith(("PYTEST_", "CALLSIGN_RELEASE"))}
    done = clusters.run(*command, cwd=TOP, env=env, timeout=5 * clusters.LONG_WAIT_S, **options)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


@functools.cache
def selected_by(path):
    return set(output("tools/check-rules", "ci", input=f"{path}\n").split())


def with_rules(script, *arguments):
    """Returns the output of a script that can use the functions of the rules."""
    return output("bash", "-c", f". tools/check-rules ci </dev/null; {script}", "bash", *arguments)


def pytest_calls(stage):
    definitions = (TOP / "check").read_text().split("\nlevel=\n")[0]
    printed = output("bash", "-c", definitions + DRY_RUN, "./check", stage)
    return [shlex.split(line) for line in printed.splitlines()]


def collected_files(stage):
    files = set()
    for version, *arguments in pytest_calls(stage):
        if arguments[-1].startswith(SHARED):
            listed = output("env", f"CALLSIGN_RELEASE={version}", sys.executable, "-m", "pytest",
                            "-p", "no:cacheprovider", "--collect-only", "-qq", *arguments)
            files.update(re.findall(r"^(tests/\S+\.py): \d+$", listed, re.M))
    return files


@pytest.fixture(scope="module")
def own_stages():
    """The stages of each test file in SHARED, without those of the files that import it."""
    printed = with_rules("""
        for path in tests/{cluster,conformance}/test_*.py; do
            echo "$path" $(own_stages_of_module "$path")
        done""")
    return {path: stages for path, *stages in map(str.split, printed.splitlines())}


@pytest.mark.parametrize("stage", SHARING)
def test_a_test_selects_the_stages_that_collect_it(own_stages, stage):
    collected = collected_files(stage)
    selecting = {path for path, stages in own_stages.items() if stage in stages}
    assert collected and collected <= selecting
    needless = selecting - collected
    if stage == "upgrades":  # the rules do not evaluate marks that name a release
        needless = {path for path in needless if '_release("' not in (TOP / path).read_text()}
    if stage != "cluster":  # it runs this test
        assert not needless


def test_the_stage_seeded_collects_each_file_that_uses_the_seed():
    using = re.compile(r"def test_\w+\([^)]*\brng\b|fixtures\.(seeds|SEED)\b")
    expected = {str(path.relative_to(TOP)) for directory in SHARED
                for path in (TOP / directory).glob("test_*.py") if using.search(path.read_text())}
    expected.remove("tests/conformance/test_layouts.py")  # layouts-more runs it
    expected.remove("tests/cluster/test_run.py")  # its seeded test needs the whole machine
    expected.remove("tests/cluster/test_upgrade_locks.py")  # its seeded test is only for 0.3.0
    collected = collected_files("seeded")
    assert collected >= expected
    assert "tests/cluster/test_api.py" not in collected


def test_the_other_stages_have_their_own_directories():
    stages = set(output("./check", "--list", "full").split())
    stages -= set(output("./check", "--list").split())
    for stage in stages:
        for *_, target in pytest_calls(stage):
            if target.startswith(SHARED):
                assert stage in SHARING
            else:
                assert selected_by(f"{target}/test_new.py") == {stage}


def test_upgrades_has_each_earlier_release():
    versions = [version for version, *_, target in pytest_calls("upgrades") if target == SHARED[0]]
    assert [*versions, release.LAST] == list(release.COMMITS)


@pytest.mark.parametrize("path, stages", [
    ("tests/cluster/test_leaks.py", {"cluster", "long"}),
    ("tests/cluster/test_downgrade.py", {"cluster", "upgrades"}),
    ("tests/conformance/test_responses.py", {"clients", "compatibility"}),
    # Another module imports it.
    ("tests/conformance/test_faults.py", {"clients", "compatibility", "upgrades"}),
    ("client/go/lock_test.go", {"clients", "compatibility"}),
    ("client/python/tests/test_locks.py", {"clients", "compatibility"}),
    ("client/erlang/test/callsign_tests.erl", {"erlang", "compatibility"}),
    ("tests/conformance/layouts.py", {"clients", "compatibility"}),
    # Tests start these two as programs.
    ("tests/conformance/name_server.py", {"clients", "compatibility"}),
    ("tests/cluster/cache_scene.py", {"cluster"}),
    ("docs/internals/testing.md", set()),
])
def test_examples(path, stages):
    assert selected_by(path) == stages


@pytest.mark.parametrize("path, stages", [
    ("src/main.c", {"clients", "erlang"}),
    ("client/callsign.h", {"clients"}),
    ("client/go/lock.go", {"clients"}),
    ("client/python/src/callsign/__init__.py", {"clients"}),
    ("client/erlang/callsign/src/callsign.erl", {"clients", "erlang"}),
    ("tests/lib/fixtures.py", {"clients", "erlang"}),
])
def test_other_stages_run_what_compatibility_leaves_out(path, stages):
    assert selected_by(path) >= stages | {"compatibility"}


def stages_of_reader(path, own_stages):
    name = str(path.relative_to(TOP))
    return set(own_stages.get(name) or selected_by(name))


def test_a_page_selects_a_stage_of_each_test_that_reads_it(own_stages):
    reading = re.compile(r'(?:/ "|read_page\("|\bblock )((?:docs/[\w/-]+|[a-z-]+)\.md)\b')
    readers = [*TOP.glob("tests/*/*.py"), *TOP.glob("tests/systems/*")]
    pairs = [(reader, f"docs/{page.removeprefix('docs/')}") for reader in readers
             for page in reading.findall(reader.read_text()) if reader.parent.name != "lib"]
    assert (TOP / "tests/systems/newcomer", "docs/install.md") in pairs
    for reader, page in pairs:
        if (TOP / page).exists():
            assert selected_by(page) & stages_of_reader(reader, own_stages), (reader, page)


@pytest.mark.parametrize("stage, reader, part", [
    ("cluster", "tests/cluster/test_operations.py", ".*"),
    ("clients", "tests/cluster/test_operations.py", r"\nREHEARSAL = .*?\n\]"),
    ("lunatic", "tests/lunatic/test_production.py", ".*"),
    ("systemd", "tests/systemd/test_units.py", ".*"),
])
def test_a_procedure_selects_the_stages_that_follow_it(stage, reader, part):
    source = re.search(part, (TOP / reader).read_text(), re.S)[0]
    pages = [page for page in operations.PAGES
             if any(f'"{heading}"' in source for heading in operations.commands([page]))]
    assert pages
    for page in pages:
        assert stage in selected_by(page.relative_to(TOP)), page


def test_each_pattern_matches_a_file():
    patterns = set(with_rules('echo "${own_files[@]}" "$compared_files"').split())
    for label in re.findall(r"^ +(\S+(?: \| \S+)*)\)$", with_rules("declare -f"), re.M):
        patterns.update(label.split(" | "))
    assert patterns >= {"README.md", "consul/*"}
    patterns.remove(".github/*")  # the release archive lacks it
    unmatched = with_rules(r"""
        mapfile -t files < <(find . \( -name .git -o -path ./build \) -prune -o -printf '%P\n')
        for pattern; do
            for file in "${files[@]}"; do [[ $file != $pattern ]] || continue 2; done
            echo "$pattern"
        done""", *patterns)
    assert unmatched == ""


def test_each_header_that_the_gateway_includes_makes_consul_due():
    headers = set()
    for directory in "consul", "web":
        for source in (TOP / directory).rglob("*.[ch]"):
            headers.update(re.findall(r'#include "(.*/.*)"', source.read_text()))
    assert "client/callsign.h" in headers
    script = 'for path; do matches "$path" "${own_files[consul]}" || echo "$path"; done'
    assert with_rules(script, *headers) == ""
