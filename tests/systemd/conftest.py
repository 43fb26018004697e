"""One virtual machine for all tests. Its console and its journal stay in build/systemd."""

import os
import pathlib
import platform
import subprocess
import sys
from collections.abc import Iterator

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import guest as guests  # noqa: E402
import packages  # noqa: E402
import roots  # noqa: E402

TOP = pathlib.Path(__file__).resolve().parents[2]
WORK = TOP / "build/systemd"


def built_by(*command: str) -> pathlib.Path:
    return pathlib.Path(subprocess.check_output(command, cwd=TOP, text=True).strip())


def operator_files() -> dict[str, pathlib.Path]:
    """What the manual expects in the operator's directory."""
    files = {"lunatic": built_by("tools/get-lunatic"),
             "app.wasm": built_by("tools/build-guests", "lunatic/examples") / "scheduler.wasm",
             "mailer": TOP / "tests/systemd/mailer"}
    for path in "deploy/haproxy/node.cfg", "deploy/systemd/lunatic-node.service":
        files[path] = TOP / path
    for package in packages.of_release():
        files[f"released/{package.name}"] = package
    new = packages.of_tree()
    for package in new["callsign"], new["callsignd"]:
        files[f"build/deb/{package.name}"] = package
    return {f"home/operator/{path}": source for path, source in files.items()}


@pytest.fixture(scope="session")
def guest() -> Iterator[guests.Guest]:
    if os.geteuid() != 0:
        pytest.skip("only root can make the guest's disk")
    if (roots.this_suite(), platform.machine()) != ("bookworm", "x86_64"):
        pytest.skip("the guest needs programs that were built on Debian 12 for amd64")
    guests.make_disk(WORK, operator_files())
    machine = guests.Guest(WORK)
    try:
        machine.wait_for_boot()
        yield machine
        (WORK / "journal.log").write_text(machine.run("journalctl --output=short-precise"))
    finally:
        machine.end()
        (WORK / "disk").unlink()
