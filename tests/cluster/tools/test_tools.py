"""The tools that build and check the tree refuse what they must refuse."""

import os
import shutil

import pytest

import cluster as clusters

TOP = clusters.TOP


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


# --- libraft -----------------------------------------------------------------------


def configure(folder, version):
    """Configures with a libraft that the user has built."""
    prefix = folder / "raft"
    write(prefix / "include/raft.h", "")
    write(prefix / "lib64/libraft.a", "")
    write(prefix / "lib64/pkgconfig/raft.pc", f"Name: raft\nVersion:  {version}\n")
    return clusters.run(TOP / "configure", "--disable-tests", f"RAFT_DIR={prefix}", cwd=folder,
                        timeout=5 * clusters.LONG_WAIT_S)


def test_configure_refuses_another_libraft(folder):
    done = configure(folder, "0.22.1")
    assert done.returncode == 1
    assert "libraft 0.22.1" in done.stderr and "safe only with 0.15" in done.stderr
    assert "tools/install-deps build" in done.stderr and "RAFT_DIR=" in done.stderr


def test_configure_links_the_libraft_of_the_user_statically(folder):
    done = configure(folder, "0.15.0")
    assert done.returncode == 0, done.stderr
    assert f"\nRAFT_LIBS = {folder}/raft/lib64/libraft.a\n" in (folder / "Makefile").read_text()


def test_a_libraft_with_another_checksum_is_not_used(folder):
    (folder / "tools").mkdir()
    for name in "get-libraft", "unpack-deb":
        shutil.copy(TOP / "tools" / name, folder / "tools")
    write(folder / "mirror/pool/main/r/raft/libraft-dev_0.15.0-1_arm64.deb", "something else")
    done = clusters.run(folder / "tools/get-libraft", "arm64",
                        env={**os.environ, "DEBIAN_MIRROR": f"file://{folder}/mirror"})
    assert done.returncode == 1 and "wrong checksum" in done.stderr, done.stderr
    assert list((folder / "build/libraft").iterdir()) == []


# --- Linters -----------------------------------------------------------------------


@pytest.mark.parametrize("name, text, linter", [
    ("tests/test_new.py", "import os\n", "ruff"),
    ("script", "#!/usr/bin/env python3\ndef untyped(x):\n    return x\n", "mypy"),
    ("new.js", "missing();\n", "eslint"),
    ("new.go", "package new\n\nvar  X = 1\n", "gofmt"),
    ("new.go", 'package new\n\nimport "fmt"\n\nvar X = fmt.Sprintf("%d", "x")\n', "go"),
], ids=["ruff", "mypy", "eslint", "gofmt", "vet"])
def test_only_new_files_are_linted(folder, name, text, linter):
    write(folder / name, text)
    write(folder / "go.mod", "module new\n\ngo 1.19\n")
    done = clusters.run(TOP / "tools/lint-new", folder, timeout=5 * clusters.LONG_WAIT_S)
    assert done.returncode == 1 and done.stdout.startswith(f"{linter}:\n"), done.stdout
    write(folder / "tools/linters/old-files", f"{name}\n")
    assert clusters.run(TOP / "tools/lint-new", folder).returncode == 0


@pytest.mark.parametrize("line, status", [
    ("from test_a import b", 1), ("import test_a", 1), ("    from tests.test_a import b", 1),
    ("from helpers.locks import test_a", 0)])
def test_no_test_may_be_imported(folder, line, status):
    write(folder / "tools/lint-exceptions", "")
    write(folder / "tests/test_new.py", f"{line}\n")
    shutil.copy(TOP / "tools/lint", folder / "tools")
    done = clusters.run(folder / "tools/lint", "imports")
    assert done.returncode == status
    assert done.stdout.startswith("tests/test_new.py:1: imports test_a") == (status == 1)


