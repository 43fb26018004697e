"""The examples in docs/blocks.md and docs/run.md print what the pages show."""

import os
import re

import pytest

import cluster as clusters
from command import url
from test_library import is_sanitized

PAGE = "".join((clusters.TOP / "docs" / name).read_text(encoding="utf-8")
               for name in ("blocks.md", "run.md"))
SHELL = re.findall(r"^## ([^\n]*)\n(?:(?!^## ).)*?^```sh\n(.*?)^```\n```text\n(.*?)^```$", PAGE,
                   re.M | re.S)
LINES_MAX = 30


def test_each_heading_has_a_short_example():
    assert [heading for heading, *_ in SHELL] == re.findall("^## (.*)$", PAGE, re.M)
    for block in re.findall(r"^```\w+\n(.*?)^```$", PAGE, re.M | re.S):
        assert len(block.splitlines()) <= LINES_MAX, block


@pytest.mark.parametrize("commands, shown", [block[1:] for block in SHELL],
                         ids=[block[0] for block in SHELL])
def test_commands(shared, folder, commands, shown):
    env = {"HOME": str(folder), "PATH": f"{clusters.BUILD}:{os.environ['PATH']}",
           "CALLSIGN_ENDPOINTS": ",".join(url(r) for r in shared)}
    done = clusters.run("bash", "-eu", "-o", "pipefail", "-c", f"{commands}\nwait", cwd=folder,
                        env=env)
    assert (done.returncode, done.stdout, done.stderr) == (0, shown, "")


def test_the_program(shared, folder):
    program = re.search(r"^```c\n(.*?)^```$", PAGE, re.M | re.S)[1]
    (folder / "lead.c").write_text(program.replace("http://127.0.0.1:8101", url(shared[2])))
    libraries = clusters.BUILD / ".libs"
    flags = ["-fsanitize=address,undefined"] if is_sanitized() else []
    built = clusters.run("cc", "-Wall", "-Werror", folder / "lead.c", "-o", folder / "lead",
                         f"-I{clusters.TOP / 'client'}", f"-L{libraries}", "-lcallsign", *flags)
    assert built.returncode == 0, built.stderr
    done = clusters.run(folder / "lead", env={**os.environ, "LD_LIBRARY_PATH": str(libraries)})
    assert (done.returncode, done.stdout) == (0, "leads with a token\n"), done.stderr
