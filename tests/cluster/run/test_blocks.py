"""The examples in blocks.md, run.md, jobs.md, safety.md and locks.md print what they show."""

import contextlib
import os
import pty
import re
import signal
import subprocess

import pytest

import cluster as clusters
from command import url
from helpers.c_programs import is_sanitized

pytestmark = pytest.mark.manual


def read_page(name: str) -> str:
    return (clusters.TOP / "docs" / name).read_text(encoding="utf-8")


EXAMPLE = re.compile(r"^## ([^\n]*)\n(?:(?!^## ).)*?^```sh\n(.*?)^```\n```text\n(.*?)^```$",
                     re.M | re.S)
TASKS = read_page("blocks.md") + read_page("run.md")
SHELL = EXAMPLE.findall(TASKS + read_page("safety.md"))
TRANSCRIPT = re.compile(r"^## ([^\n]*)\n(?:(?!^## ).)*?^```console\n(.*?)^```$", re.M | re.S)
TRANSCRIPTS = TRANSCRIPT.findall(TASKS + read_page("jobs.md"))
# A command, which continues after a backslash, and the lines that it prints.
STEP = re.compile(r"^\$ ((?:.*\\\n)*.*\n)((?:(?!\$ ).*\n)*)", re.M)
PROMPT = "the shell is ready"
LINES_MAX = 30


def test_each_heading_has_a_short_example():
    headings = [*re.findall("^## (.*)$", TASKS, re.M), "Fencing tokens"]
    examples = SHELL + TRANSCRIPT.findall(TASKS)
    assert sorted(heading for heading, *_ in examples) == sorted(headings)
    for block in re.findall(r"^```\w+\n(.*?)^```$", TASKS, re.M | re.S):
        assert len(block.splitlines()) <= LINES_MAX, block


def environment(shared, folder) -> dict[str, str]:
    return {"HOME": str(folder), "PATH": f"{clusters.BUILD}:{os.environ['PATH']}",
            "CALLSIGN_ENDPOINTS": ",".join(url(r) for r in shared)}


@pytest.mark.parametrize("commands, shown", [block[1:] for block in SHELL],
                         ids=[block[0] for block in SHELL])
def test_commands(shared, folder, commands, shown):
    commands = commands.replace("http://127.0.0.1:8101", url(shared[1]))
    done = clusters.run("bash", "-eu", "-o", "pipefail", "-c", f"{commands}\nwait", cwd=folder,
                        env=environment(shared, folder))
    assert (done.returncode, done.stdout, done.stderr) == (0, shown, "")


class Terminal:
    """A shell whose standard output is a terminal. Its standard error gets there through a pipe,
    because the transcripts leave out what `callsign run` logs only on a terminal."""

    def __init__(self, folder, env):
        self.screen, device = pty.openpty()
        os.set_blocking(self.screen, False)
        self.unread = ""
        self.shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=device, text=True,
                                      cwd=folder, env=env, start_new_session=True)
        os.close(device)
        self.shell.stdin.write("exec 2> >(cat)\n")

    def close(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.communicate()
        os.close(self.screen)

    def has_printed(self, count: int) -> bool:
        with contextlib.suppress(BlockingIOError):
            self.unread += os.read(self.screen, 4096).decode()
        return PROMPT in self.unread and self.unread.count("\n") > count

    def type(self, command: str, count: int) -> list[str]:
        """Waits for the prompt and for `count` lines, as a reader does. Returns all new lines."""
        self.shell.stdin.write(f"{command}status=$?; echo {PROMPT}; (exit $status)\n")
        self.shell.stdin.flush()
        clusters.eventually(f"the output of {command}", lambda: self.has_printed(count))
        lines, self.unread = self.unread.splitlines(), ""
        lines.remove(PROMPT)
        return lines


def comparable(lines: list[str]) -> list[list[str]]:
    """Times, ids and the widths of columns vary, and so does the order of the two streams."""
    varying = re.compile(r"\x1b\[\d*m|\b[\d.]+m?s\b|(?<=node )\d+|(?<=revision )\d+")
    return sorted(varying.sub("", line).split() for line in lines)


@pytest.mark.parametrize("transcript", [block for _, block in TRANSCRIPTS],
                         ids=[heading for heading, _ in TRANSCRIPTS])
def test_transcripts(shared, folder, transcript):
    env = {**environment(shared, folder), "CALLSIGN_HOLDER_HOST": "laptop"}
    steps = STEP.findall(transcript)
    assert "".join(f"$ {command}{shown}" for command, shown in steps) == transcript
    with contextlib.closing(Terminal(folder, env)) as terminal:
        for command, shown in steps:
            lines = shown.splitlines()
            assert comparable(terminal.type(command, len(lines))) == comparable(lines), command


def test_the_program(shared, folder):
    program = re.search(r"^```c\n(.*?)^```$", read_page("locks.md"), re.M | re.S)[1]
    (folder / "lead.c").write_text(program)
    libraries = clusters.BUILD / ".libs"
    flags = ["-fsanitize=address,undefined"] if is_sanitized() else []
    built = clusters.run("cc", "-Wall", "-Werror", folder / "lead.c", "-o", folder / "lead",
                         f"-I{clusters.TOP / 'client'}", f"-L{libraries}", "-lcallsign", *flags)
    assert built.returncode == 0, built.stderr
    env = {**os.environ, "LD_LIBRARY_PATH": str(libraries), "CALLSIGN_ENDPOINTS": url(shared[2])}
    done = clusters.run(folder / "lead", env=env)
    assert (done.returncode, done.stdout) == (0, "leads with a token\n"), done.stderr