def test_the_linters_of_the_system_are_not_used(folder):
    for name in ("clang-format", "shellcheck", "node"):
        write(folder / "bin" / name, "#!/bin/sh\nexit 0\n")
        (folder / "bin" / name).chmod(0o755)
    tree = folder / "tree"
    write(tree / "tools/lint-exceptions", "")
    shutil.copy(TOP / "tools/lint", tree / "tools")
    (tree / "tools/get-linters").symlink_to(TOP / "tools/get-linters")
    write(tree / "base/a.c", "int  a;\n")
    write(tree / "a.sh", "#!/bin/sh\nrm $1\n")
    write(tree / "scripts/a.js", "missing();\n")
    assert clusters.run(TOP / "tools/get-linters", timeout=5 * clusters.LONG_WAIT_S).returncode == 0
    env = {**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}"}
    found = clusters.run(tree / "tools/lint", "format", "shell", env=env).stdout
    assert "base/a.c:1: not as clang-format" in found and "SC2086" in found
    assert "no-undef" in clusters.run(TOP / "tools/lint-new", tree / "scripts", env=env).stdout


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="no packages are pinned for this CPU")
def test_a_linter_with_another_checksum_is_not_used(folder):
    for word in (TOP / "tools/linters/packages").read_text().split():
        if word.endswith(".conda"):
            write(folder / "mirror" / word, "something else")
    env = {"CONDA_FORGE_MIRROR": f"file://{folder}/mirror", "XDG_CACHE_HOME": str(folder)}
    done = clusters.run(TOP / "tools/get-linters", env=os.environ | env)
    assert (done.returncode, done.stdout) == (1, "") and "wrong checksum" in done.stderr
    assert [path.name for path in folder.glob("callsign/linters-*/**/*")] == ["bin"]


# --- The steps of ./check ------------------------------------------------------------


def run_steps(folder, steps, ci):
    write(folder / "tests/expected-skips", "# a comment\n\n^SKIPPED .*: expected$\n")
    # At a low priority, other tests could starve the steps in the background.
    steps = "low_priority=(); " + steps
    script = f'. "$0"/tools/check-steps.sh; begin_steps logs; {steps}; end_steps'
    env = {k: v for k, v in os.environ.items() if not k.startswith("PYTEST_")}
    return clusters.run("bash", "-uc", script, TOP, cwd=folder, env={**env, "CI": ci})


@pytest.mark.parametrize("reason, ci, last_line", [
    ("expected", "true", "== check passed"),
    ("other", "true", "== check FAILED in: one; logs: logs"),
    ("other", "", "== check passed, but is incomplete: CI does not accept 1 of the skips"),
])
@pytest.mark.parametrize("what", ["test", "step"])
def test_skips(folder, what, reason, ci, last_line):
    write(folder / "test_it.py", f"import pytest\ndef test_it(): pytest.skip('{reason}')\n")
    done = run_steps(folder, {"test": "step_pytest one what . test_it.py",
                              "step": f"step one what sh -c 'echo {reason}; exit 77'"}[what], ci)
    assert done.stdout.splitlines()[-1] == last_line
    assert "== 0 passed, 0 failed, 1 skipped" in done.stdout
    assert done.returncode == ("FAILED" in last_line)


@pytest.mark.parametrize("then", ["once work; once work", "true"])
def test_steps_in_the_background_count_once(folder, then):
    done = run_steps(folder, "work() { step_test good what . true; step_test bad what . false; }; "
                     f"step_test first what . true; in_background work; {then}", "")
    assert done.returncode == 1 and "== 2 passed, 1 failed, 0 skipped" in done.stdout
    assert done.stdout.splitlines()[-1] == "== check FAILED in: bad; logs: logs"


def test_killed_work_in_the_background_is_a_failure(folder):
    done = run_steps(folder, "work() { kill -KILL $BASHPID; }; in_background work", "")
    assert done.stdout.splitlines()[-1] == "== check FAILED in: work; logs: logs"


@pytest.mark.parametrize("start", ["work", "in_background work"])
def test_sigterm_ends_the_daemons_of_a_step(folder, start):
    write(folder / "daemon", "trap '' TERM; exec 9>lock; flock 9; kill $1; exec sleep 100\n")
    done = run_steps(folder, f"work() {{ step one what setsid -fw sh daemon $$; }}; {start}", "")
    assert done.returncode == 130
    assert clusters.run("flock", "-w", clusters.WAIT_S, folder / "lock", "true").returncode == 0


def test_a_failure_shows_the_test_and_the_end_of_its_log(folder):
    write(folder / "tests/test_it.py", "def test_good(): pass\n"
          "def test_bad():\n    print(*range(1000), sep='\\n')\n    assert 6 * 7 == 41\n")
    done = run_steps(folder, "step_pytest one what . tests", "")
    assert done.returncode == 1 and "== 1 passed, 1 failed, 0 skipped" in done.stdout
    assert "FAILED tests/test_it.py::test_bad" in done.stdout and "== 41" in done.stdout
    assert "   999\n" in done.stdout and "   500\n" not in done.stdout


def test_a_heading_in_the_output_of_a_test_hides_nothing(folder):
    write(folder / "tests/test_it.py", "def test_bad():\n"
          "    print('===== EUnit =====')\n"
          "    print('the cause is', 6 * 7)\n"
          "    assert False\n")
    done = run_steps(folder, "step_pytest one what . tests", "")
    assert "the cause is 42" in done.stdout
    assert "short test summary" not in done.stdout
