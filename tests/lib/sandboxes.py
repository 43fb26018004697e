"""Runs `callsign sandbox` for a test."""

import json
import os
import pathlib
import subprocess

import api
import cluster as clusters

DRILL_S = 600


def environment(folder):
    """With the built command on PATH, and temporary data in `folder`."""
    own = {key: value for key, value in os.environ.items() if not key.startswith("CALLSIGN_")}
    return {**own, "PATH": f"{clusters.BUILD}:{own['PATH']}", "TMPDIR": str(folder), "LC_ALL": "C",
            "XDG_CONFIG_HOME": str(folder)}


def processes_in(folder):
    """Those that were started with the environment for this directory."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/environ"):
        try:
            if f"TMPDIR={folder}".encode() in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
        except OSError:
            continue
    return found


def start_drill(folder, *words, **variables):
    return subprocess.Popen([clusters.COMMAND, "sandbox", "drill", *map(str, words)], cwd=folder,
                            env=environment(folder) | variables, text=True, start_new_session=True,
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE)


def finish_drill(process):
    """Returns the report of a drill with --json."""
    try:
        out, errors = process.communicate(timeout=DRILL_S)
    finally:
        process.kill()
    assert out, errors
    print(out)
    report = json.loads(out)
    assert process.returncode == {"passed": 0, "failed": 1, "none": 125}[report["verdict"]]
    return report


def drill(folder, *words, **variables):
    return finish_drill(start_drill(folder, "--json", *words, **variables))


class Sandbox:
    """A context manager. Calling it runs a command of the sandbox, and returns the output."""

    def __init__(self, folder, *options):
        self.env = environment(folder)
        command = [clusters.COMMAND, "sandbox", "start", "--json", "--until-eof", *options]
        self.process = subprocess.Popen(command, env=self.env, stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE)
        found = json.loads(self.process.stdout.readline())
        self.dir, self.endpoints = pathlib.Path(found["dir"]), found["endpoints"]
        self.env.update(CALLSIGN_SANDBOX=found["dir"], CALLSIGN_ENDPOINTS=",".join(self.endpoints))
        if found["ca"]:
            self.env.update(CALLSIGN_CA=found["ca"], CALLSIGN_TOKEN_FILE=found["token_file"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=clusters.WAIT_S)
        assert self.process.returncode == 0

    def __call__(self, *words):
        done = self.callsign("sandbox", *words)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def callsign(self, *words, **options):
        has_limit = words[0] == "sandbox" or "--timeout" in words
        waits = [] if has_limit else ["--timeout", clusters.WAIT_S]
        return subprocess.run([clusters.COMMAND, *map(str, [*words, *waits])], env=self.env,
                              text=True, capture_output=True, check=False,
                              timeout=2 * clusters.LONG_WAIT_S, **options)

    def ask(self, replica, method, target, body=None, timeout=clusters.WAIT_S):
        """One request without TLS."""
        with api.Api(int(self.endpoints[replica - 1].rpartition(":")[2]), timeout=timeout) as one:
            return one.request(method, target, body)
