"""./check chooses its stages by what has changed, and records only what has passed."""

import fcntl
import os
import re
import shutil
import subprocess

import pytest

import cluster as clusters

DEFAULT = {"lint", "unit", "smoke", "essentials", "go", "python", "sim"}
UPGRADES = {"upgrades"}
ONCE_PER_RELEASE = {"dist", "kubernetes", "packages", "archives", "systemd", "conda-forge",
                    "debian13"}
WRITER = "src/storage/writer.c"
STAGES_OF_WRITER = UPGRADES | {"cluster", "chaos", "asan", "tsan", "compatibility"}
RULES = "tools/check-rules"
STAGES = "tools/check-stages.sh"
SCRIPTS = ("check", RULES, STAGES, "tools/check-builds.sh", "tools/check-choice.sh",
           "tools/check-steps.sh", "tests/long-tests", "tests/lib/release.py")
# Replaces the work of all stages. The one that FAILING names fails, and the one that OFFLINE names
# fails in a download. The one that PROGRAM_OF names runs PROGRAM.
QUICK_STAGES = """
needing_root=()
machine_lock=$top/../lock
SECONDS=${BEGINS_AT:-0}
set_up_stage() { true; }
quick() {
    case $1 in
    "${FAILING-}") step_test "$1" what . false ;;
    "${OFFLINE-}") step "$1-get" what false ;;
    "${PROGRAM_OF-}") step_test "$1" what . sh -c "$PROGRAM" ;;
    esac
}
for name in "${default[@]}" "${thorough[@]}" "${release[@]}" "${searching[@]}" "${seeded[@]}"; do
    eval "stage_$name() { quick $name; }"
done
"""


class Checkout:
    """A repository with the real ./check, whose stages take no time."""

    def __init__(self, folder):
        self.top = folder / "checkout"
        self.cache = folder / "cache"
        self.env = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(self.cache)}

    def create(self):
        for name in SCRIPTS:
            self.write(name, (clusters.TOP / name).read_text())
        (self.top / "check").chmod(0o755)
        self.write(STAGES, (self.top / STAGES).read_text() + QUICK_STAGES)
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
        return clusters.run("bash", self.top / "check", *words, env=self.env | variables,
                            timeout=5 * clusters.LONG_WAIT_S)

    def due(self, level="ci", **variables):
        done = self.check("--list", level, **variables)
        assert (done.returncode, done.stderr) == (0, "")
        return set(done.stdout.split())

    def seeded_stages(self):
        return set(self.check("--list", "soak", "release").stdout.split())

    def move_to_a_new_machine(self):
        self.commit()
        shutil.rmtree(self.cache)


@pytest.fixture(scope="module")
def passed_release(tmp_path_factory):
    made = Checkout(tmp_path_factory.mktemp("passed"))
    made.create()
    assert made.check("release").returncode == 0
    made.move_to_a_new_machine()
    return made.top


@pytest.fixture
def checkout(passed_release, folder):
    made = Checkout(folder)
    shutil.copytree(passed_release, made.top)
    return made


