"""Runs the same work on every system in turn, so that changes in the speed of the machine affect
all of them."""

import contextlib

import load
import report
import systems

KEYS = 10000

# work, connections, through whom.
WORKS = [
    ("put", 64, "leader"),
    ("put", 64, "follower"),
    ("put", 1, "leader"),
    ("get", 64, "leader"),
    ("get", 64, "follower"),
    ("stale", 64, "follower"),
]
# label: the system, whether it is secured, how it is driven.
DRIVERS = {
    "callsign, secured": (systems.Callsign, True, "wrk"),
    "etcd, secured": (systems.Etcd, True, "grpc"),
    "callsign": (systems.Callsign, False, "wrk"),
    "etcd": (systems.Etcd, False, "grpc"),
    "ZooKeeper": (systems.ZooKeeper, False, "c-client"),
}
LABELS = {"put": "put", "get": "linearizable get", "stale": "stale get"}


def label_of(work):
    return f"{LABELS[work[0]]}, {work[1]} connection{'s' * (work[1] > 1)}, {work[2]}"


def measure(options, clusters):
    """{work: {driver: [Run]}}"""
    runs = {}
    for work in WORKS:
        what, connections, through = work
        runs[work] = {label: [] for label in DRIVERS}
        for _ in range(options.runs):
            for label, (_, _, how) in DRIVERS.items():
                system = clusters[label]
                member = system.leader() if through == "leader" else system.follower()
                runs[work][label].append(
                    load.run(system, how, member, what, connections, KEYS, options.seconds))
    return runs


def put_names(clusters):
    """Every key exists before anything is read, and every system has warmed up."""
    for label, (_, _, how) in DRIVERS.items():
        system = clusters[label]
        system.fill(KEYS)
        load.run(system, how, system.leader(), "put", 64, KEYS, 2)


def ratio(ours, theirs):
    """Of medians: how many times as many requests, how many times the CPU."""
    rate = report.median([r.rate for r in ours]) / report.median([r.rate for r in theirs])
    cpu = report.median([r.cpu_us for r in theirs]) / report.median([r.cpu_us for r in ours])
    return f"{rate:.1f} / {cpu:.1f}"


def rows_of(runs):
    for work, by_driver in runs.items():
        for label, theirs in by_driver.items():
            yield [label_of(work), label, report.spread([r.rate for r in theirs]),
                   report.spread([r.p50 for r in theirs], True),
                   report.spread([r.p99 for r in theirs], True),
                   report.spread([r.cpu_us for r in theirs]), sum(r.errors for r in theirs)]


def summary_rows(runs):
    """Compares callsign with the fastest other system in each workload, secured and plain."""
    for work, by_driver in runs.items():
        rates = {label: report.median([r.rate for r in of_driver])
                 for label, of_driver in by_driver.items()}
        row = [label_of(work)]
        for ours in ("callsign, secured", "callsign"):
            fastest = max((label for label, (_, secured, _) in DRIVERS.items()
                           if label != ours and secured == DRIVERS[ours][1]), key=rates.get)
            row += [report.figure(rates[ours]),
                    f"{ratio(by_driver[ours], by_driver[fastest])} ({fastest.split(',')[0]})"]
        yield row


def summarize(options, runs):
    page = report.Report(options.results, "summary", "Summary")
    head = ["workload", "secured, req/s", "ratio to the best other", "plain, req/s", "ratio"]
    rows = list(summary_rows(runs))
    errors = sum(r.errors for by in runs.values() for of_driver in by.values() for r in of_driver)
    page.say(report.table(head, rows))
    page.say(f"Medians of {options.runs} runs of {options.seconds} s, with {errors} errors.")
    page.end([dict(zip(head, row)) for row in rows])


def plot(page, runs, name, title, unit, value):
    page.plot(name, report.bars(title, unit, [
        (label_of(work), [(label, [value(r) for r in of_driver])
                          for label, of_driver in by_driver.items()])
        for work, by_driver in runs.items()]))


def run(options, folder):
    page = report.Report(options.results, "side-by-side", "Side by side")
    with contextlib.ExitStack() as stack:
        clusters = {label: stack.enter_context(kind(folder, secured=secured))
                    for label, (kind, secured, _) in DRIVERS.items()}
        put_names(clusters)
        runs = measure(options, clusters)
        memory = {name: c.rss_mb() for name, c in clusters.items()}
    page.say(f"3 members each, {KEYS:,} names, {options.runs} runs of {options.seconds} s each, "
             "median (min to max). CPU is that of all members.")
    page.say(report.table(["work", "system", "req/s", "p50 ms", "p99 ms", "CPU us/request",
                           "errors"], rows_of(runs)))
    page.say("RSS of the largest member afterwards, MB: " +
             "; ".join(f"{name} {mb:.0f}" for name, mb in memory.items()) + ".")
    plot(page, runs, "rate", "Requests a second", "more is better", lambda r: r.rate)
    plot(page, runs, "cpu", "CPU of all members", "us per request, less is better",
         lambda r: r.cpu_us)
    page.end({"runs": [{"work": list(w), "system": label, "runs": [r._asdict() for r in rs]}
                       for w, by in runs.items() for label, rs in by.items()], "rss_mb": memory})
    summarize(options, runs)
