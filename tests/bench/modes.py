"""Other measurements: many names, many connections, more replicas."""

import json
import subprocess
import time
import urllib.request

import load
import report
import systems

KEYS = 10000
FILL_MAX_S = 1500
CONNECTIONS = (1, 16, 64, 256, 1024)
SIZES = (1, 3, 5)


# --- Many names ------------------------------------------------------------------------------

def fill(system, names):
    """Registers them through 64 connections; the time it took."""
    leader = system.leader()
    began = time.monotonic()
    line = load.command("wrk", leader, "put", 64, names, FILL_MAX_S)
    with subprocess.Popen([str(part) for part in line], stdout=subprocess.DEVNULL) as wrk:
        try:
            systems.eventually("the names are there", lambda: system.metric(
                leader, "callsign_names") >= names, FILL_MAX_S)
        finally:
            wrk.kill()
    return time.monotonic() - began


def restart_times(system, count=3):
    member = system.follower()
    times = []
    for _ in range(count):
        times.append(systems.ready_after_restart_s(system, member))
        systems.eventually("the member is back", lambda: system.is_ready(member), 60)
    return times


# --- What else a registry is asked -----------------------------------------------------------

# More than a run asks for, so that every key and every claim is a new one.
ONCE = 1000000


def take_lease(system):
    url = f"http://{system.leader().endpoint}/api/nodes/1"
    body = json.dumps({"ttl_ms": 600000}).encode()
    urllib.request.urlopen(urllib.request.Request(url, body, method="PUT"), timeout=10).close()


def features(options, folder):
    page = report.Report(options.results, "features", "Batches, keys, claims and leases")
    rows, data = [], []
    plain = None
    for cls, how, works_of in (
            (systems.Callsign, "wrk", (("put", KEYS), ("batch", KEYS), ("keyed", ONCE),
                                       ("heartbeat", KEYS), ("claim", ONCE))),
            (systems.Etcd, "wrk-v3", (("put", KEYS), ("batch", KEYS)))):
        with cls(folder) as system:
            if cls is systems.Callsign:
                take_lease(system)
            for work, keys in works_of:
                r = load.run(system, how, system.leader(), work, 64, keys, options.seconds)
                plain = r if work == "put" else plain
                rows.append([system.name, work, report.figure(r.rate), report.figure(r.p50),
                             report.figure(r.p99), report.figure(r.cpu_us),
                             report.figure(r.cpu_us / plain.cpu_us), r.errors])
                data.append({"system": system.name, "work": work, "run": r._asdict()})
    page.say(f"3 members each, 64 connections, through the leader, one run of {options.seconds} s "
             "each. A batch is 16 puts (for etcd, a transaction through its v3 JSON gateway). A "
             "claim is for a free name. CPU is that of all members, also as a multiple of a plain "
             "put of the same system.")
    page.say(report.table(["system", "work", "req/s", "p50 ms", "p99 ms", "CPU us", "in puts",
                           "errors"], rows))
    page.end(data)


# --- Growth ----------------------------------------------------------------------------------

def works(system, keys, seconds, connections=64):
    """A run each of put and get through the leader and a stale get through a follower."""
    other = system.follower() if len(system.members) > 1 else system.leader()
    return [load.run(system, "wrk", member, work, connections, keys, seconds)
            for work, member in (("put", system.leader()), ("get", system.leader()),
                                 ("stale", other))]


WORKS_HEAD = ["put req/s", "p50 ms", "CPU us", "get req/s", "p50 ms", "CPU us", "stale req/s",
              "p50 ms", "CPU us"]


def works_cells(runs):
    return [report.figure(value) for r in runs for value in (r.rate, r.p50, r.cpu_us)]


def as_data(runs):
    return [r._asdict() for r in runs]


def connections(options, folder):
    page = report.Report(options.results, "connections", "Connections")
    rows, data = [], []
    with systems.Callsign(folder) as system:
        load.run(system, "wrk", system.leader(), "put", 64, KEYS, 2)
        for count in CONNECTIONS:
            runs = works(system, KEYS, options.seconds, count)
            rows.append([count, *works_cells(runs), sum(r.errors for r in runs)])
            data.append({"connections": count, "runs": as_data(runs)})
    page.say(f"Three replicas, {KEYS:,} names, one run of {options.seconds} s each; CPU of all "
             "replicas per request.")
    page.say(report.table(["connections", *WORKS_HEAD, "errors"], rows))
    page.end(data)


def replicas(options, folder):
    page = report.Report(options.results, "replicas", "Replicas")
    rows, data = [], []
    for count in SIZES:
        with systems.Callsign(folder, count) as system:
            load.run(system, "wrk", system.leader(), "put", 64, KEYS, 2)
            runs = works(system, KEYS, options.seconds)
            rows.append([count, *works_cells(runs)])
            data.append({"replicas": count, "runs": as_data(runs)})
    page.say(f"64 connections, {KEYS:,} names, one run of {options.seconds} s each; CPU of all "
             "replicas per request.")
    page.say(report.table(["replicas", *WORKS_HEAD], rows))
    page.end(data)


def growth(options, folder):
    page = report.Report(options.results, "growth", "Growth")
    rows, data = [], []
    for names in options.names:
        with systems.Callsign(folder) as system:
            filled_s = fill(system, names)
            runs = works(system, names, options.seconds)
            leader = system.leader()
            snapshots = system.metric(leader, "callsign_snapshots_taken_total")
            stall_ms, turn_ms = (system.metric(leader, f"callsign_loop_{what}_max_seconds") * 1e3
                                 for what in ("stall", "cpu"))
            rss, disk = system.rss_mb(), system.disk_mb()
            times = restart_times(system)
            rows.append([f"{names:,}", report.figure(filled_s), *works_cells(runs),
                         report.figure(rss), report.figure(disk), int(snapshots),
                         report.figure(stall_ms), report.figure(turn_ms),
                         report.figure(report.median(times))])
            data.append({"names": names, "fill_s": filled_s, "runs": as_data(runs), "rss_mb": rss,
                         "disk_mb": disk, "snapshots": snapshots, "stall_ms": stall_ms,
                         "turn_cpu_ms": turn_ms, "restart_s": times})
    page.say(f"Three replicas, 64 connections, one run of {options.seconds} s each. The stall is "
             "the longest iteration of the leader's core loop since it started, including "
             "snapshots, in elapsed time and in CPU time.")
    page.say(report.table(["names", "filled in s", *WORKS_HEAD, "RSS MB", "disk MB", "snapshots",
                           "stall ms", "its CPU ms", "restart s"], rows))
    page.end(data)
