"""The blocking client works under each usual way of monkey-patching."""

import subprocess
import sys
from pathlib import Path

import pytest
from support import LIMIT, by_name

from callsign.testing import Sandbox

PROGRAM = Path(__file__).with_name("patched.py")


@pytest.fixture(scope="module")
def secure():
    with Sandbox(1, secure=True) as sandbox:
        yield sandbox


@pytest.mark.parametrize("library", ["gevent", "eventlet"])
@pytest.mark.parametrize("way", ["first", "after_import", "running", "real_threads", "worker"])
def test_patched_program(secure, env_id, monkeypatch, library, way):
    for name, value in secure.environ.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", ",".join(by_name(secure).endpoints))
    done = subprocess.run([sys.executable, "-W", "ignore", PROGRAM, library, way, str(env_id)],
                          capture_output=True, text=True, timeout=2 * LIMIT)
    assert (done.returncode, done.stdout, done.stderr) == (0, "ok\n", ""), done.stderr
