"""./check chooses its stages by what has changed, and records only what has passed."""

import os
import re
import shutil

import pytest

import cluster as clusters

DEFAULT = {"lint", "unit", "smoke", "essentials", "go", "python", "sim"}
UPGRADES = {f"upgrade-0.{minor}.0" for minor in range(1, 6)}
WRITER = "src/storage/writer.c"
STAGES_OF_WRITER = UPGRADES | {"cluster", "chaos", "asan", "tsan", "compatibility"}
RULES = "tools/check-choice.sh"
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
        for name in RULES, "tools/check-steps.sh", "tests/long-tests":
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
        return done.stdout.strip()

    def commit(self, *changed):
        for name in changed:
            self.write(name)
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message", "change")
        return self.git("rev-parse", "HEAD")

    def record_all_stages(self, name):
        self.write(".ci/passed", "".join(f"{stage} {name}\n" for stage in sorted(self.due("full"))))

    def check(self, *words, **variables):
        env = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(self.cache), **variables}
        return clusters.run("bash", self.top / "check", *words, env=env,
                            timeout=5 * clusters.LONG_WAIT_S)

    def due(self, level="ci", **variables):
        done = self.check("--list", level, **variables)
        assert (done.returncode, done.stderr) == (0, "")
        return set(done.stdout.split())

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
    ("src/core/core.c", {"cluster", "chaos", "asan", "tsan"}, {"lunatic", "consul"} | UPGRADES),
    ("raft_fsm/snapshots/snapshot.c", {"cluster", "compatibility"} | UPGRADES, {"lunatic"}),
    ("raft_fsm/commands/command.c", UPGRADES, {"consul"}),
    ("src/storage/logfmt.c", UPGRADES, {"consul"}),
    ("src/daemon/datadir_identity.c", UPGRADES, {"consul"}),
    ("client/c/text.c", {"consul", "clients"}, UPGRADES),
    ("web/uri.c", {"consul", "cluster"}, UPGRADES),
    ("consul/examples/café.hcl", {"consul"}, {"cluster"}),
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
    done = checkout.check("ci", BEGINS_AT="4000")
    assert done.returncode == 0
    assert "== packages: NOT RUN" in done.stdout
    assert done.stdout.endswith("but is incomplete; POSTPONED and still due: packages\n")
    checkout.move_to_a_new_machine()
    assert checkout.due() == DEFAULT | {"packages"}
    assert checkout.check("ci").stdout.endswith("== check passed\n")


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


@pytest.mark.parametrize("name", ["HEAD", "topic", "HEAD^{tree}", "--cached"])
def test_a_commit_cannot_name_itself(checkout, name):
    checkout.git("checkout", "-b", "topic")
    checkout.record_all_stages(name)
    checkout.commit(WRITER)
    assert checkout.due() >= STAGES_OF_WRITER
    assert checkout.due("release") == checkout.due("full")


@pytest.mark.parametrize("command, counts", [
    ("rev-parse HEAD", True),
    ("rev-parse --short HEAD", False),
    ("rev-parse HEAD^{tree}", False),
    ("symbolic-ref HEAD", False),
    ("commit-tree -m unrelated HEAD^{tree}", False),
])
def test_only_the_full_hash_of_an_ancestor_counts(checkout, command, counts):
    checkout.commit(WRITER)
    checkout.record_all_stages(checkout.git(*command.split()))
    checkout.commit()
    assert checkout.due() & STAGES_OF_WRITER == (set() if counts else STAGES_OF_WRITER)


def test_a_commit_cannot_name_an_ancestor_with_the_same_files(checkout):
    reverted = checkout.commit(WRITER)
    checkout.git("revert", "--no-edit", "HEAD")
    checkout.record_all_stages(reverted)
    checkout.write(WRITER)
    checkout.git("add", "--all")
    assert checkout.due() >= STAGES_OF_WRITER
    checkout.commit()
    assert checkout.due("release") >= STAGES_OF_WRITER
    checkout.commit("CHANGELOG.md")
    assert checkout.due() >= STAGES_OF_WRITER


