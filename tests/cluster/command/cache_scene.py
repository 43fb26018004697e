"""The command's endpoint is down, and may lead elsewhere now: cache_scene.py HOME CASE

test_command_learning.py runs this in namespaces that have only the addresses and the host names
which this program gives them.
"""

import json
import os
import pathlib
import subprocess
import sys

import api
import cluster as clusters
from command import NOT_FOUND, UNAVAILABLE, callsign

FIRST, UNUSED = "10.77.0.1", "10.77.0.2"


def run_ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


def look_up() -> int:
    return callsign("get", "absent").returncode


def lose_endpoint(home: pathlib.Path, first: clusters.Replica, host: str) -> pathlib.Path:
    """Fills the cache through that host, kills its replica, and returns the file."""
    (home / ".config/callsign").mkdir(parents=True)
    (home / ".config/callsign/config").write_text(f"endpoint = {host}:{first.http_port}\n")

    def find_complete() -> list[pathlib.Path]:
        assert look_up() == NOT_FOUND
        files = home.glob(".cache/callsign/members/*")
        return [file for file in files if len(json.loads(file.read_text())["addresses"]) == 3]

    file, = clusters.eventually("all members are cached", find_complete)
    first.kill()
    assert look_up() == NOT_FOUND
    return file


def check_forwarded_port(home: pathlib.Path, first: clusters.Replica) -> None:
    """As after `ssh -L`: the port was on loopback, but the replica's address is not here."""
    lose_endpoint(home, first, api.HOST)
    run_ip(f"address delete {FIRST}/32 dev lo")
    assert look_up() == UNAVAILABLE


def check_moved_name(home: pathlib.Path, first: clusters.Replica) -> None:
    hosts = home / "hosts"
    hosts.write_text(f"{FIRST} registry.test\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    file = lose_endpoint(home, first, "registry.test")
    hosts.write_text(f"{UNUSED} registry.test\n")
    assert look_up() == UNAVAILABLE
    hosts.write_text(f"{FIRST} registry.test\n")
    assert look_up() == NOT_FOUND

    saved = json.loads(file.read_text())
    del saved["given"][0]["familiar"]  # as release 0.7.0 wrote it
    file.write_text(json.dumps(saved))
    assert look_up() == UNAVAILABLE


CASES = {"forwarded-port": check_forwarded_port, "moved-name": check_moved_name}


def main(home: pathlib.Path, case: str) -> None:
    assert os.getpid() == 1, "this process must have namespaces of its own"
    run_ip("link set lo up")
    for address in FIRST, UNUSED:
        run_ip(f"address add {address}/32 dev lo")
    with clusters.Cluster(home, 3) as cluster:
        first = cluster[1]
        first.http_host = "0.0.0.0"
        first.flags += ["--insecure", "--advertise-http", f"{FIRST}:{first.http_port}"]
        cluster.start().wait_healthy().lead(cluster[2])
        CASES[case](home, first)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]), sys.argv[2])
