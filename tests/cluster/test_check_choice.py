"""./check chooses its stages by what has changed, and records only what has passed."""

import os
import shutil

import pytest

import cluster as clusters

DEFAULT = {"lint", "unit", "smoke", "essentials", "go", "python", "sim"}
# Replaces the work of all stages. Those that the variable FAILING names fail.
QUICK_STAGES = """
needing_root=()
SECONDS=${BEGINS_AT:-0}
prepare() { true; }
for name in "${default[@]}" "${thorough[@]}" "${release[@]}"; do
    eval "stage_$name() { step_test $name what . test $name != '${FAILING-}'; }"
done
"""


class Checkout:
    """A repository with the real ./check, whose stages take no time."""

    def __init__(self, folder):
        self.top = folder / "checkout"
        self.cache = folder / "cache"
        for name in "tools/check-choice.sh", "tools/check-steps.sh", "tests/long-tests":
            self.write(name, (clusters.TOP / name).read_text())
        definitions, main = (clusters.TOP / "check").read_text().split("\nlevel=\n")
        self.write("check", f"{definitions}{QUICK_STAGES}level=\n{main}")
        self.write(".gitignore", "build\n")
        self.git("init")
        self.commit()

    def write(self, name, text="changed"):
        (self.top / name).parent.mkdir(parents=True, exist_ok=True)
        (self.top / name).write_text(text)

    def git(self, *words):
        done = clusters.run("git", "-c", "user.name=test", "-c", "user.email=test@example.org",
                            *words, cwd=self.top)
        assert done.returncode == 0, done.stderr

    def commit(self, *changed):
        for name in changed:
            self.write(name)
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message", "change")

    def check(self, *words, **variables):
        env = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(self.cache), **variables}
        return clusters.run("bash", self.top / "check", *words, env=env,
                            timeout=5 * clusters.LONG_WAIT_S)

    def due(self, level="ci"):
        return set(self.check("--list", level).stdout.split())

    def move_to_a_new_machine(self):
        self.commit()
        shutil.rmtree(self.cache)


@pytest.fixture(scope="module")
def passed_release(tmp_path_factory):
    made = Checkout(tmp_path_factory.mktemp("passed"))
    assert made.check("release").returncode == 0
    made.move_to_a_new_machine()
    return made.top


@pytest.fixture
def checkout(passed_release, folder):
    made = Checkout(folder)
    shutil.rmtree(made.top)
    shutil.copytree(passed_release, made.top)
    return made


@pytest.mark.parametrize("path, needed, spared", [
    ("src/core/core.c", {"cluster", "chaos", "asan", "tsan"}, {"lunatic"}),
    ("raft_fsm/snapshots/snapshot.c", {"cluster", "compatibility"}, {"lunatic"}),
    ("raft_fsm/feature.def", {"compatibility", "upgrade-0.1.0"}, {"lunatic"}),
    ("client/go/locker.go", {"clients", "compatibility"}, {"lunatic", "asan"}),
    ("client/erlang/callsign/src/callsign.erl", {"erlang", "compatibility"}, {"lunatic"}),
    ("lunatic/patches/new.patch", {"lunatic"}, {"cluster"}),
    ("http/api/api_locks.c", {"lunatic", "cluster"}, {"kubernetes"}),
    ("consul/local.am", {"consul", "cluster"}, {"kubernetes"}),
    ("tests/consul/conftest.py", {"consul"}, {"cluster"}),
    ("deploy/helm/callsign/values.yaml", {"kubernetes"}, {"lunatic"}),
    ("an unknown/file", {"cluster", "clients", "asan", "compatibility"}, {"lunatic"}),
    ("CHANGELOG.md", set(), {"cluster"}),
])
def test_stages_for_a_change(checkout, path, needed, spared):
    checkout.commit(path)
    due = checkout.due()
    assert due >= DEFAULT | needed
    assert not due & spared


def test_only_a_pass_advances_the_record(checkout):
    assert checkout.due() == DEFAULT
    checkout.commit("src/main.c")
    assert checkout.check("ci", FAILING="chaos").returncode == 1
    checkout.commit("CHANGELOG.md")
    assert checkout.due() >= {"chaos", "asan"}
    assert checkout.check("ci").returncode == 0
    checkout.move_to_a_new_machine()
    assert checkout.due() == DEFAULT


def test_a_pass_with_uncommitted_changes_is_not_recorded(checkout):
    checkout.commit("src/main.c")
    checkout.write("src/main.c", "corrected")
    assert checkout.check("cluster").returncode == 0
    checkout.git("checkout", ".")
    assert "cluster" in checkout.due()


def test_an_unknown_commit_spares_nothing(checkout):
    checkout.write(".ci/passed", f"lunatic {'1' * 40}\n")
    assert checkout.due() >= {"lunatic", "cluster", "packages"}


def test_a_stage_for_which_ci_has_no_time_remains_due(checkout):
    checkout.commit("src/main.c", "deploy/build-deb")
    assert "== packages: NOT RUN" in checkout.check("ci", BEGINS_AT="4000").stdout
    checkout.move_to_a_new_machine()
    assert checkout.due() == DEFAULT | {"packages"}


def test_release_resumes_only_on_the_same_commit(checkout):
    checkout.commit("README.md")
    everything = checkout.due("release")
    assert checkout.check("release", FAILING="dist").returncode == 1
    assert checkout.due("release") == {"dist"}
    assert checkout.check("chaos", FAILING="chaos").returncode == 1
    assert checkout.due("release") == {"dist", "chaos"}
    assert checkout.check("release").returncode == 0
    assert checkout.due("release") == set()
    checkout.commit("CHANGELOG.md")
    assert checkout.due("release") == everything
