"""Tests without faults share a cluster, each in its own environment."""

import itertools
import os
import threading

import pytest
from support import LIMIT, by_name, until

from callsign import Client, _threads
from callsign.testing import Sandbox

ENV_IDS = itertools.count(2)


@pytest.fixture(autouse=True)
def isolation(monkeypatch, tmp_path):
    """Hides the settings of the user, and fails a test that leaves a thread of a client."""
    for name in list(os.environ):
        if name.startswith("CALLSIGN_") and name != "CALLSIGN_BIN":
            monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("callsign._resolver._hosts", {})
    yield
    until(lambda: not _threads._own)
    until(lambda: all(thread.name != "callsign" for thread in threading.enumerate()))


@pytest.fixture(scope="session")
def shared():
    with Sandbox(1) as sandbox:
        yield sandbox


@pytest.fixture
def env_id():
    return next(ENV_IDS)


@pytest.fixture
def client(shared, env_id):
    with Client(by_name(shared), env_id=env_id, timeout=LIMIT) as client:
        yield client


@pytest.fixture
def sandbox(isolation, callsign_sandbox):
    return callsign_sandbox


@pytest.fixture
def own_client(sandbox):
    """A client of the cluster that belongs to this test."""
    with Client(by_name(sandbox), timeout=LIMIT) as client:
        yield client
