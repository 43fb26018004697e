"""A cluster of real replicas for tests, with faults on command. It runs `callsign sandbox`."""

import json
import os
import signal
import subprocess
from collections.abc import Sequence
from typing import Literal, Self

from ._blocking import Client
from ._client import AsyncClient
from ._settings import Settings

Replica = int | Literal["leader", "follower"]


class SandboxError(Exception):
    """The sandbox cannot start, or a fault cannot be applied."""


class Sandbox:
    """Starts replicas on loopback ports. They end with `close`, or with this process.

    The command is `program`, else $CALLSIGN_BIN, else `callsign` in PATH. `daemon` selects another
    `callsignd`. `secure` adds TLS and a token. Each fault has taken effect when its method returns.
    Replicas are numbered from 1, and the methods that take one return its number.
    """

    def __init__(
        self, replicas: int = 3, *, secure: bool = False, daemon_options: Sequence[str] = (),
        program: str | None = None, daemon: str | None = None,
    ) -> None:
        self._program = program or os.environ.get("CALLSIGN_BIN") or "callsign"
        self._pid = os.getpid()
        command = [self._program, "sandbox", "start", "--json", "--until-eof",
                   "--replicas", str(replicas)]
        if secure:
            command.append("--secure")
        if daemon:
            command += ["--daemon", daemon]
        if daemon_options:
            command += ["--", *daemon_options]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise SandboxError(f"install callsign, or set CALLSIGN_BIN: {error}") from error
        try:
            assert self._process.stdout is not None
            line = self._process.stdout.readline()
            if not line:
                raise SandboxError("the sandbox did not start; see its standard error")
            started = json.loads(line)
        except BaseException:
            self.close()
            raise
        self.dir: str = started["dir"]
        self.endpoints: list[str] = started["endpoints"]
        self.settings = Settings(
            endpoints=self.endpoints, ca=started["ca"], token_file=started["token_file"]
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the replicas and removes their data. Does nothing in a child process."""
        if os.getpid() == self._pid:
            with self._process:
                # Closing the pipe is not enough while a forked child has a copy of it.
                self._process.send_signal(signal.SIGTERM)

    @property
    def environ(self) -> dict[str, str]:
        """The variables that lead a program to this cluster. An empty one counts as unset."""
        return {
            "CALLSIGN_ENDPOINTS": ",".join(self.endpoints),
            "CALLSIGN_SANDBOX": self.dir,
            "CALLSIGN_CA": str(self.settings.ca or ""),
            "CALLSIGN_TOKEN_FILE": str(self.settings.token_file or ""),
            **dict.fromkeys(("CALLSIGN_PROFILE", "CALLSIGN_CERT", "CALLSIGN_KEY"), ""),
        }

    def client(self, *, env_id: int = 1, timeout: float = 5.0) -> Client:
        """Returns a new client of this cluster."""
        return Client(self.settings, env_id=env_id, timeout=timeout)

    def async_client(self, *, env_id: int = 1, timeout: float = 5.0) -> AsyncClient:
        """Returns a new client of this cluster for asyncio."""
        return AsyncClient(self.settings, env_id=env_id, timeout=timeout)

    def leader(self) -> int:
        """Returns the replica that leads. Its endpoint is `endpoints[leader - 1]`."""
        return int(self._run("leader"))

    def kill(self, replica: Replica) -> int:
        """Kills a replica."""
        return int(self._run("kill", replica))

    def pause(self, replica: Replica) -> int:
        """Suspends a replica. Its connections stay open."""
        return int(self._run("pause", replica))

    def resume(self, replica: Replica) -> int:
        """Continues a suspended replica."""
        return int(self._run("resume", replica))

    def restart(self, replica: Replica) -> int:
        """Starts a replica again, with its data."""
        return int(self._run("restart", replica))

    def wipe(self, replica: Replica) -> int:
        """Kills a replica, deletes its data, and starts it."""
        return int(self._run("wipe", replica))

    def isolate(self, replica: Replica) -> int:
        """Separates a replica from the others. Clients still reach it."""
        return int(self._run("isolate", replica))

    def cut(self, source: Replica, destination: Replica, *, one_way: bool = False) -> None:
        """Cuts the link between two replicas, or one direction of it."""
        self._run("cut", source, destination, *(["--one-way"] if one_way else []))

    def latency(self, replica: Replica, seconds: float) -> int:
        """Delays all links of a replica, also those to clients."""
        return int(self._run("latency", replica, round(seconds * 1000)))

    def lose_response(self, replica: Replica | None = None) -> None:
        """Lets the next write take effect, but closes its connection. Not with `secure`."""
        self._run("lose-response", *([] if replica is None else [replica]))

    def expire(self, node_id: int) -> None:
        """Drops the heartbeats of a node until its lease expires, which takes up to its ttl."""
        self._run("expire", node_id)

    def lose_quorum(self) -> None:
        """Cuts all links between replicas."""
        self._run("lose-quorum")

    def heal(self) -> None:
        """Undoes all faults, and waits until every replica is ready."""
        self._run("heal")

    def _run(self, *arguments: object) -> str:
        command = [self._program, "sandbox", *map(str, arguments), "--dir", self.dir]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode != 0:
            raise SandboxError(f"{arguments[0]}: {done.stderr.strip()}")
        return done.stdout
