"""The examples in blocks.md, run.md, safety.md and locks.md print what the pages show."""

import os
import re

import pytest

import cluster as clusters
from command import url
from test_library import is_sanitized


def read_page(name: str) -> str:
    return (clusters.TOP / "docs" / name).read_text(encoding="utf-8")


EXAMPLE = re.compile(r"^## ([^\n]*)\n(?:(?!^## ).)*?^```sh\n(.*?)^```\n```text\n(.*?)^```$",
                     re.M | re.S)
TASKS = read_page("blocks.md") + read_page("run.md")
SHELL = EXAMPLE.findall(TASKS + read_page("safety.md"))
LINES_MAX = 30


def test_each_heading_has_a_short_example():
    headings = [*re.findall("^## (.*)$", TASKS, re.M), "Fencing tokens"]
    assert [heading for heading, *_ in SHELL] == headings
    for block in re.findall(r"^```\w+\n(.*?)^```$", TASKS, re.M | re.S):
        assert len(block.splitlines()) <= LINES_MAX, block


@pytest.mark.parametrize("commands, shown", [block[1:] for block in SHELL],
                         ids=[block[0] for block in SHELL])
def test_commands(shared, folder, commands, shown):
    env = {"HOME": str(folder), "PATH": f"{clusters.BUILD}:{os.environ['PATH']}",
           "CALLSIGN_ENDPOINTS": ",".join(url(r) for r in shared)}
    commands = commands.replace("http://127.0.0.1:8101", url(shared[1]))
    done = clusters.run("bash", "-eu", "-o", "pipefail", "-c", f"{commands}\nwait", cwd=folder,
                        env=env)
    assert (done.returncode, done.stdout, done.stderr) == (0, shown, "")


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
