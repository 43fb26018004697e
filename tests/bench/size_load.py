"""The clients of ./bench size: the fill, the small writes, and programs that hold locks."""

import concurrent.futures
import contextlib
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

import systems
from size_machines import Client, Request, System
from systems import Member

FILLERS = 4
NAMES_PER_BATCH = 128
VALUES_PER_BATCH = 10
VALUE_BYTES = 4000
WRITERS = 32
BACKLOG_S = 1  # a writer omits the writes that are overdue by more
TICK_S = 0.01  # of the thread that measures the noise

Figures = dict[str, float]


def values_batch(system: System, number: int) -> Request:
    keys = [f"secrets/{number}/{k}" for k in range(VALUES_PER_BATCH)]
    return system.values_request(keys, os.urandom(VALUE_BYTES))


def name_of(batch: int, k: int) -> str:
    return f"accounts/eu-west/sessions/{batch}/{k}"


def names_batch(system: System, number: int) -> Request:
    names = [name_of(number, k) for k in range(NAMES_PER_BATCH)]
    return system.names_request(names)


def write(client: Client, request: Request) -> None:
    systems.eventually("a write of the fill succeeds", lambda: client.call(request), 60)


def fill(system: System, names: int, values_bytes: int) -> None:
    def fill_part(first: int) -> None:
        client = Client(system.leader(), 20)
        for number in range(first, values_bytes // VALUE_BYTES // VALUES_PER_BATCH, FILLERS):
            write(client, values_batch(system, number))
        for number in range(first, names // NAMES_PER_BATCH, FILLERS):
            write(client, names_batch(system, number))

    with concurrent.futures.ThreadPoolExecutor(FILLERS) as pool:
        list(pool.map(fill_part, range(FILLERS)))


def overwrite(system: System, member: Member, until: Callable[[], bool]) -> None:
    """Lengthens the log quickly, and leaves the size of the state as it is."""
    def repeat_batch(number: int) -> None:
        client = Client(member, 20)
        request = values_batch(system, number)
        while not until():
            for _ in range(10):
                write(client, request)

    with concurrent.futures.ThreadPoolExecutor(FILLERS) as pool:
        list(pool.map(repeat_batch, range(FILLERS)))


def repeat(system: System, request: Request, count: int) -> None:
    """Each of these writes gets a log entry of its own."""
    client = Client(system.leader(), 20)
    for _ in range(count):
        write(client, request)


def overwrite_names(system: System, names: int, count: int) -> None:
    """Overwrites `count` of the `names` of the fill, in an order that no CPU cache helps with."""
    numbers = range(names - names % NAMES_PER_BATCH)

    def overwrite_part(_: int) -> None:
        client = Client(system.leader(), 20)
        for _ in range(count // NAMES_PER_BATCH // FILLERS):
            chosen = random.sample(numbers, NAMES_PER_BATCH)
            batch = [name_of(*divmod(number, NAMES_PER_BATCH)) for number in chosen]
            write(client, system.names_request(batch))

    with concurrent.futures.ThreadPoolExecutor(FILLERS) as pool:
        list(pool.map(overwrite_part, range(FILLERS)))


class Writers:
    """Within this context, small writes go to the present leader at random times."""

    def __init__(self, system: System, rate: int) -> None:
        self.system = system
        self.rate = rate
        self.member = system.leader()
        self.delays_s: list[float] = []
        self.noise_s: list[float] = []
        self.began = time.monotonic()
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(n,)) for n in range(WRITERS)]
        self.threads.append(threading.Thread(target=self.measure_noise))

    def __enter__(self) -> "Writers":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def write(self, number: int) -> None:
        client = Client(self.member)
        due = time.monotonic()
        while True:
            due += random.expovariate(self.rate / WRITERS)
            due = max(due, time.monotonic() - BACKLOG_S)
            request = self.system.values_request([f"checkpoint/{number}"], os.urandom(100))
            if self.stopping.wait(due - time.monotonic()):
                return
            while not client.call(request):
                if self.stopping.wait(0.05):
                    break
            self.delays_s.append(time.monotonic() - due)

    def measure_noise(self) -> None:
        while not self.stopping.is_set():
            due = time.monotonic() + TICK_S
            time.sleep(TICK_S)
            self.noise_s.append(time.monotonic() - due)

    def figures(self) -> Figures:
        figures = {"rate": len(self.delays_s) / (time.monotonic() - self.began)}
        for prefix, times in (("", sorted(self.delays_s)), ("noise_", sorted(self.noise_s))):
            for name, share in (("p50", 0.5), ("p99", 0.99), ("max", 1)):
                figures[f"{prefix}{name}_ms"] = 1000 * times[int(share * (len(times) - 1))]
        return figures


def command(system: System, members: list[Member], *words: str) -> list[str]:
    endpoints = [f"--endpoint={member.endpoint}" for member in members]
    return ["env", "-i", f"PATH={os.environ['PATH']}", f"XDG_CACHE_HOME={system.folder}",
            str(systems.clusters.COMMAND), *endpoints, *words]


@contextlib.contextmanager
def holders(system: System, count: int) -> Iterator[list[subprocess.Popen]]:
    """Yields programs that hold a lock each. One that loses its lock exits."""
    with contextlib.ExitStack() as stack:
        programs = []
        for number in range(count):
            line = command(system, system.members, "run", f"job/{number}", "--",
                           "sh", "-c", "echo; exec sleep infinity")
            program = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
            stack.enter_context(program)
            stack.callback(program.terminate)
            if not program.stdout.readline():
                raise RuntimeError("callsign run did not get its lock")
            programs.append(program)
        yield programs
