"""The loop in docs/operations/maintenance.md reboots three hosts, with services and cron jobs.

A host is a replica, and the processes of `callsign run` that report its name. The checks read what
the services and jobs have logged themselves.
"""

import concurrent.futures
import contextlib
import json
import os
import re
import signal
import subprocess
import threading
import uuid

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, callsign, url
from helpers.upgrades import wait_switched

pytestmark = pytest.mark.manual

PAGE = (clusters.TOP / "docs/operations/maintenance.md").read_text(encoding="utf-8")
SERVICES = ["mailer", "indexer", "billing", "search", "scheduler", "importer"]
JOBS = ["report", "backup"]
LOOP_S = 5 * clusters.LONG_WAIT_S

SERVICE = """trap 'echo stop $CALLSIGN_HOLDER_HOST >>$0.log; exit' TERM
echo start $CALLSIGN_HOLDER_HOST >>$0.log
while :; do sleep 600 & wait; done"""
# It works until all hosts have had their try, and for another second.
JOB = """echo begin $1 $CALLSIGN_HOLDER_HOST >>$0.log
echo begun
cat
sleep 1 && echo end $1 $CALLSIGN_HOLDER_HOST >>$0.log"""
# The hosts are not machines, so files carry the two commands.
SSH = """#!/bin/sh
host=${1#root@}
shift
case "$*" in
"cat /proc/sys/kernel/random/boot_id") cat $host.boot 2>/dev/null ;;
"cat /proc/sys/kernel/random/boot_id && systemctl reboot")
    boot=$(cat $host.boot 2>/dev/null) && echo $boot && touch $boot.reboot
    exit 255 ;;
esac
"""


def block(start: str) -> str:
    found, = [text for text in re.findall(r"^```\w+\n(.*?)^```$", PAGE, re.M | re.S)
              if text.startswith(start)]
    return found


class Host:
    def __init__(self, name, replica, folder, env):
        self.name, self.replica, self.folder = name, replica, folder
        self.env = env | {"CALLSIGN_HOLDER_HOST": name}
        self.mutex = threading.Lock()
        self.processes = []
        self.is_up = False
        self.reboots = 0
        self.boot_id = None

    def file(self, suffix):
        return self.folder / f"{self.name}.{suffix}"

    def run(self, *words, **more):
        """Returns None while the host is down."""
        with self.mutex, self.file("err").open("a") as log:
            if not self.is_up:
                return None
            self.processes.append(subprocess.Popen(
                [clusters.COMMAND, "run", *words], cwd=self.folder, env=self.env, stderr=log,
                text=True, **more))
            return self.processes[-1]

    def start_service(self, name):
        self.run(name, "--restart", "--ttl", "30", "--health-cmd", f"test -s {name}.log", "--",
                 "sh", "-c", SERVICE, name, stdin=subprocess.DEVNULL)

    def boot(self):
        self.is_up = True
        self.boot_id = str(uuid.uuid4())
        self.file("new").write_text(self.boot_id)
        self.file("new").rename(self.file("boot"))

    def shut_down(self):
        with self.mutex:
            self.is_up = False
        self.file("boot").unlink(missing_ok=True)
        for process in self.processes:
            process.send_signal(signal.SIGTERM)
        for process in self.processes:
            process.wait(clusters.LONG_WAIT_S)

    def reboot(self, is_over):
        """ssh works first, and the rest follows slowly, so that the next drain has to wait."""
        self.shut_down()
        assert self.replica.terminate(clusters.LONG_WAIT_S) == 0
        self.reboots += 1
        self.boot()
        is_over.wait(1.5)
        self.replica.start()
        for name in SERVICES:
            is_over.wait(0.5)
            self.start_service(name)

    def obey_reboots(self, cluster, is_over):
        while not is_over.wait(0.05):
            if (self.folder / f"{self.boot_id}.reboot").exists():
                assert all(other.running for other in cluster if other is not self.replica)
                self.reboot(is_over)


