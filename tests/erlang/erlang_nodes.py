"""Runs distributed Erlang nodes on loopback, without epmd."""

import re
import secrets
import subprocess

import cluster as clusters
import sandboxes

BUILD = clusters.BUILD.resolve() / "erlang"
LOW_CPU = "+S 1 +SDcpu 1 +SDio 1 +sbwt none +sbwtdcpu none +sbwtdio none"
DISTRIBUTION = ("-start_epmd false -epmd_module callsign_test_epmd "
                "-kernel inet_dist_use_interface {127,0,0,1}")


def environment(folder):
    """Makes `folder` a home directory with a random cookie, and without the user's settings."""
    cookie = folder / ".erlang.cookie"
    cookie.touch(mode=0o600)
    cookie.write_text(secrets.token_hex(16))
    own = {key: value for key, value in sandboxes.environment(folder).items()
           if not key.startswith(("ERL_", "GIT_", "MIX_", "REBAR_", "XDG_"))}
    return {**own, "HOME": str(folder), "LC_ALL": "C.UTF-8", "ERL_FLAGS": LOW_CPU,
            "ERL_CRASH_DUMP_SECONDS": "0"}


def readme_block(language, containing):
    readme = (clusters.TOP / "client/erlang/README.md").read_text()
    blocks = re.findall(rf"```{language}\n(.*?)```", readme, re.S)
    [block] = [block for block in blocks if containing in block]
    return block


class Node:
    """A context manager. The command must print "response: WORD..." for each line of its input,
    and exit at the end of its input."""

    def __init__(self, folder, command, env, cwd=None):
        self._locks = []
        self.name = f"n{clusters.free_port(self._locks)}@127.0.0.1"
        self.log_path = folder / f"{self.name}.log"
        self.command = command
        self.cwd = cwd or folder
        flags = f'{LOW_CPU} {DISTRIBUTION} -name {self.name} -pa "{BUILD}/test"'
        self.env = {**env, "ERL_FLAGS": flags}
        self.process = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, env=self.env, cwd=self.cwd, bufsize=0,
                                            stdin=subprocess.PIPE, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.communicate()

    def ask(self, line):
        """Returns the words of the response."""
        offset = self.log_path.stat().st_size
        self.process.stdin.write(f"{line}\n".encode())

        def response():
            assert self.process.poll() is None, f"{self.name} has exited"
            return re.search(rb"^response: (.*)\n", self.log_path.read_bytes()[offset:], re.M)

        found = clusters.eventually(f"{self.name} responds to {line}", response,
                                    clusters.LONG_WAIT_S)
        return found[1].decode().split()
