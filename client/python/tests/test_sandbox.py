"""The methods of the sandbox that the other tests do not use."""

import os

import pytest

from callsign.testing import Sandbox, SandboxError


def test_entry_survives_each_fault(sandbox, own_client):
    entry = own_client.put("a", 1, 1)
    assert sandbox.resume(sandbox.pause(2)) == 2
    assert sandbox.restart(sandbox.kill(3)) == 3
    sandbox.cut(1, 2, one_way=True)
    assert sandbox.latency(1, 0.01) == 1
    sandbox.heal()
    assert sandbox.wipe("follower") in (1, 2, 3)
    assert own_client.get("a") == entry
    with pytest.raises(SandboxError):
        sandbox.kill(9)
    sandbox.close()
    assert not os.path.exists(sandbox.dir)


def test_missing_command(tmp_path):
    with pytest.raises(SandboxError, match="CALLSIGN_BIN"):
        Sandbox(program=str(tmp_path / "missing"))
