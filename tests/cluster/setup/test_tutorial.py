"""The commands of docs/tutorial.md work on three real replicas, and print what the page shows.

`sh` blocks must succeed. `bash` and `python` blocks are the files of the service. `console` blocks
show commands with their output on a terminal, and with the lines that the hosts print meanwhile.

The quick start of the README is run too. It shows output in comments that begin with `#>`.
"""

import re
import shutil
import socket

import pytest

import api
import cluster as clusters
from helpers.tutorial import BLOCK, Reader, Terminal, without_times

pytestmark = pytest.mark.manual

PAGE = (clusters.TOP / "docs/tutorial.md").read_text(encoding="utf-8")
SHOWN = re.compile(r"^#> (.*\n)", re.M)
KILLED_JOB = re.compile(r"^bash: line \d+: +\d+ Killed .*\n", re.M)
NEEDS_CURL = pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")


@NEEDS_CURL
def test_the_quick_start_of_the_readme(folder):
    readme = (clusters.TOP / "README.md").read_text(encoding="utf-8")
    section = readme.split("\n## Quick start\n")[1].split("\n## ")[0]
    # tests/systems/newcomer expects these three blocks too.
    start, registry, singleton = (block for _, block in BLOCK.findall(section))
    pasted = registry + singleton
    reader = Reader(folder)
    try:
        reader.follow("sh", start)
        status, printed = reader.run(reader.with_own_ports(pasted))
        _, replicas = reader.run("deploy/local-cluster status")
    finally:
        reader.close()
    assert status == 0, printed
    shown = "".join(SHOWN.findall(pasted)).replace("laptop", socket.gethostname())
    assert without_times(KILLED_JOB.sub("", printed)) == without_times(shown)
    assert replicas.count(" down\n") == 1, replicas


def test_the_example_of_locks_continues_after_a_loss(folder, cluster):
    def has_counted_beyond(count):
        answer = cluster[1].ask("GET", "/api/values/shard/7")
        return answer.status == 200 and int(answer.body) > count
    reader = Reader(folder)
    reader.link_python_environment("venv")
    reader.follow(*BLOCK.findall((clusters.TOP / "docs/locks.md").read_text(encoding="utf-8"))[0])
    endpoints = f"CALLSIGN_ENDPOINTS={api.HOST}:{cluster[1].http_port}"
    program = Terminal(f"{endpoints} exec venv/bin/python candidate.py", folder)
    try:
        clusters.eventually("it counts", lambda: has_counted_beyond(1), clusters.LONG_WAIT_S)
        assert cluster[1].ask("DELETE", "/api/registry/shard/7").status == 200
        last = int(cluster[1].ask("GET", "/api/values/shard/7").body)
        clusters.eventually("it has the lock again", lambda: has_counted_beyond(last))
    finally:
        program.close()


@NEEDS_CURL
def test_the_commands_of_the_page(folder):
    blocks = BLOCK.findall(PAGE)
    assert {language for language, _ in blocks} == {"sh", "bash", "console", "python"}
    reader = Reader(folder)
    try:
        for language, block in blocks:
            reader.follow(language, block)
    finally:
        reader.close()