@pytest.mark.parametrize("path, needed, spared", [
    ("src/core/core.c", {"cluster", "chaos", "asan", "tsan"}, {"lunatic", "consul"} | UPGRADES),
    ("raft_fsm/snapshots/snapshot.c", {"cluster", "compatibility"} | UPGRADES, {"lunatic"}),
    ("raft_fsm/commands/command.c", UPGRADES, {"consul"}),
    ("src/storage/logfmt.c", UPGRADES, {"consul"}),
    ("src/daemon/datadir_identity.c", UPGRADES, {"consul"}),
    ("client/c/text.c", {"consul", "clients"}, UPGRADES),
    ("command/run/reaper.c", {"cluster", "cluster-asan"}, {"consul"}),
    ("web/uri.c", {"consul", "cluster", "cluster-asan"}, UPGRADES),
    ("consul/examples/café.hcl", {"consul"}, {"cluster"}),
    ("raft_fsm/feature.def", {"compatibility", "upgrades"}, {"lunatic"}),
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


@pytest.mark.parametrize("seconds, stages", [("2800", "packages"),
                                             ("3400", "compatibility packages")])
def test_a_stage_for_which_ci_has_no_time_remains_due(checkout, seconds, stages):
    checkout.commit("src/main.c", "deploy/container/Dockerfile")
    done = checkout.check("ci", BEGINS_AT=seconds)
    assert done.returncode == 0
    assert "== packages: NOT RUN" in done.stdout
    assert done.stdout.endswith(f"but is incomplete; POSTPONED and still due: {stages}\n")
    checkout.move_to_a_new_machine()
    assert checkout.due() == DEFAULT | set(stages.split())
    assert checkout.check("ci").stdout.endswith("== check passed\n")


def test_release_resumes_until_the_product_changes(checkout):
    checkout.commit("src/main.c")
    everything = checkout.due("release")
    assert checkout.check("release", FAILING="dist").returncode == 1
    assert checkout.due("release") == {"dist"}
    assert checkout.check("chaos", FAILING="chaos").returncode == 1
    assert checkout.due("release") == {"dist", "chaos"}
    assert checkout.check("release").returncode == 0
    assert checkout.due("release") == set()
    checkout.commit("CHANGELOG.md")
    assert checkout.due("release") == DEFAULT
    checkout.commit("tests/erlang/test_rounds.py")
    assert checkout.due("release") == DEFAULT | {"erlang"}
    checkout.commit(WRITER)
    assert checkout.due("release") == everything


@pytest.mark.parametrize("path", ["client/go/locker.go", "docs/local.am", "tests/lib/api.py",
                                  "tests/local.am", "deploy/callsignd.conf", "an unknown/file"])
def test_release_repeats_everything_for_other_files(checkout, path):
    checkout.commit(path)
    assert checkout.due("release") == checkout.due("full")


@pytest.fixture
def candidate(checkout):
    checkout.write("CHANGELOG.md", "# Changes\n\n## 2.0.0, 2030-01-01\n\n## 1.0.0, 2029-01-01\n")
    checkout.commit("configure.ac")
    assert checkout.due("release") == checkout.due("full")
    assert checkout.check("release").returncode == 0
    return checkout


def test_a_late_fix_repeats_other_systems_only_by_the_rules_of_ci(candidate):
    always = candidate.due("full") - ONCE_PER_RELEASE
    candidate.move_to_a_new_machine()
    candidate.commit(WRITER)
    assert candidate.due("release") == always
    candidate.commit("deploy/debian/control")
    assert candidate.due("release") == always | {"packages", "systemd"}
    assert candidate.check("dist", FAILING="dist").returncode == 1
    assert candidate.due("release") == always | {"packages", "systemd", "dist"}


@pytest.mark.parametrize("heading, spared", [("2.0.0, 2030-01-02", ONCE_PER_RELEASE),
                                             ("2.0.1, 2030-01-02", set()), ("Unreleased", set())])
def test_a_pass_of_a_candidate_counts_only_for_its_release(candidate, heading, spared):
    candidate.write("CHANGELOG.md", f"## {heading}\n\n## 2.0.0, 2030-01-01\n")
    candidate.commit(WRITER)
    assert candidate.due("release") == candidate.due("full") - spared


def test_a_failure_outweighs_an_earlier_pass(checkout):
    checkout.commit("CHANGELOG.md")
    assert checkout.check("dist", FAILING="dist").returncode == 1
    assert checkout.due("release") == checkout.due("ci") == DEFAULT | {"dist"}


def test_a_failed_download_is_no_failed_test(checkout):
    done = checkout.check("consul", OFFLINE="consul")
    assert done.returncode == 3
    assert "== no test has failed, but DOWNLOADS have: consul-get;" in done.stdout
    assert checkout.due() == DEFAULT
    assert checkout.check("consul", "dist", OFFLINE="consul", FAILING="dist").returncode == 1


def test_a_run_ends_with_the_times_of_its_stages(checkout):
    table = checkout.check("unit", "dist").stdout.split("== minutes")[1]
    assert re.findall(r"^ +(\S+) +[\d.]+ +[\d.]+$", table, re.M) == ["unit", "dist", "total"]


def test_a_second_run_waits(checkout, folder):
    (folder / "lock").mkdir()
    lock = os.open(folder / "lock", os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    with subprocess.Popen(["bash", checkout.top / "check", "unit"], env=checkout.env, text=True,
                          stdout=subprocess.PIPE) as second:
        try:
            assert second.stdout.readline().startswith("== waiting: another ./check runs")
            assert checkout.due() == DEFAULT  # a list does not wait
            assert not checkout.cache.exists()  # no stage has passed
        finally:
            os.close(lock)
        assert second.stdout.read().endswith("== check passed\n")


@pytest.mark.parametrize("program", [
    "! flock --nonblock ../lock true",
    "./check dist",  # a nested run
    "! ls -l /proc/self/fd | grep /lock$",  # a daemon that remains cannot keep it
])
def test_steps_run_under_the_lock(checkout, program):
    done = checkout.check("unit", PROGRAM_OF="unit", PROGRAM=program)
    assert "== 1 passed, 0 failed" in done.stdout


def test_soak_draws_new_seeds_until_a_failure(checkout, folder):
    checkout.commit(WRITER)
    due = checkout.due()
    done = checkout.check("soak", "60", PROGRAM_OF="clients-more",
                          PROGRAM="echo $CALLSIGN_SEED >>../seeds; [ $(wc -l <../seeds) = 1 ]")
    assert done.returncode == 1
    first, second = (folder / "seeds").read_text().split()
    assert first != second
    assert f"to repeat this stage: CALLSIGN_SEED={second} ./check clients-more" in done.stdout
    assert set(re.findall(r"== soak: .* (\S+)", done.stdout)) == checkout.due("soak")
    assert checkout.due() == due


def test_the_soak_of_a_release_runs_each_seeded_stage_once(checkout):
    done = checkout.check("soak", "release")
    assert done.returncode == 0
    stages = re.findall(r"== soak: CALLSIGN_SEED=\d+ ./check (\S+)", done.stdout)
    assert sorted(stages) == sorted(checkout.seeded_stages())
    assert "cluster" not in stages
    assert checkout.check("soak", "release", FAILING="chaos").returncode == 1


def test_soak_begins_nothing_after_its_time(checkout):
    done = checkout.check("soak", "1", BEGINS_AT="60")
    assert done.returncode == 0
    assert done.stdout.startswith("== soak: no time was left for clients-more ")


@pytest.mark.parametrize("words", ["soak", "soak 0", "soak 1h", "soak 5 unit", "prepare unit",
                                   "soak release 5", "upgrade-0.0.1"])
def test_wrong_arguments_are_refused(checkout, words):
    assert checkout.check(*words.split()).returncode == 2


def test_stages_outside_of_the_levels_have_names(checkout):
    assert checkout.due("tidy-all") == {"tidy"}
    assert checkout.due("upgrade-0.5.0") == {"upgrade-0.5.0"}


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
    rules = rules.replace(".github/*)", "src/* | tools/*)")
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


def test_full_and_soak_have_every_stage_and_ignore_the_records(checkout):
    stages = re.findall(r"^stage_(\S+)\(\)", (checkout.top / STAGES).read_text(), re.MULTILINE)
    assert checkout.check("chaos").returncode == 0
    assert "chaos" in checkout.due("full")
    assert checkout.due("full") | checkout.due("soak") | checkout.seeded_stages() == set(stages)
    assert checkout.check("chaos", FAILING="chaos").returncode == 1
