"""Real lunatic nodes on loopback, with the guests of tests/lunatic."""

import functools
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile

import api
import cluster as clusters

GUEST = clusters.TOP / "tests" / "lunatic" / "guest.c"
ROLES = ("visit", "hold", "seek", "single", "measure", "time", "renew", "lead", "meet", "crew",
         "retire", "probe")


class Missing(Exception):
    """Real nodes cannot run on this machine; the text says why."""


@functools.cache
def built(tool, *arguments):
    """The path that a tool in tools/ prints after it has built something."""
    done = subprocess.run([clusters.TOP / "tools" / tool, *arguments], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, check=False)
    if done.returncode == 77:
        raise Missing(done.stderr.strip())
    assert done.returncode == 0, done.stderr[-2000:]
    return pathlib.Path(done.stdout.strip())


def program():
    """The path of lunatic with callsign's crate. The first call on a machine builds it, which takes
    ten minutes or more."""
    return built("get-lunatic")


@functools.cache
def _compiled_guest():
    with tempfile.TemporaryDirectory() as folder:
        wasm = pathlib.Path(folder, "guest.wasm")
        done = clusters.run("clang", "--target=wasm32", "-O2", "-ffreestanding", "-nostdlib",
                            "-Wl,--no-entry", "-Wall", "-Wextra", "-Werror", GUEST, "-o", wasm)
        assert done.returncode == 0, done.stderr
        return wasm.read_bytes()


def build_guest(folder):
    """Compiles the guest to FOLDER/ROLE.wasm for each role. The guest reads its role from the name
    of its file."""
    for role in ROLES:
        (folder / f"{role}.wasm").write_bytes(_compiled_guest())


def pad(wasm, size):
    """Adds a section that engines ignore, so that the module has about `size` bytes."""
    body = b"\x03pad" + os.urandom(size - wasm.stat().st_size)
    length, rest = b"", len(body)
    while rest > 0x7f:
        length += bytes([rest & 0x7f | 0x80])
        rest >>= 7
    with open(wasm, "ab") as f:
        f.write(b"\0" + length + bytes([rest]) + body)


class Node:
    """A node that runs a guest. Tests wait for lines that the guest prints to FOLDER/NAME.log."""

    def __init__(self, folder, name, control_url, wasm, env=(), port=None, flags=()):
        self.log_path = folder / f"{name}.log"
        self.port = port or clusters.free_port()
        address = f"{api.HOST}:{self.port}"  # UDP for the node, and TCP for a guest that listens
        command = [program(), "node", control_url, "--bind-socket", address, "--wasm", wasm, *flags]
        # Without the CAs of the system: OpenSSL 3.0 needs most of a node's CPU time to parse them.
        env = {**os.environ, "ADDRESS": address, "SSL_CERT_FILE": os.devnull, **dict(env)}
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=env, cwd=folder, start_new_session=True)

    @property
    def log(self):
        return self.log_path.read_text(errors="replace")

    @property
    def running(self):
        return self.process.poll() is None

    def printed(self, pattern):
        """For each line that matches the pattern: the text of its group."""
        return re.findall(f"^{pattern}$", self.log, re.M)

    def wait_for(self, pattern, count=1, timeout=clusters.WAIT_S):
        """Waits until `count` lines match, and returns the group of the last one."""
        def look():
            ended = not self.running  # checked first: if it is true, the log is complete
            found = self.printed(pattern)
            assert len(found) >= count or not ended, f"the node ended: {self.log[-1000:]}"
            return len(found) >= count and found[-1:]
        return clusters.eventually(f"{pattern!r} in {self.log_path}", look, timeout)[0]

    def wait_for_state(self, line, timeout=clusters.WAIT_S):
        """For guests that print each change of a state: waits until the last such line is `line`.
        It may have been printed before the call."""
        def look():
            assert self.running, f"the node ended: {self.log[-1000:]}"
            states = self.printed(r"((?:found|absent|crew) .+)")
            return states and states[-1] == line
        clusters.eventually(f"{line!r} at the end of {self.log_path}", look, timeout)

    def wait_for_next(self, pattern, timeout=clusters.WAIT_S):
        """For guests that print a line repeatedly: waits until one more line matches."""
        return self.wait_for(pattern, len(self.printed(pattern)) + 1, timeout)

    @functools.cached_property
    def id(self):
        """The id of the node. Waits until the guest has printed it."""
        return int(self.wait_for(r"node (\d+)", timeout=clusters.LONG_WAIT_S))

    def interrupt(self):
        """Ends the node as Ctrl-C does: it sends /stopped to its control server. Returns the exit
        status."""
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(clusters.WAIT_S)

    def terminate(self):
        self.process.terminate()
        return self.process.wait(clusters.WAIT_S)

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def __call__(self, command):
        """For the guest in tests/lunatic/puppet: its answer, or "died"."""
        with socket.create_connection((api.HOST, self.port), clusters.LONG_WAIT_S) as connection:
            connection.sendall(f"{command}\n".encode())
            with connection.makefile() as lines:
                return lines.readline().strip() or "died"

    def kill(self):
        if self.running:
            self.process.kill()
            self.process.wait()
