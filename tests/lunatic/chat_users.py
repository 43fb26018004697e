"""Users of the chat."""

import contextlib
import re
import socket

import api
import cluster as clusters

LEASE_S = 4
SETTINGS = {"CALLSIGN_LEASE_MS": str(LEASE_S * 1000), "CALLSIGN_STANDBY": "coordinator",
            "CALLSIGN_ON_MAIN_FAILURE": "exit"}


class User:
    def __init__(self, node):
        self.node = node
        self.socket = socket.create_connection((api.HOST, node.port), clusters.WAIT_S)
        self.lines = self.socket.makefile()
        self.nick = self.coordinator = None

    def say(self, line):
        self.socket.sendall(f"{line}\n".encode())

    def expect(self, pattern):
        """Skips other notices, but no line of a user."""
        for line in self.lines:
            if found := re.fullmatch(pattern, line.rstrip()):
                return found
            assert line.startswith("* "), f"instead of {pattern!r}"
        raise AssertionError(f"disconnected before {pattern!r}: {self.node.log[-2000:]}")

    def enter(self):
        welcome = self.expect(r"\* you are (\w+), and the coordinator is on node (\d+)")
        self.nick, self.coordinator = welcome[1], int(welcome[2])
        self.expect(r"\* a user has joined: \d+ in lobby")
        return self

    def wait_for_disconnect(self):
        with contextlib.suppress(ConnectionResetError):
            self.lines.read()

    def close(self):
        self.lines.close()
        self.socket.close()
