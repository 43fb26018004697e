"""Backups over a slow link: they show progress, and time out only when they stall."""

import contextlib
import json
import time
import types

import pytest

import api
import links
from command import DONE, UNAVAILABLE, callsign, on_terminal

BACKUP_BYTES = 7_400_000


class NarrowLink(links.Link):
    """Needs `seconds` for a backup. Is cut after `limit` bytes in one direction."""

    def __init__(self, replica, seconds, limit=2 * BACKUP_BYTES):
        self.narrow_rate = BACKUP_BYTES / seconds
        self.limit = limit
        super().__init__((api.HOST, 0), (api.HOST, replica.http_port))
        self.replica = types.SimpleNamespace(http_port=self.port, access=replica.access)

    def _pass(self, source, target, is_inbound=False):
        passed = 0

        def receive(size):
            nonlocal passed
            data = source.recv(size)
            time.sleep(len(data) / self.narrow_rate)
            if passed <= self.limit < passed + len(data):
                self.cut()
            passed += len(data)
            return data

        super()._pass(types.SimpleNamespace(recv=receive, shutdown=source.shutdown), target)


@pytest.fixture
def replica(new_cluster):
    filled = new_cluster(1).start().wait_ready()[1]
    for i in range(64):
        names = [f"{i}-{k}-" + "x" * 900 for k in range(128)]
        ops = [{"op": "put", "name": name, "node_id": 1, "process_id": 1} for name in names]
        assert filled.ask("POST", "/api/batch", json.dumps({"ops": ops})).status == 200
    return filled


def test_a_save_outlasts_its_timeout(replica, tmp_path):
    with contextlib.closing(NarrowLink(replica, 7)) as link:
        shown = on_terminal(link.replica, "snapshot", "save", tmp_path / "b", "--timeout=5")
    assert any(line.endswith(" bytes ") for line in shown)


def test_a_restore_outlasts_its_timeout(replica, tmp_path):
    """A restore also has 10 s to find a replica."""
    path = tmp_path / "b"
    path.write_bytes(replica.ask("GET", "/api/snapshot").body)
    words = ["snapshot", "restore", path, "--replace"]
    with contextlib.closing(NarrowLink(replica, 16)) as link:
        shown = on_terminal(link.replica, *words, "--timeout=3")
    assert any("the cluster is restoring" in line for line in shown)
    piped = callsign(*words, endpoints=[replica])
    assert (piped.returncode, piped.stderr) == (DONE, "")


def test_a_stalled_save_ends(replica, tmp_path):
    words = ["snapshot", "save", tmp_path / "b", "--timeout=2"]
    with contextlib.closing(NarrowLink(replica, 1, limit=100_000)) as link:
        assert callsign(*words, endpoints=[link.replica]).returncode == UNAVAILABLE


def test_a_stalled_restore_ends(replica, tmp_path):
    path = tmp_path / "b"
    path.write_bytes(replica.ask("GET", "/api/snapshot").body)
    with contextlib.closing(NarrowLink(replica, 1, limit=100_000)) as link:
        stalled = callsign("snapshot", "restore", path, "--timeout=1", endpoints=[link.replica])
    assert "in time" in stalled.stderr
