"""Members in different zones: ./bench distance."""

import load
import network
import report
import systems

KEYS = 10000
CLIENTS = 64
ROUND_TRIPS_MS = (2, 30, 150)
WORKS = {"put": "puts", "get": "linearizable gets"}


def measure(system, how, seconds):
    """{(work, round trip): requests a second}"""
    rates = {}
    leader = system.leader()
    with system.network.on(leader.machine):
        system.fill(KEYS)
        for ms in ROUND_TRIPS_MS:
            system.network.set_round_trip(ms)
            for work in WORKS:
                # The first run lets TCP and the system adapt. The last round trip of a run is lost.
                runs = [load.run(system, how, leader, work, CLIENTS, KEYS, duration)
                        for duration in (1, seconds + ms // 20)]
                if runs[1].errors or not system.leads(leader):
                    raise RuntimeError(f"{system.name} had errors or an election at {ms} ms")
                rates[work, ms] = runs[1].rate
            rates["one put, ms", ms] = load.run(system, how, leader, "put", 1, KEYS, 1).p50
    return rates


def run(options, folder):
    if not network.is_possible():
        print("distance: left out, because it needs root\n")
        return
    page = report.Report(options.results, "distance", "Distance")
    rates = {}
    for kind, how in ((systems.Callsign, "wrk"), (systems.Etcd, "grpc")):
        with network.Network() as net, kind(folder, secured=True, network=net) as system:
            rates[kind.name] = measure(system, how, options.seconds)
    ours, theirs = rates["callsign"], rates["etcd"]
    page.say(f"{CLIENTS} clients on the leader's machine, one run each. The limit is one round "
             "trip for each request.")
    page.say(report.table(
        ["per second", "round trip, ms", "callsign", "of the limit", "etcd", "ratio"],
        [[what, ms, report.figure(ours[work, ms]), f"{ours[work, ms] * ms / CLIENTS / 10:.0f} %",
          report.figure(theirs[work, ms]), f"{ours[work, ms] / theirs[work, ms]:.2f}"]
         for work, what in WORKS.items() for ms in ROUND_TRIPS_MS]))
    page.say("A single client's put takes " +
             ", ".join(report.figure(ours["one put, ms", ms]) for ms in ROUND_TRIPS_MS) +
             " ms, including the disks and the router that delays the packets.")
    page.end({name: [[*key, rate] for key, rate in of.items()] for name, of in rates.items()})
