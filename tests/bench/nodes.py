"""Measures the load that lunatic nodes cause on three replicas: ./bench lunatic."""

import concurrent.futures
import os
import re
import subprocess
import time
import urllib.request
import uuid
from typing import NamedTuple

import report
import systems

import api  # in tests/lib, which systems adds to the path
import cluster as clusters
import lunatic_node

CLIENTS = 8
COUNTS = (100, 1000)  # of nodes; fewer would poll so rapidly that the replicas delay them
POLL_PERIOD_S = 5
POLLS = 3000
MODULE_MB = 45
LOADERS = 10


class Joined(NamedTuple):
    """A node that exists for the replicas only."""

    node_id: int
    headers: dict


def make_registrations(folder, count):
    """Bodies of POST /, and the address of each node. All nodes have the same key."""
    key = folder / "node.key"
    subprocess.run(["openssl", "genpkey", "-algorithm", "EC", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-out", key], check=True, capture_output=True)

    def make(number):
        name = str(uuid.uuid4())
        made = subprocess.run(["openssl", "req", "-new", "-key", key, "-subj",
                               "/CN=Node/O=Lunatic Inc.", "-addext", f"subjectAltName=DNS:{name}"],
                              check=True, capture_output=True, text=True)
        return {"node_name": name, "csr_pem": made.stdout}, f"127.0.0.1:{1025 + number}"
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        return list(pool.map(make, range(count)))


def in_parallel(system, work, items):
    """Calls work(connection, item) for all items. Each client uses another replica."""
    def client(number):
        with api.Api(system.members[number % len(system.members)].port, timeout=60) as one:
            return [work(one, item) for item in items[number::CLIENTS]]
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        return [result for part in pool.map(client, range(CLIENTS)) for result in part]


def join(connection, item):
    registration, address = item
    answer = connection.request("POST", "/", registration)
    assert answer.status == 200, answer
    headers = {"Authorization": "Bearer " + answer.json()["authentication_token"],
               "x-lunatic-node-name": registration["node_name"]}
    start = {"node_address": address, "attributes": {}}
    answer = connection.request("POST", "/started", start, headers)
    assert answer.status == 200, answer
    return Joined(answer.json()["node_id"], headers)


def poll(connection, node):
    answer = connection.request("GET", "/nodes", headers=node.headers)
    assert answer.status == 200, answer
    return len(answer.body)


def cpu_per_poll(system, nodes, seconds):
    """Microseconds of all replicas together, and the bytes of an answer."""
    polls = (nodes * (POLLS // len(nodes) + 1))[:POLLS]
    in_parallel(system, poll, nodes)
    before = system.cpu_s()
    end = time.monotonic() + seconds
    sizes = []
    while time.monotonic() < end:
        sizes += in_parallel(system, poll, polls)
    return (system.cpu_s() - before) / len(sizes) * 1e6, max(sizes)


def loading_mb(system, nodes):
    """MiB that a replica needs in addition while nodes load a module from it."""
    leader = system.leader()
    with api.Api(leader.port, timeout=120) as one:
        answer = one.request("POST", "/module", os.urandom(MODULE_MB << 20), nodes[0].headers)
        assert answer.status == 200, answer
    url = f"http://{leader.endpoint}/module/{answer.json()['module_id']}?env_id=1"

    def load(node):
        """Drops what it reads: the text has four times the size of the module."""
        with urllib.request.urlopen(urllib.request.Request(url, headers=node.headers)) as body:
            while body.read(1 << 20):
                pass
    before = leader.rss_mb()
    with concurrent.futures.ThreadPoolExecutor(LOADERS) as pool:
        list(pool.map(load, nodes[:LOADERS]))
    return leader.memory_mb("VmHWM") - before


def guest_log(folder, role, member):
    """What a guest prints in one run. Without a member, it uses lunatic's own registry."""
    wasm = folder / f"{role}.wasm"
    if member is None:
        return clusters.run(lunatic_node.program(), "run", wasm).stdout
    node = lunatic_node.Node(folder, role, f"http://{member.endpoint}/", wasm)
    node.wait_for(r"measured (\d+)", timeout=60)
    log = node.log
    node.interrupt()
    return log


def guest_us(folder, member, seconds):
    """Median and 99th percentile of each call of a guest, which is run repeatedly."""
    times = {}
    for role, calls in (("measure", ["hit"]), ("time", ["miss", "put"])):
        end = time.monotonic() + seconds
        log = ""
        while time.monotonic() < end:
            log += guest_log(folder, role, member)
        for call in calls:
            texts = re.findall(rf"^{call} (\d+)$", log, re.M)
            us = sorted(map(int, texts))
            times[call] = f"{us[len(us) // 2]:,} ({us[len(us) * 99 // 100]:,})"
    return times


def run(options, folder):
    """The mode `lunatic` of ./bench."""
    page = report.Report(options.results, "lunatic", "lunatic nodes")
    lunatic_node.build_guest(folder)
    registrations = make_registrations(folder, max(COUNTS))
    nodes, rows = [], []
    with systems.Callsign(folder) as system:
        for count in COUNTS:
            new = registrations[len(nodes):count]
            began = time.monotonic()
            nodes += in_parallel(system, join, new)
            joins = len(new) / (time.monotonic() - began)
            cpu_us, size = cpu_per_poll(system, nodes, options.seconds)
            rows.append([count, report.figure(joins), report.figure(cpu_us),
                         report.figure(size / 1024),
                         report.figure(count / POLL_PERIOD_S * cpu_us / 1e4)])
        module_mb = loading_mb(system, nodes)
        local = guest_us(folder, None, options.seconds)
        shared = guest_us(folder, system.leader(), options.seconds)
    page.say(f"Three replicas. Each node asks for the list of all nodes every {POLL_PERIOD_S} s. "
             "The last column is what this takes of one CPU, for all replicas together.")
    page.say(report.table(["nodes", "joins/s", "CPU us/poll", "KiB/response", "% of a CPU"],
                          rows))
    page.say(report.table(["a guest's call, median us (p99)", "callsign", "lunatic on one node"], [
        [what, shared[call], local[call]] for call, what in (
            ("hit", "lookup of a registered name"), ("miss", "lookup of a missing name"),
            ("put", "registration"))]))
    page.say(f"Polls and each guest's runs are repeated for {options.seconds} s. "
             "The joins are timed once, from the first to the last.")
    page.say(f"While {LOADERS} nodes load a module of {MODULE_MB} MiB, a replica needs "
             f"{module_mb:.0f} MiB more.")
    page.end({"nodes": rows, "guest_us": shared, "local_guest_us": local, "loading_mb": module_mb})
