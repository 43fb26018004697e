"""The responses in docs/api-examples.md are those of a real replica.

CALLSIGN_WRITE_EXAMPLES=1 writes the responses into the page instead of comparing them.
"""

import os
import re
import shutil
import signal
import subprocess

import pytest

import api
import cluster as clusters

PAGE = clusters.TOP / "docs/api-examples.md"
BLOCK = re.compile(r"(?<=^```console\n).*?(?=^```$)", re.M | re.S)
# A command, which may continue after a backslash or inside quotes, and its output.
COMMAND = re.compile(r"^\$ ((?:'[^']*'|\\\n|[^'\n])*)\n(.*?)(?=^\$ |\Z)", re.M | re.S)
RANDOM = re.compile(r"\b[0-9a-f]{16,32}\b")
# Values that differ from run to run, and that no other command uses. A claim has less time left
# after a slow answer, which is then shorter.
CHANGING = re.compile(r"(?<=^Date: ).*|(?<=_index\":)\d+|(?<=\"term\":)\d+|(?<=contact_ms\":)\d+"
                      r"|(?<=\"lag\":)\w+|(?<=expires_in_ms\":)\d+|(?<=^Content-Length: )\d+"
                      r"|(?<=\"time\":\")[^\"]+", re.M)


class Examples:
    """Runs the commands of the page on one replica, in their order."""

    def __init__(self, replica):
        self.ports = {f"{api.HOST}:8101": f"{api.HOST}:{replica.http_port}",
                      f"{api.HOST}:7101": replica.peer_address}
        self.replica = replica
        self.random = {}  # random value on the page -> value in this run

    def run(self, command):
        for old, new in {**self.ports, **self.random}.items():
            command = command.replace(old, new)
        stream = " -N " in command
        revision = self.replica.state()["revision"]
        lines = []
        with subprocess.Popen(command.replace("curl ", "curl -sS ", 1), shell=True, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              start_new_session=True) as process:
            for line in process.stdout:
                lines.append(line.rstrip("\r\n"))
                if stream and line == f"id: {revision}\n":
                    os.killpg(process.pid, signal.SIGTERM)
                    break
        text = "\n".join(lines).rstrip("\n")
        for old, new in self.ports.items():
            text = text.replace(new, old)
        return text

    def compare(self, match):
        command, expected = match[1], match[2].rstrip("\n")
        printed = self.run(command)
        self.random.update(zip(RANDOM.findall(expected), RANDOM.findall(printed)))
        assert (CHANGING.sub("", RANDOM.sub("", printed))
                == CHANGING.sub("", RANDOM.sub("", expected))), command

    def write(self, match):
        printed = self.run(match[1])
        self.random.update(zip(RANDOM.findall(match[2]), RANDOM.findall(printed)))
        command = match[1]
        for old, new in self.random.items():
            command = command.replace(old, new)
        return f"$ {command}\n{printed}\n\n"

    def write_block(self, block):
        return COMMAND.sub(self.write, block[0]).rstrip("\n") + "\n"


def test_the_examples_of_the_page(folder):
    if shutil.which("curl") is None:
        pytest.skip("curl is not installed")
    replica = clusters.Replica(folder, 1)
    replica.start()
    try:
        replica.wait_ready()
        clusters.eventually("it has all features",
                            lambda: (s := replica.state())["level"] == s["members"][0]["level"])
        examples = Examples(replica)
        page = PAGE.read_text(encoding="utf-8")
        if os.environ.get("CALLSIGN_WRITE_EXAMPLES"):
            PAGE.write_text(BLOCK.sub(examples.write_block, page), encoding="utf-8")
            return
        commands = [c for block in BLOCK.findall(page) for c in COMMAND.finditer(block)]
        assert len(commands) > 20
        for command in commands:
            examples.compare(command)
    finally:
        replica.kill()
