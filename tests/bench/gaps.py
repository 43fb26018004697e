"""What a client that retries sees when the leader fails: ./bench gap."""

import contextlib
import http.client
import signal
import threading
import time

import jobs_systems
import network
import report
import slowdisk
import systems

KINDS = (jobs_systems.Callsign, jobs_systems.Etcd)
ATTEMPT_S = 0.1
BEFORE_S = 5  # of writes before each fault: callsign distrusts a leader that has just been elected
FLAP_S, FLAP_DOWN_S = 10, 0.3
SLOW_FLUSH_S, SLOW_FOR_S, SLOW_LAST_S = 0.2, 15, 5


class Writer(threading.Thread):
    """Puts one value after another. If an attempt fails or takes too long, it asks the next
    member."""

    def __init__(self, system, attempt_s):
        super().__init__(daemon=True)
        self.system = system
        self.at = system.follower().index
        self.connections = [system.connection(m, attempt_s) for m in system.members]
        self.taken = []  # (when it began, when it was accepted)
        self.stopping = threading.Event()

    def attempt(self, number):
        connection, member = self.connections[self.at], self.system.members[self.at]
        try:
            connection.request("POST", *self.system.put_request(number), member.headers)
            with connection.getresponse() as response:
                response.read()
                if response.status in (200, 201):
                    return True
        except (OSError, http.client.HTTPException):
            connection.close()
        self.at = (self.at + 1) % len(self.connections)
        return False

    def run(self):
        began = time.monotonic()
        while not self.stopping.wait(0.005):
            if self.attempt(len(self.taken)):
                self.taken.append((began, time.monotonic()))
                began = time.monotonic()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()
        for connection in self.connections:
            connection.close()

    def wait_past(self, moment):
        """Waits until a put that began after this moment has been accepted."""
        systems.eventually("puts are accepted", lambda: self.taken and self.taken[-1][0] > moment,
                           max(0, moment - time.monotonic()) + 60)

    def gaps_s(self, since):
        ends = [end for _, end in self.taken]
        return [b - a for a, b in zip(ends, ends[1:], strict=False) if b > since]


def end_with(number):
    def fault(system, leader, writer):
        leader.process.send_signal(number)
        leader.process.wait()
        writer.wait_past(time.monotonic() + 0.3)
        return lambda: system.launch(leader)
    return fault


def go_silent(system, leader, writer):
    system.network.cut(leader.machine, range(network.MACHINES))
    writer.wait_past(time.monotonic() + 0.3)
    return system.network.mend


def flap(system, leader, writer):
    for _ in range(FLAP_S):
        system.network.cut(leader.machine, range(1, network.MACHINES))
        time.sleep(FLAP_DOWN_S)
        system.network.mend()
        time.sleep(1 - FLAP_DOWN_S)
    writer.wait_past(time.monotonic())
    return system.network.mend


# what happens to the leader, how, seconds of writes before it, whether it needs the network
FAULTS = (
    ("is stopped (SIGTERM)", end_with(signal.SIGTERM), 1, False),
    ("is killed", end_with(signal.SIGKILL), 1, False),
    ("goes silent", go_silent, BEFORE_S, True),
    (f"loses its links for {FLAP_DOWN_S} s of each second", flap, BEFORE_S, True),
)


def one_run(system, fault, before_s):
    """The longest gap, and the sum of all that are longer than an attempt."""
    with Writer(system, ATTEMPT_S) as writer:
        writer.wait_past(time.monotonic() + before_s)
        leader, began = system.leader(), time.monotonic()
        repair = fault(system, leader, writer)
    repair()
    systems.eventually("the member is back", lambda: system.is_ready(leader), 60)
    gaps = writer.gaps_s(began)
    return max(gaps), sum(gap for gap in gaps if gap > ATTEMPT_S)


def slow_put_ms(kind, folder):
    """The median time of a put, once the leader's disk has been slow for ten seconds."""
    system = kind(folder)
    with contextlib.ExitStack() as stack:
        disks = [stack.enter_context(slowdisk.mounted(folder / f"{kind.name}-disk-{m.index}"))
                 for m in system.members]
        for member in system.members:
            member.folder = folder / f"{kind.name}-disk-{member.index}"
        with system, Writer(system, 5) as writer:
            writer.wait_past(time.monotonic() + 1)
            disks[system.leader().index].flush_s = SLOW_FLUSH_S
            end = time.monotonic() + SLOW_FOR_S
            writer.wait_past(end)
    return 1000 * report.median([b - a for a, b in writer.taken if b > end - SLOW_LAST_S])


def run(options, folder):
    page = report.Report(options.results, "gap", "Failover")
    has_network = network.is_possible()
    faults = [f for f in FAULTS if has_network or not f[3]]
    gaps = {what: {} for what, *_ in faults}
    flap_totals = {}
    for kind in KINDS:
        with (network.Network() if has_network else contextlib.nullcontext() as net,
              kind(folder, network=net) as system):
            for what, fault, before_s, _ in faults:
                runs = min(options.runs, 2) if fault is flap else options.runs
                results = [one_run(system, fault, before_s) for _ in range(runs)]
                gaps[what][kind.name] = [longest for longest, _ in results]
                if fault is flap:
                    flap_totals[kind.name] = [total for _, total in results]
    rows = [[f"longest gap in s: the leader {what}", report.spread(of["callsign"]),
             report.spread(of["etcd"])] for what, of in gaps.items()]
    if flap_totals:
        rows.append([f"total pause in s during {FLAP_S} s of that: all gaps above {ATTEMPT_S} s",
                     report.spread(flap_totals["callsign"]), report.spread(flap_totals["etcd"])])
    data = {"gaps_s": gaps, "flap_totals_s": flap_totals}
    if slowdisk.is_possible() and not options.quick:
        data["slow_put_ms"] = [slow_put_ms(k, folder) for k in KINDS]
        rows.append([f"put in ms, 10 s after the leader's disk began to take "
                     f"{SLOW_FLUSH_S * 1000:.0f} ms", *map(report.figure, data["slow_put_ms"])])
    page.say(f"One client writes, and asks the next member after a failure or {ATTEMPT_S} s. "
             f"Median (min to max) of up to {options.runs} runs." +
             ("" if has_network else " Faults of network and disk need root, and were left out."))
    page.say(report.table(["less is better", "callsign", "etcd"], rows))
    page.end(data)
