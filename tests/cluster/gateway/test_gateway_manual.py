"""The `console` blocks of docs/consul.md and docs/consul/ print what the pages show.

Each page of docs/consul/ continues after the first steps in docs/consul.md.
"""

import pathlib
import re
import time

import pytest

import cluster as clusters
from helpers.monitoring import needs
from helpers.tutorial import BLOCK, COMMAND, Reader, Terminal

pytestmark = pytest.mark.manual

DOCS = clusters.TOP / "docs"
PAGES = [page for page in sorted(DOCS.glob("consul/*.md"))
         if "```console" in page.read_text(encoding="utf-8")]
JOB = re.compile(r"(.*) &(?: (\w+)=\$!)?")
ASSIGNMENT = re.compile(r"(\w+)=\$\((.*)\)")
# These results follow a check, a publication or another process, so they may need several reads.
DELAYED = re.compile(r"/readyz|/metrics|/health/|/catalog/|index=|callsign service list")
SESSION_ID = re.compile(r"[0-9a-f-]{36}")
SIZE_AND_REVISION = re.compile(r"^(\d+ +)\d+ +", re.M)


def comparable(output: str) -> str:
    """Removes session ids, revisions, and the last newline, which most responses lack."""
    output = SESSION_ID.sub("ID", output)
    return SIZE_AND_REVISION.sub(r"\1", output).rstrip("\n")


class GatewayReader(Reader):
    """Types the commands of pages, with free ports instead of theirs."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        (directory / "docs").mkdir(exist_ok=True)
        self.jobs: list[Terminal] = []
        self.ports = {str(8101 + i): self.http + i for i in range(3)}
        self.ports |= {port: clusters.free_port() for port in ("8081", "8500", "8501")}

    def read_page(self, page: pathlib.Path) -> None:
        text = page.read_text(encoding="utf-8").replace("\\\n", "")
        text = re.sub(r"\$ callsign gateway(?!.*--listen)", r"\g<0> --listen 127.0.0.1:8500", text)
        text = re.sub("|".join(self.ports), lambda port: str(self.ports[port[0]]), text)
        for language, block in BLOCK.findall(text):
            if language == "console":
                for line, shown in COMMAND.findall(block):
                    self.enter(line, shown)

    def enter(self, line: str, shown: str) -> None:
        if line.startswith("export "):
            self.type(line)
        elif job := JOB.fullmatch(line):
            self.start_job(job[1], job[2], shown)
        elif assignment := ASSIGNMENT.fullmatch(line):
            self.type(f"export {assignment[1]}={self.output_of(assignment[2])}")
        else:
            self.expect_output(line, shown)

    def start_job(self, line: str, variable: str | None, shown: str) -> None:
        if variable is not None:
            line = f"exec {line}"
        job = Terminal(self.exports + line, self.directory)
        self.jobs.append(job)
        if variable is not None:
            self.type(f"export {variable}={job.process.pid}")
        clusters.eventually(f"{line} prints {shown}", lambda: shown in job.text(),
                            clusters.LONG_WAIT_S)

    def output_of(self, line: str) -> str:
        status, printed = self.run(line)
        assert status == 0, f"{line}: {printed}"
        return printed

    def expect_output(self, line: str, shown: str) -> None:
        deadline = time.monotonic() + clusters.LONG_WAIT_S
        while True:
            status, printed = self.run(line)
            if status == 0 and comparable(printed) == comparable(shown):
                return
            may_retry = DELAYED.search(line) and time.monotonic() < deadline
            assert may_retry, f"{line} exits with {status}, and prints:\n{printed}"
            time.sleep(0.2)

    def close(self) -> None:
        for job in self.jobs:
            job.close()
        super().close()


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_first_steps_and_then_the_page(folder: pathlib.Path, page: pathlib.Path) -> None:
    for program in ("curl", "jq", "openssl"):
        needs(program)
    reader = GatewayReader(folder)
    try:
        reader.type("./quickstart")
        reader.read_page(DOCS / "consul.md")
        reader.read_page(page)
    finally:
        reader.close()
