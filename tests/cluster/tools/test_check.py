"""./check runs the stages that were selected, and its status says whether all have passed."""

import fcntl
import os
import re
import subprocess

import pytest

import cluster as clusters

DEFAULT = {"lint", "unit", "smoke", "essentials", "go", "python", "sim"}
CI = DEFAULT | {"cluster", "conformance", "compatibility", "chaos", "erlang", "node", "java",
                "asan", "tidy", "alone"}
ALL = CI | {"clients", "lunatic", "sanitizers"}
OF_A_CLIENT = {"conformance", "compatibility", "clients"}
STAGES = "tools/check-stages.sh"
SOAK = "tools/check-soak.sh"  # ./check reads it last
SCRIPTS = ("check", STAGES, SOAK, "tools/check-builds.sh", "tools/check-since.sh",
           "tools/check-steps.sh", "tests/long-tests", "tests/lib/release.py")
CONSOLE, GATEWAY, SANDBOX, SETUP = (
    f"tests/cluster/{subject}" for subject in ("console", "gateway", "sandbox", "setup"))
TESTS = tuple(f"{subject}/test_old.py" for subject in (CONSOLE, GATEWAY, SANDBOX, SETUP))
# Replaces the work of all stages. The one that FAILING names fails, and the one that OFFLINE names
# fails in a download. The one that PROGRAM_OF names runs PROGRAM.
QUICK_STAGES = """
needing_root=()
machine_lock=$top/../lock
set_up_languages() { true; }
set_up_stage() { true; }
quick() {
    case $1 in
    "${FAILING-}") step_test "$1" what . false ;;
    "${OFFLINE-}") step "$1-get" what false ;;
    "${PROGRAM_OF-}") step_test "$1" what . sh -c "$PROGRAM" ;;
    esac
}
for name in "${default[@]}" "${ci[@]}" "${programs[@]}" "${systems[@]}"; do
    eval "stage_$name() { quick $name; }; soak_$name() { quick $name; }"
done
check_subject() { echo "subject: $*"; }
"""


class Checkout:
    """A repository with the real ./check, whose stages take no time."""

    def __init__(self, folder):
        self.top = folder / "checkout"
        self.env = {"PATH": os.environ["PATH"], "XDG_CACHE_HOME": str(folder / "cache")}

    def create(self):
        for name in SCRIPTS:
            self.write(name, (clusters.TOP / name).read_text())
        (self.top / "check").chmod(0o755)
        self.write(SOAK, (self.top / SOAK).read_text() + QUICK_STAGES)
        self.write(".gitignore", "build\n")
        self.git("init")
        self.commit(*TESTS)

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

    def check(self, *words, **variables):
        return clusters.run("bash", self.top / "check", *words, env=self.env | variables,
                            timeout=5 * clusters.LONG_WAIT_S)

    def listed(self, *words):
        done = self.check("--list", *words)
        assert (done.returncode, done.stderr) == (0, "")
        return set(done.stdout.split())


@pytest.fixture
def checkout(folder):
    made = Checkout(folder)
    made.create()
    return made


def stages_run(done):
    table = done.stdout.split("== minutes")[1]
    *stages, total = re.findall(r"^ +(\S+) +[\d.]+ +[\d.]+$", table, re.M)
    assert total == "total"
    return stages


@pytest.mark.parametrize("path, needed", [
    ("src/core/core.c", ALL),
    ("an unknown/file", ALL),
    ("raft_fsm/snapshots/snapshot.c", ALL),
    ("client/c/text.c", ALL | {"long"}),
    ("client/go/locker.go", OF_A_CLIENT),
    ("client/erlang/callsign/src/callsign.erl", OF_A_CLIENT | {"erlang"}),
    ("client/node/src/index.js", OF_A_CLIENT | {"node", "drill"}),
    ("client/java/pom.xml", OF_A_CLIENT | {"java", "drill"}),
    ("lunatic/registry-api/src/lib.rs", {"lunatic", "conformance", "clients"}),
    ("client/examples/Election.java", {"node", "java", "drill"}),
    (f"{SETUP}/test_operations.py", {"clients", SETUP}),
    ("consul/examples/café.hcl", {"consul"}),
    ("tests/docker/test_new.py", {"docker"}),
    ("tests/kubernetes/test_new.py", {"kubernetes"}),
    ("command/drill/judge.c", {"drill", SANDBOX}),
    ("http/console/dom.js", {CONSOLE, GATEWAY}),
    ("docs/tutorial.md", {"manual"}),
    ("tests/cluster/new/test_new.py", {"tests/cluster/new"}),
    ("CHANGELOG.md", set()),
])
def test_what_a_change_needs(checkout, path, needed):
    checkout.commit(path)
    assert checkout.listed("since", "HEAD~") == DEFAULT | needed
    assert checkout.listed("since", "HEAD") == DEFAULT