def run_turn(hosts, job, turn):
    """Each host tries once. The next one to reboot is first, so it gets the job unless drained."""
    tries = []
    for host in sorted(hosts, key=lambda host: (host.reboots, host.name)):
        process = host.run(job, "--wait", "0", "--ttl", "30", "--hold", "1.5", "--skip-status", "0",
                           "--", "sh", "-c", JOB, job, str(turn),
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if process is not None:
            process.stdout.readline()  # until it has begun, or was skipped
            tries.append(process)
    for process in tries:
        process.communicate(timeout=clusters.LONG_WAIT_S)


def run_cron(hosts, job, is_over):
    """Returns the number of turns."""
    turns = 0
    while not is_over.is_set():
        run_turn(hosts, job, turns)
        turns += 1
    return turns


def read_log(folder, name):
    return [line.split() for line in (folder / f"{name}.log").read_text().splitlines()]


def hosts_of(folder, service):
    """Also checks that each worker had stopped before the next one started."""
    lines = read_log(folder, service)
    hosts = [host for event, host in lines if event == "start"]
    assert lines == [[event, host] for host in hosts for event in ("start", "stop")][:-1], service
    return hosts


def await_standbys(cluster):
    def has_all():
        listed = map(json.loads, callsign("ps", "--json", endpoints=cluster).stdout.splitlines())
        counts = [one["standby_count"] for one in listed if one["name"] in SERVICES]
        return counts == [2] * len(SERVICES)

    eventually("all standbys wait", has_all)


def start_evenly(cluster, hosts, folder):
    for i, name in enumerate(SERVICES):
        hosts[i % 3].start_service(name)
    eventually("all services work", lambda: all((folder / f"{s}.log").exists() for s in SERVICES))
    for i, name in enumerate(SERVICES):
        hosts[(i + 1) % 3].start_service(name)
        hosts[(i + 2) % 3].start_service(name)
    await_standbys(cluster)


def install_scripts(folder):
    for name, text in ("reboot-and-wait", block("#!/bin/bash")), ("ssh", SSH):
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)


@pytest.fixture
def site(new_cluster, folder):
    cluster = new_cluster(3, name="replicas")
    for x, replica in zip("abc", cluster, strict=True):
        replica.wrapper = ["env", f"CALLSIGN_HOLDER_HOST=host-{x}"]
    wait_switched(cluster.start().wait_healthy())
    install_scripts(folder)
    env = {"HOME": str(folder), "PATH": f"{folder}:{clusters.BUILD}:{os.environ['PATH']}",
           "CALLSIGN_ENDPOINTS": ",".join(url(replica) for replica in cluster)}
    hosts = [Host(f"host-{x}", replica, folder, env)
             for x, replica in zip("abc", cluster, strict=True)]
    with contextlib.ExitStack() as stack:
        for host in hosts:
            host.boot()
            stack.callback(host.shut_down)
        start_evenly(cluster, hosts, folder)
        yield cluster, hosts, env


def test_two_loops_reboot_three_hosts_in_opposite_orders(site, folder):
    cluster, hosts, env = site
    forward = block("reason=").replace("|| break", "|| exit")
    backward = forward.replace("host-a host-b host-c", "host-c host-b host-a")
    assert forward != backward
    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(hosts) + len(JOBS) + 2) as pool:
        machines = [pool.submit(host.obey_reboots, cluster, is_over) for host in hosts]
        crons = [pool.submit(run_cron, hosts, job, is_over) for job in JOBS]
        try:
            eventually("the jobs run", lambda: all((folder / f"{j}.log").exists() for j in JOBS))
            loops = list(pool.map(
                lambda loop: clusters.run("bash", "-c", loop, cwd=folder, env=env, timeout=LOOP_S),
                (forward, backward)))
        finally:
            is_over.set()
    for loop in loops:
        print(loop.stdout, loop.stderr)
    for machine in machines:
        machine.result()
    assert [loop.returncode for loop in loops] == [DONE, DONE]
    assert all(host.reboots in (1, 2) for host in hosts)  # two loops can share a reboot
    assert any("waiting for a safe moment" in loop.stderr for loop in loops)
    cluster.wait_healthy()
    assert cluster[1].ask("GET", "/api/drains").json()["drains"] == []

    for job, cron in zip(JOBS, crons, strict=True):
        lines = read_log(folder, job)
        assert [line[:2] for line in lines] == [
            [event, str(turn)] for turn in range(cron.result()) for event in ("begin", "end")]

    for name in SERVICES:
        history = cluster[1].ask("GET", f"/api/history?name={name}").json()["holders"]
        assert [row["host"] for row in history] == hosts_of(folder, name)
        assert {row["cause"] for row in history[:-1]} == {"moved"}
        health = callsign("health", "--lock", name, "--wait", 20, "--json", endpoints=cluster)
        assert (health.returncode, json.loads(health.stdout)["changes"]) == (DONE, 0)

    await_standbys(cluster)
    back = clusters.run("bash", "-c", block("callsign move mailer"), cwd=folder, env=env)
    assert back.returncode == DONE, back.stderr
    assert hosts_of(folder, "mailer")[-1] == "host-c"

    once = clusters.run("bash", "-ec", block("callsign drain host-a"), cwd=folder, env=env)
    assert once.returncode == DONE, once.stderr
    assert "host-a" not in {hosts_of(folder, name)[-1] for name in SERVICES}
    assert cluster[1].ask("GET", "/api/drains").json()["drains"] == []
