"""Full load for long, in which the leader must keep its office: ./bench soak."""

import json
import subprocess
import sys

import crowd
import load
import modes
import report
import systems

import certs  # in tests/lib, which systems adds to the path

# As many as a user's tools may have open at once; each looks for the names of a node that has
# none, and so examines many names for each answer.
SCANNED = 320000
SCANS = crowd.Load(connections=2000, period_ms=0, wanted=0)


def full_load(system, minutes, scan_token):
    """64 connections that put through the leader and 64 that read through a follower, beside
    lists that scan the names of the leader; the results of the three."""
    seconds = int(minutes * 60)
    lines = [load.command("wrk", system.leader(), "put", 64, modes.KEYS, seconds),
             load.command("wrk", system.follower(), "get", 64, modes.KEYS, seconds)]
    scans = crowd.Generator(system.leader().endpoint, ("127.0.7.1", 1, scan_token), "scan", SCANS)
    drivers = [subprocess.Popen([str(part) for part in line], stdout=subprocess.PIPE, text=True)
               for line in lines]
    outputs = [driver.communicate()[0] for driver in drivers]
    scanned = scans.end()
    if any(driver.returncode != 0 for driver in drivers):
        raise RuntimeError("a load generator failed")
    return [*(json.loads(output.splitlines()[-1]) for output in outputs), scanned]


def secured(folder):
    """A cluster that requires tokens, and a token with the role read."""
    own, scan_token = (certs.new_token(systems.BUILD / "callsignd", folder / "tokens", role, role)
                       for role in ("admin", "read"))
    system = systems.Callsign(folder)
    system.require_tokens(folder / "tokens", own)
    return system, scan_token


def of_all(system, name):
    return [system.metric(member, name) for member in system.members]


def tell(page, data):
    put, get, scans = data["put"], data["get"], data["scans"]
    page.say(f"Three replicas, {data['minutes']:g} minutes of 64 connections that put through the "
             "leader and 64 that read linearizably through a follower, plus "
             f"{SCANS.connections:,} that ask the leader for the names of a node without names, "
             f"for which it examines {SCANNED:,}.")
    page.say(report.table(
        ["put req/s", "p99 ms", "errors", "get req/s", "p99 ms", "errors", "lists/s", "p99 ms",
         "elections", "term before", "after", "longest iteration, ms", "its CPU, ms"],
        [[report.figure(put["requests"] / put["seconds"]), report.figure(put["p99_ms"]),
          put["errors"], report.figure(get["requests"] / get["seconds"]),
          report.figure(get["p99_ms"]), get["errors"],
          report.figure(scans["requests"] / scans["seconds"]), report.figure(scans["p99_ms"]),
          int(data["elections"]), int(max(data["terms"])), int(max(data["terms_after"])),
          report.figure(data["stall_ms"]), report.figure(data["turn_cpu_ms"])]]))
    page.end(data)


def run(options, folder):
    page = report.Report(options.results, "soak", "Full load for long")
    system, scan_token = secured(folder)
    with system:
        leader = system.leader()
        modes.fill(system, SCANNED)
        terms, elections = (of_all(system, name) for name in
                            ("callsign_term", "callsign_elections_total"))
        put, get, scans = full_load(system, options.minutes, scan_token)
        terms_after, elections_after = (of_all(system, name) for name in
                                        ("callsign_term", "callsign_elections_total"))
        stall_ms, turn_ms = (max(of_all(system, f"callsign_loop_{what}_max_seconds")) * 1e3
                             for what in ("stall", "cpu"))
        leads = system.leads(leader)
    false_elections = sum(elections_after) - sum(elections)
    tell(page, {"minutes": options.minutes, "put": put, "get": get, "scans": scans,
                "elections": false_elections, "terms": terms, "terms_after": terms_after,
                "stall_ms": stall_ms, "turn_cpu_ms": turn_ms})
    if terms_after != terms or false_elections > 0 or not leads:
        sys.exit("soak: a leader was elected although the one before was alive")
