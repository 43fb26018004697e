"""Follows a page of the manual in a terminal."""

import os
import pty
import re
import shlex
import subprocess

import cluster as clusters

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)
COMMAND = re.compile(r"^\$ ([^\n]*)\n(.*?)(?=^\$ |\Z)", re.M | re.S)
CONTROL = re.compile(r"\x1b\[[0-9;]*m|\r")
CANDIDATE = re.compile(r"CALLSIGN_HOLDER_HOST=(\S+) (.*) & (\w)=\$!")
ANNOUNCEMENT = re.compile(r"^\S+ works: .*\n", re.M)
# The pages leave these lines out. They have durations, and a killed candidate may not print them.
RUN_LOG = re.compile(r"callsign: (got the lock|the command (succeeded|stopped) after"
                     r"|the name was (moved|paused|lost:)).*\n")
TIME = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|\b\d+(\.\d)?s\b")
HOLDER_PID = re.compile(r"(?<=host-\w) +\d+ ")
# The real ./quickstart compiles, and uses fixed ports. This one leaves the same revision.
QUICKSTART = """#!/bin/sh -e
[ "$1" != stop ] || exec deploy/local-cluster stop
deploy/local-cluster start --bin build/quickstart/callsignd --base-http {http} --base-peer {peer}
deploy/local-cluster wait
build/quickstart/callsign put first 3 42 --endpoint 127.0.0.1:{http}
build/quickstart/callsign put second 2 7 --endpoint 127.0.0.1:{http}
"""


def three_free_ports():
    """Returns the first of three consecutive ports."""
    while True:
        first = clusters.free_port()
        if all(clusters.take_port(first + i) for i in (1, 2)):
            return first


class Terminal:
    """Runs one command line on a pseudo-terminal."""

    def __init__(self, line, directory):
        self.master, slave = pty.openpty()
        os.set_blocking(self.master, False)
        self.received = b""
        self.process = subprocess.Popen(
            ["bash", "-ec", line], cwd=directory, stdin=subprocess.DEVNULL, stdout=slave,
            stderr=slave, env={"HOME": str(directory), "PATH": os.environ["PATH"], "TERM": "xterm"})
        os.close(slave)

    def text(self):
        """Returns everything that was printed so far, without colours."""
        try:
            while chunk := os.read(self.master, 4096):
                self.received += chunk
        except OSError:  # nothing more for now, or the command has exited
            pass
        text = CONTROL.sub("", self.received.decode())
        return RUN_LOG.sub("", text)

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.master)


class Reader:
    """Follows the page in a directory that looks like a clone with a finished build."""

    def __init__(self, directory):
        self.directory = directory
        self.http = three_free_ports()
        self.exports = ""
        self.candidates = []
        self.announced = ""  # what the page has shown of the candidates' output
        (directory / "build").mkdir()
        (directory / "build/quickstart").symlink_to(clusters.BUILD.resolve())
        for name in ("client", "deploy"):
            (directory / name).symlink_to(clusters.TOP / name)
        script = directory / "quickstart"
        script.write_text(QUICKSTART.format(http=self.http, peer=three_free_ports()))
        script.chmod(0o755)

    def with_own_ports(self, block):
        return re.sub(r":810([123])\b", lambda m: f":{self.http + int(m[1]) - 1}", block)

    def follow(self, language, block):
        block = self.with_own_ports(block)
        if language == "bash":
            (self.directory / "billing.sh").write_text(block)
        elif language == "python":
            (self.directory / "candidate.py").write_text(block)
        elif language == "sh":
            for line in block.splitlines():
                self.type(line)
        else:
            for line, shown in COMMAND.findall(block):
                self.compare(line, shown)

    def run(self, line):
        """Returns the exit status and the output."""
        terminal = Terminal(self.exports + line, self.directory)
        try:
            return terminal.process.wait(clusters.LONG_WAIT_S), terminal.text()
        finally:
            terminal.close()

    def type(self, line):
        if line.startswith("export "):
            self.exports += line + "\n"
        elif line.startswith("python3 -m venv "):
            self.link_python_environment(line.split()[3])
        elif line == "wait":
            for candidate in self.candidates:
                candidate.process.wait(clusters.LONG_WAIT_S)
        else:
            status, printed = self.run(line)
            assert status == 0, f"{line}: {printed}"

    def link_python_environment(self, path):
        """Uses the cached installation of the client, so that not every run needs PyPI."""
        python = subprocess.check_output([clusters.TOP / "client/python/check", "--python"],
                                         text=True)
        (self.directory / path).symlink_to(python.strip().removesuffix("/bin/python"))

    def compare(self, line, shown):
        candidate = CANDIDATE.fullmatch(line)
        own_output = without_times(ANNOUNCEMENT.sub("", shown))
        if candidate:
            self.start_candidate(*candidate.groups())
        elif line.startswith("kill "):
            self.type(line)
        elif line == "callsign ps":  # a former holder needs a moment to wait again
            clusters.eventually(f"ps prints {shown}",
                                lambda: without_times(self.run(line)[1]) == own_output)
        else:
            assert without_times(self.run(line)[1]) == own_output, line
        self.expect_announcements("".join(ANNOUNCEMENT.findall(shown)))

    def start_candidate(self, host, line, variable):
        """Returns when the candidate holds the name or waits for it."""
        line = f"{self.exports}CALLSIGN_HOLDER_HOST={host} exec {line}"
        self.candidates.append(Terminal(line, self.directory))
        self.exports += f"{variable}={self.candidates[-1].process.pid}\n"
        clusters.eventually(f"{host} holds or waits", lambda: host in self.present_hosts(),
                            clusters.LONG_WAIT_S)

    def present_hosts(self):
        """Returns the columns of the holder and of the standbys."""
        _, columns = self.run("callsign ps | cut -f 4,6")
        return columns

    def announcements(self):
        """Returns the lines of all candidates, in the order of their runs."""
        lines = "".join(candidate.text() for candidate in self.candidates).splitlines(keepends=True)
        return "".join(sorted(lines, key=lambda line: line.partition(" works: ")[2]))

    def expect_announcements(self, shown):
        self.announced += shown
        clusters.eventually(f"a candidate prints {shown}",
                            lambda: self.announcements().count("\n") >= self.announced.count("\n"),
                            clusters.LONG_WAIT_S)
        assert self.announcements() == self.announced

    def close(self):
        for candidate in self.candidates:
            candidate.close()
        self.run("./quickstart stop")


def without_times(output):
    """Returns the words of each line, because the width of a column depends on its times."""
    output = HOLDER_PID.sub(" PID ", TIME.sub("TIME", output))
    return [line.split() for line in output.splitlines()]


def manual_line(program):
    """Returns the options and the command of the manual's line that starts this program."""
    page = "".join((clusters.TOP / "docs" / name).read_text() for name in ("run.md", "jobs.md"))
    line = re.search(rf"callsign run \w+ (.*) -- ({program}.*)", page)
    return shlex.split(line[1]), shlex.split(line[2])
