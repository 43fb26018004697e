"""Fixtures for tests with Consul's programs. They need root, and micromamba for tools/get-consul.

Each test has a network namespace with only loopback. So the programs reach nothing else, and
the tests can use the same ports at the same time.
"""

import ctypes
import os
import subprocess
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "lib"))

from cluster import CALM  # noqa: E402
from consul_host import Gateway, Host, RealConsul  # noqa: E402
from sandboxes import Sandbox  # noqa: E402

CLONE_NEWNET = 0x40000000


def pytest_configure(config):
    if os.geteuid() != 0:
        pytest.exit("tests/consul creates namespaces, and must run as root", 5)
    config.addinivalue_line("markers", "alone: has time limits that a busy machine exceeds")
    config.addinivalue_line("markers", "calm: its replicas have long election timeouts")
    config.addinivalue_line("markers", "slow: takes more than a minute, so it starts first")


def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.get_closest_marker("slow") is None)


def call_libc(name, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


@pytest.fixture
def network():
    """Moves this thread, and the threads and processes that it starts, to a new namespace."""
    with open("/proc/thread-self/ns/net") as original:
        call_libc("unshare", CLONE_NEWNET)
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            call_libc("setns", original.fileno(), CLONE_NEWNET)


@pytest.fixture
def sandbox(network, tmp_path, request):
    options = ["--", *CALM] if request.node.get_closest_marker("calm") else []
    with Sandbox(tmp_path, *options) as started:
        yield started


@pytest.fixture
def host(sandbox, tmp_path):
    created = Host(tmp_path, sandbox.endpoints)
    yield created
    created.close()


@pytest.fixture
def local(host):
    """A gateway on Consul's port, where programs with default settings look for it."""
    return Gateway(host, 8500)


@pytest.fixture
def first(host):
    return Gateway(host, 8501)


@pytest.fixture
def second(host):
    return Gateway(host, 8502)


@pytest.fixture
def real_consul(host):
    return RealConsul(host)
