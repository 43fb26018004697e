"""Lookups from memory, next to what a runtime would use instead: ./bench mirror."""

import json
import subprocess

import report
import systems

COUNTS = (100000, 1000000)
CHANGES = 10000  # a second, as in mirrorload.c


def measured(*command):
    """The line of JSON that a program prints."""
    done = subprocess.run([str(part) for part in command], check=True, capture_output=True,
                          text=True)
    return json.loads(done.stdout.splitlines()[-1])


def run(options, folder):
    """The mode `mirror` of ./bench."""
    page = report.Report(options.results, "mirror", "Lookups from memory")
    data, rows, loads = [], [], []
    for names in COUNTS[:1] if options.quick else COUNTS:
        with systems.Callsign(folder) as system:
            ours = measured(systems.BUILD / "tests" / "bench" / "mirrorload",
                            f"http://{system.leader().endpoint}", names, options.seconds)
        erlang = measured("escript", systems.BENCH / "mirror.escript", names, options.seconds)
        data.append(ours | erlang)
        for way, rate, p99_us in (
                ("mirror of libcallsign", ours["mirror_rate"], ours["mirror_p99_us"]),
                ("hash table with a lock", ours["table_rate"], ours["table_p99_us"]),
                ("ETS", erlang["ets_rate"], None)):
            rows.append([f"{names:,}", way, report.figure(rate / 1e6),
                         report.figure(ours["mirror_rate"] / rate),
                         "" if p99_us is None else report.figure(p99_us)])
        loads.append([f"{names:,}", report.figure(ours["load_s"]),
                      report.figure(ours["bytes_per_name"]),
                      *(report.figure(ours[f"{since}_{part}_us"] / 1e3)
                        for since in ("answered", "sent") for part in ("p50", "p99"))])
    page.say(f"One thread looks up names in random order. The 99th percentile is measured while "
             f"{CHANGES:,} names change each second.")
    page.say(report.table(["names", "", "million lookups/s", "mirror's rate ratio", "p99 us"],
                          rows))
    page.say("The time to load a mirror, its memory, and the delay until it has a change, counted "
             "from the change's response and from its request (0: before the response):")
    page.say(report.table(["names", "load s", "bytes/name", "response: p50 ms", "p99 ms",
                           "request: p50 ms", "p99 ms"], loads))
    page.end(data)
