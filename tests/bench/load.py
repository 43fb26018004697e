"""Runs a load generator once, and measures what the members used for it."""

import collections
import json
import os
import subprocess

import systems

# A run: requests a second, milliseconds, CPU of all members in microseconds per
# request, and the answers that were errors.
Run = collections.namedtuple("Run", "rate p50 p99 cpu_us errors")

WRK_KINDS = {"wrk": "callsign", "wrk-v3": "etcd-v3"}


def command(how, member, work, connections, keys, seconds):
    """The command line that drives `member`."""
    # wrk takes whole seconds only.
    return ["wrk", "--threads", 1, "--connections", connections, "--duration", f"{seconds}s",
            "--timeout", "10s", "--script", systems.BENCH / "wrk" / "load.lua",
            *(["--header", f"Authorization: Bearer {member.token}"] if member.token else []),
            member.url, "--", WRK_KINDS[how], work, keys]


def run(system, how, member, work, connections, keys, seconds):
    """Drives the member and measures all of them."""
    line = [str(part) for part in command(how, member, work, connections, keys, seconds)]
    before = system.cpu_s()
    # A system's configuration of OpenSSL may make wrk choose a slow key exchange.
    done = subprocess.run(line, check=True, capture_output=True, text=True,
                          env={**os.environ, "OPENSSL_CONF": os.devnull})
    spent_s = system.cpu_s() - before
    result = json.loads(done.stdout.splitlines()[-1])
    requests = max(1, result["requests"])
    return Run(result["requests"] / result["seconds"], result["p50_ms"], result["p99_ms"],
               spent_s / requests * 1e6, result["errors"])