def test_a_commit_cannot_exempt_itself_with_a_pattern(checkout):
    rules = (checkout.top / RULES).read_text()
    rules = rules.replace("CHANGELOG.md |", "src/* | tools/* |").replace("src/storage/*", "")
    checkout.write(RULES, rules)
    checkout.commit(WRITER)
    assert checkout.due() >= STAGES_OF_WRITER
    assert checkout.check("ci").returncode == 0
    checkout.write(WRITER, "changed again")
    assert checkout.due() == DEFAULT


def test_a_pass_on_this_machine_survives_a_rebase(checkout):
    checkout.commit(WRITER)
    assert checkout.check("cluster").returncode == 0
    checkout.git("commit", "--amend", "--message", "another hash")
    assert STAGES_OF_WRITER - checkout.due() == {"cluster"}


def test_a_forge_uses_the_record_from_before_the_change(checkout):
    base = checkout.git("rev-parse", "HEAD")
    checkout.git("update-ref", "refs/remotes/origin/main", base)
    checkout.record_all_stages(checkout.commit(WRITER))
    head = checkout.commit()
    pushed = checkout.due(CALLSIGN_CI_BASE=base)
    assert pushed >= STAGES_OF_WRITER
    assert "kubernetes" not in pushed
    # After a second push to a pull request, the workflow passes the head of the first one.
    assert checkout.due(GITHUB_BASE_REF="main", CALLSIGN_CI_BASE=head) == pushed
    assert "kubernetes" in checkout.due(GITHUB_BASE_REF="unknown")
    assert "kubernetes" in checkout.due(CALLSIGN_CI_BASE="0" * 40)


def test_a_merged_record_does_not_cover_a_later_pull_request(checkout):
    reverted = checkout.commit(WRITER)
    checkout.record_all_stages(reverted)
    checkout.commit()
    checkout.git("revert", "--no-edit", reverted)
    checkout.git("update-ref", "refs/remotes/origin/main", "HEAD")
    checkout.commit(WRITER)
    assert checkout.due(GITHUB_BASE_REF="main") >= STAGES_OF_WRITER


def test_full_has_every_stage_and_ignores_the_records(checkout):
    stages = re.findall(r"^stage_(\S+)\(\)", (checkout.top / "check").read_text(), re.MULTILINE)
    assert checkout.check("chaos").returncode == 0
    assert checkout.due("full") == set(stages)
    assert checkout.check("chaos", FAILING="chaos").returncode == 1


def with_rules(script, *arguments):
    """Returns the output of a script that can use the rules of this tree."""
    done = clusters.run("bash", "-fc", f". {RULES}; {script}", "bash", *arguments, cwd=clusters.TOP)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_each_pattern_matches_a_file():
    patterns = set(with_rules('echo "${own_files[@]}"').split())
    function = with_rules("declare -f find_general_stages")
    for label in re.findall(r"^ +(.*)\)$", function, re.MULTILINE):
        patterns.update(label.split(" | "))
    assert patterns >= {"CHANGELOG.md", "consul/*"}
    patterns.remove(".github/*")  # the release archive lacks it
    unmatched = with_rules(r"""
        files=$(find . \( -name .git -o -path ./build \) -prune -o -type f -printf '%P\n')
        for pattern; do
            for file in $files; do [[ $file != $pattern ]] || continue 2; done
            echo "$pattern"
        done""", *patterns)
    assert unmatched == ""


def test_each_header_that_the_gateway_includes_makes_consul_due():
    headers = set()
    for directory in "consul", "web":
        for source in (clusters.TOP / directory).rglob("*.[ch]"):
            headers.update(re.findall(r'#include "(.*/.*)"', source.read_text()))
    assert "client/callsign.h" in headers
    assert with_rules('for path; do concerns "$path" consul || echo "$path"; done', *headers) == ""