def test_uncommitted_and_deleted_files_count(checkout):
    checkout.commit("tests/erlang/old.py")
    checkout.git("mv", "tests/erlang/old.py", "tests/drill")
    checkout.git("rm", TESTS[0])
    checkout.write("tests/generators/new")
    checkout.write(TESTS[3], "changed again")
    assert checkout.listed("since", "HEAD") >= {"erlang", "clients", SETUP}
    assert CONSOLE not in checkout.listed("since", "HEAD")


def test_each_stage_and_folder_runs_once(checkout):
    checkout.commit("src/main.c", "client/go/lock.go", "command/drill/judge.c")
    checkout.write(TESTS[2], "changed again")
    done = checkout.check("since", "HEAD~")
    assert done.returncode == 0
    assert sorted(stages_run(done)) == sorted(ALL | {"drill", SANDBOX})
    assert f"subject: sandbox  {SANDBOX}\n" in done.stdout


def test_a_folder_can_be_named_as_a_shell_completes_it(checkout):
    assert stages_run(checkout.check(f"{SETUP}/")) == [SETUP]


def test_ci_runs_its_whole_list_each_time(checkout):
    done = checkout.check("ci")
    assert (done.returncode, set(stages_run(done))) == (0, CI)
    failed = checkout.check("ci", FAILING="chaos")
    assert (failed.returncode, set(stages_run(failed))) == (1, CI)


def test_a_stage_that_has_not_run_has_not_passed(checkout):
    done = checkout.check("unit", "dist", PROGRAM_OF="unit", PROGRAM="echo no git; exit 77")
    assert done.returncode == 1
    assert done.stdout.endswith("these stages have not run completely: unit\n")


def test_a_failed_download_is_no_failed_test(checkout):
    done = checkout.check("consul", OFFLINE="consul")
    assert done.returncode == 3
    assert "== no test has failed, but DOWNLOADS have: consul-get;" in done.stdout
    assert checkout.check("consul", "dist", OFFLINE="consul", FAILING="dist").returncode == 1


def test_a_run_ends_with_the_times_of_its_stages(checkout):
    assert stages_run(checkout.check("unit", "dist")) == ["unit", "dist"]


def test_a_second_run_waits(checkout, folder):
    (folder / "lock").mkdir()
    lock = os.open(folder / "lock", os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    with subprocess.Popen(["bash", checkout.top / "check", "unit"], env=checkout.env, text=True,
                          stdout=subprocess.PIPE) as second:
        try:
            assert second.stdout.readline().startswith("== waiting: another ./check runs")
            assert checkout.listed() == DEFAULT  # a list does not wait
            assert not (checkout.top / "build").exists()  # no stage has begun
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


def test_soak_draws_a_seed_and_says_how_to_repeat_it(checkout):
    seeds = set()
    for _ in range(2):
        done = checkout.check("soak", PROGRAM_OF="chaos", PROGRAM="echo got $CALLSIGN_SEED; false")
        assert (done.returncode, set(stages_run(done))) == (1, checkout.listed("soak"))
        seed = re.search(r"got (\d+)", done.stdout)[1]
        assert f"to repeat this stage: CALLSIGN_SEED={seed} ./check soak chaos" in done.stdout
        seeds.add(seed)
    assert len(seeds) == 2


def test_soak_repeats_a_stage_with_a_given_seed(checkout):
    done = checkout.check("soak", "chaos", CALLSIGN_SEED="17", PROGRAM_OF="chaos",
                          PROGRAM='[ "$CALLSIGN_SEED" = 17 ]')
    assert (done.returncode, stages_run(done)) == (0, ["chaos"])


@pytest.mark.parametrize("words", ["soak 5", "soak unit", "prepare unit", "upgrade-0.0.1", "since",
                                   "since absent", "since --cached", "since HEAD unit",
                                   "tests/cluster/absent"])
def test_wrong_arguments_are_refused(checkout, words):
    assert checkout.check(*words.split()).returncode == 2


def test_each_stage_is_in_one_list_and_in_the_help(checkout):
    stages = re.findall(r"^stage_(\S+)\(\)", (checkout.top / STAGES).read_text(), re.M)
    listed = checkout.check("--list", "ci", "programs", "systems").stdout.split()
    assert sorted([*listed, "manual"]) == sorted(stages)  # manual is a part of cluster
    assert set(stages) <= set(re.findall(r"\w+", checkout.check("--help").stdout))


def test_soak_has_all_its_stages(checkout):
    stages = re.findall(r"^soak_(\S+)\(\)", (checkout.top / SOAK).read_text(), re.M)
    assert checkout.listed("soak") == set(stages)
