"""Prints the modes whose published results are out of date: ./bench --due

A mode is due if one of its files differs from the commit that one of its tables names, or if git
lacks that commit. jobs and gap are always due: they show a change in the code that all modes
share.
"""

import re
import subprocess
from pathlib import Path

import report

TOP = Path(__file__).resolve().parents[2]
ALWAYS = ("jobs", "gap")
# The code that each mode measures, and its own programs, as pathspecs of git.
FILES = {
    # It also looks for lost locks, so it depends on the whole daemon.
    "fleet": "base http raft_fsm src web client/go tests/bench/fleet.py tests/bench/jobs*",
    "size": "raft_fsm src/consensus src/peer src/storage tests/bench/size* tests/bench/network.py "
            "tests/bench/slowdisk.py",
    "consul": "consul client/c web tools/get-consul tests/bench/consul* tests/bench/jobs* "
              "tests/bench/network.py",
    "lunatic": "lunatic http/control raft_fsm/control src/modules src/core/core_runtimes.* "
               "tests/bench/nodes.py tests/lib/lunatic_node.py",
    "mirror": "client/c/mirror tests/bench/mirror*",
    "erlang": "client/erlang/callsign/src/*.erl client/erlang/test/callsign_bench.erl "
              "tests/bench/erlang.py",
    "memory": "raft_fsm src/consensus src/storage tests/bench/memory.py",
}


def published_commits(top: Path, mode: str) -> list[str]:
    """Of each table of the mode; "" if it names none."""
    pages = "".join((top / "docs" / page).read_text() for page in report.PAGES)
    blocks = re.findall(rf"<!-- ./bench {mode} (.*?)<!-- end -->", pages, re.DOTALL)
    found = [re.search(r"\(commit ([0-9a-f]+)\)", block) for block in blocks]
    return [match[1] if match else "" for match in found]


def has_changed(top: Path, mode: str, commit: str) -> bool:
    if not commit:
        return True
    command = ["git", "diff", "--quiet", commit, "--", *FILES[mode].split(), ":!*.md"]
    done = subprocess.run(command, cwd=top, capture_output=True, check=False)
    return done.returncode != 0


def is_due(top: Path, mode: str) -> bool:
    commits = published_commits(top, mode)
    return not commits or any(has_changed(top, mode, commit) for commit in commits)


def due_modes(top: Path) -> list[str]:
    return [*ALWAYS, *(mode for mode in FILES if is_due(top, mode))]


if __name__ == "__main__":
    print(*due_modes(TOP))
