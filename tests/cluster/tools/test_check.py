"""./check runs the stages that were selected, and its status says whether all have passed."""

import fcntl
import os
import re
import subprocess

import pytest

import cluster as clusters

DEFAULT = {"lint", "unit", "smoke", "essentials", "go", "python", "sim"}
CI = DEFAULT | {"cluster", "chaos", "erlang", "node", "java", "asan", "cluster-asan", "tsan",
                "tidy", "alone"}
ALL = CI | {"clients", "lunatic"}
STAGES = "tools/check-stages.sh"
SCRIPTS = ("check", STAGES, "tools/check-builds.sh", "tools/check-since.sh",
           "tools/check-steps.sh", "tests/long-tests", "tests/lib/release.py")
TESTS = ("tests/cluster/console/test_console.py", "tests/cluster/console/test_console_singletons.py",
         "tests/cluster/sandbox/test_drill.py", "tests/cluster/setup/test_tutorial.py")
# Replaces the work of all stages. The one that FAILING names fails, and the one that OFFLINE names
# fails in a download. The one that PROGRAM_OF names runs PROGRAM.
QUICK_STAGES = """
needing_root=()
machine_lock=$top/../lock
SECONDS=${BEGINS_AT:-0}
set_up_languages() { true; }
set_up_stage() { true; }
quick() {
    case $1 in
    "${FAILING-}") step_test "$1" what . false ;;
    "${OFFLINE-}") step "$1-get" what false ;;
    "${PROGRAM_OF-}") step_test "$1" what . sh -c "$PROGRAM" ;;
    esac
}
for name in "${default[@]}" "${thorough[@]}" "${extensive[@]}" "${searching[@]}" "${seeded[@]}"; do
    eval "stage_$name() { quick $name; }"
done
stage_files() { echo "files: ${test_files[*]}"; }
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
        self.write(STAGES, (self.top / STAGES).read_text() + QUICK_STAGES)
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
    ("client/c/text.c", ALL | {"compatibility"}),
    ("client/go/locker.go", {"clients", "compatibility"}),
    ("client/erlang/callsign/src/callsign.erl", {"erlang", "clients", "compatibility"}),
    ("client/node/src/index.js", {"node", "clients", "drill"}),
    ("client/java/pom.xml", {"java", "clients", "drill"}),
    ("lunatic/registry-api/src/lib.rs", {"lunatic", "clients", "compatibility"}),
    ("client/examples/Election.java", {"node", "java", "drill"}),
    ("tests/cluster/setup/test_operations.py", {"clients", "files", "tests/cluster/setup/test_operations.py"}),
    ("consul/examples/café.hcl", {"consul"}),
    ("tests/docker/test_new.py", {"docker"}),
    ("tests/kubernetes/test_new.py", {"kubernetes"}),
    ("command/drill/judge.c", {"drill", "files", TESTS[2]}),
    ("http/console/dom.js", {"files", *TESTS[:2]}),
    ("docs/tutorial.md", {"files", TESTS[3]}),
    ("tests/cluster/test_new.py", {"files", "tests/cluster/test_new.py"}),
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
    assert checkout.listed("since", "HEAD") >= {"erlang", "generators", TESTS[3]}
    assert TESTS[0] not in checkout.listed("since", "HEAD")


def test_each_stage_and_file_runs_once(checkout):
    checkout.commit("src/main.c", "client/go/lock.go", "command/drill/judge.c")
    checkout.write(TESTS[2], "changed again")
    done = checkout.check("since", "HEAD~")
    assert done.returncode == 0
    assert sorted(stages_run(done)) == sorted(ALL | {"compatibility", "drill", "files"})
    assert f"files: {TESTS[2]}\n" in done.stdout


def test_ci_runs_its_whole_list_each_time(checkout):
    late = checkout.check("ci", BEGINS_AT="5000")
    assert (late.returncode, set(stages_run(late))) == (0, CI)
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


def test_soak_draws_new_seeds_until_a_failure(checkout, folder):
    done = checkout.check("soak", "60", PROGRAM_OF="clients-more",
                          PROGRAM="echo $CALLSIGN_SEED >>../seeds; [ $(wc -l <../seeds) = 1 ]")
    assert done.returncode == 1
    first, second = (folder / "seeds").read_text().split()
    assert first != second
    assert f"to repeat this stage: CALLSIGN_SEED={second} ./check clients-more" in done.stdout
    assert set(re.findall(r"== soak: .* (\S+)", done.stdout)) == checkout.listed("soak")


def test_the_soak_of_a_release_runs_each_seeded_stage_once(checkout):
    done = checkout.check("soak", "release")
    assert done.returncode == 0
    stages = re.findall(r"== soak: CALLSIGN_SEED=\d+ ./check (\S+)", done.stdout)
    assert sorted(stages) == sorted(checkout.listed("soak", "release"))
    assert "cluster" not in stages
    assert checkout.check("soak", "release", FAILING="chaos").returncode == 1


def test_soak_begins_nothing_after_its_time(checkout):
    done = checkout.check("soak", "1", BEGINS_AT="60")
    assert done.returncode == 0
    assert done.stdout.startswith("== soak: no time was left for clients-more ")


@pytest.mark.parametrize("words", ["soak", "soak 0", "soak 1h", "soak 5 unit", "prepare unit",
                                   "soak release 5", "upgrade-0.0.1", "since", "since absent",
                                   "since --cached", "since HEAD unit", "files"])
def test_wrong_arguments_are_refused(checkout, words):
    assert checkout.check(*words.split()).returncode == 2


def test_stages_outside_of_the_levels_have_names(checkout):
    assert checkout.listed("tidy-all") == {"tidy"}


def test_full_and_soak_have_every_stage(checkout):
    stages = re.findall(r"^stage_(\S+)\(\)", (checkout.top / STAGES).read_text(), re.MULTILINE)
    listed = checkout.listed("full") | checkout.listed("soak") | checkout.listed("soak", "release")
    assert listed == set(stages) - {"files"}
