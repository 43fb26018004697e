"""Fixtures for tests with a real Docker Engine. All tests share one engine, in build/docker, so
they run one at a time. This needs root."""

import os
import pathlib
import sys
from collections.abc import Iterator

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import cluster as clusters
import engine as engines
import operations


@pytest.fixture(scope="session")
def shared_engine() -> Iterator[engines.Engine]:
    """An engine that has built the image `callsign` with the manual's command."""
    if os.geteuid() != 0:
        pytest.skip("namespaces are made by root only")
    command = operations.commands(operations.PAGES)[operations.DOCKER_RUN].splitlines()[0]
    with engines.running(clusters.TOP / "build/docker") as started:
        started.build(command)
        yield started


@pytest.fixture
def engine(shared_engine: engines.Engine) -> Iterator[engines.Engine]:
    """Pytest shows the logs of the containers if the test has failed."""
    yield shared_engine
    for name in shared_engine.run("docker", "ps", "--all", "--format={{.Names}}").split():
        print(f"==> {name}\n{shared_engine.read_log(name)[-3000:]}")
    shared_engine.clear()
