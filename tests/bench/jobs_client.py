"""Does one job of an application, through the blocking Python client of callsign or kazoo:

    jobs_client.py [OPTION...] SYSTEM JOB

Options, jobs and output are those of the Go program in jobs/. Programs that compete are separate
processes, because threads would share one interpreter lock.
"""

import argparse
import concurrent.futures
import contextlib
import importlib
import itertools
import json
import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from typing import Any

THREADS = 16  # of the jobs with names
NAMES = 100  # that puts and gets use
RIVALS = 16  # programs that compete for one lock
TTL_S = 10
WARM_UP_S = 0.1

Options = argparse.Namespace
Figures = dict[str, float]
Lock = Any  # both clients' locks have release()
processes = multiprocessing.get_context("fork")


def parallel(threads: int, work: Callable[[Any], Any], items: Any) -> list[Any]:
    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))


class Callsign:
    """One instance of an application: it has its own client, and its own session."""

    package = "callsign"

    def __init__(self, options: Options) -> None:
        import callsign

        settings = callsign.Settings(
            endpoints=options.endpoint.split(","), token=options.token, ca=options.ca)
        self.opened = contextlib.ExitStack()
        self.client = self.opened.enter_context(callsign.Client(settings))
        self.session = self.opened.enter_context(self.client.session(ttl=TTL_S))

    def create(self, name: str) -> None:
        self.put(name, 0)

    def put(self, name: str, value: int) -> None:
        self.client.put(name, 1, value)

    def get(self, name: str) -> None:
        self.client.get(name)

    def register(self, name: str) -> None:
        self.session.put(name, if_absent=True)

    def lock(self, name: str) -> Lock:
        return self.session.lock(name)

    def stop(self, locks: list[Lock]) -> None:
        """Closing alone would leave the locks to expire, because their work might still run."""
        parallel(4 * THREADS, lambda lock: lock.release(), locks)
        self.opened.close()


class Kazoo:
    """One instance of an application that uses ZooKeeper, with its own client and session."""

    package = "kazoo.client"

    def __init__(self, options: Options) -> None:
        from kazoo.client import KazooClient

        self.client = KazooClient(
            options.endpoint.replace("https://", ""), timeout=TTL_S, use_ssl=True, ca=options.ca,
            certfile=options.cert, keyfile=options.key)
        self.client.start(timeout=60)
        self.client.ensure_path(options.prefix)
        self.locks: dict[str, Lock] = {}

    def create(self, name: str) -> None:
        self.client.create(name)

    def put(self, name: str, value: int) -> None:
        self.client.set(name, b"%d" % value)

    def get(self, name: str) -> None:
        """ZooKeeper's nearest equivalent of a linearizable read. Both requests are sent together,
        because a session's requests are carried out in order."""
        synced = self.client.sync_async(name)
        self.client.get(name)
        synced.get()

    def register(self, name: str) -> None:
        self.client.create(name, b"1", ephemeral=True)

    def lock(self, name: str) -> Lock:
        """A lock that is used again knows that its directory exists."""
        if name not in self.locks:
            self.locks[name] = self.client.Lock(name)
        self.locks[name].acquire()
        return self.locks[name]

    def stop(self, locks: list[Lock]) -> None:
        """The end of the session releases all locks with one commit."""
        self.client.stop()
        self.client.close()


Program = Callsign | Kazoo
SYSTEMS = {"callsign": Callsign, "zookeeper": Kazoo}


@contextlib.contextmanager
def running(options: Options) -> Iterator[Program]:
    program = SYSTEMS[options.system](options)
    yield program
    program.stop([])


def in_process(work: Callable[[], float]) -> Connection:
    """Starts `work`, whose result arrives on the pipe. Must be called before any client exists."""
    ours, theirs = processes.Pipe(duplex=False)
    processes.Process(target=lambda: theirs.send(work()), daemon=True).start()
    theirs.close()
    return ours


def pause(word: str) -> None:
    """Tells the caller how far the job is, and waits until it may continue."""
    print(word, flush=True)
    input()


def name(options: Options, number: int) -> str:
    return f"{options.prefix}/{number}"


def rate(options: Options, threads: int, step: Callable[[int], None]) -> Figures:
    """Repeats `step` in each thread. Each call gets a new number."""
    numbers = itertools.count()

    def repeat(until: float) -> int:
        done = 0
        while time.monotonic() < until:
            step(next(numbers))
            done += 1
        return done

    parallel(threads, repeat, [time.monotonic() + WARM_UP_S] * threads)
    began = time.monotonic()
    done = sum(parallel(threads, repeat, [began + options.seconds] * threads))
    return {"rate": done / (time.monotonic() - began)}


def create_names(options: Options, program: Program, count: int) -> list[str]:
    names = [name(options, number) for number in range(count)]
    parallel(THREADS, program.create, names)
    return names


def puts(options: Options, threads: int, count: int) -> Figures:
    with running(options) as program:
        names = create_names(options, program, count)
        return rate(options, threads, lambda number: program.put(names[number % count], number))


def gets(options: Options) -> Figures:
    with running(options) as program:
        names = create_names(options, program, NAMES)
        return rate(options, THREADS, lambda number: program.get(names[number % NAMES]))


def registrations(options: Options) -> Figures:
    with running(options) as program:
        return rate(options, THREADS, lambda number: program.register(name(options, number)))


def lock_cycles(options: Options, count: int) -> Figures:
    """Lets `count` programs lock and unlock one name."""
    together = processes.Barrier(count + 1, timeout=60)
    inside = processes.Lock()

    def cycle(program: Program) -> None:
        lock = program.lock(name(options, 0))
        if not inside.acquire(block=False):
            sys.exit("two programs hold one lock")
        os.sched_yield()
        inside.release()
        lock.release()

    def compete() -> int:
        done = 0
        with running(options) as program:
            cycle(program)
            together.wait()
            until = time.monotonic() + options.seconds
            while time.monotonic() < until:
                cycle(program)
                done += 1
            together.wait()
        return done

    rivals = [in_process(compete) for _ in range(count)]
    together.wait()
    began = time.monotonic()
    together.wait()
    took = time.monotonic() - began
    return {"rate": sum(rival.recv() for rival in rivals) / took}


def take_shards(options: Options, program: Program, threads: int) -> list[Lock]:
    return parallel(threads, program.lock, [name(options, i) for i in range(options.shards)])


def hold_shards(options: Options) -> Figures:
    program = SYSTEMS[options.system](options)
    began = time.monotonic()
    locks = take_shards(options, program, THREADS)
    took = time.monotonic() - began
    # One of the descriptors reads the directory.
    descriptors = len(os.listdir("/proc/self/fd")) - 1
    program.stop(locks)
    return {"seconds": took, "descriptors": descriptors}


def take_over(options: Options) -> Figures:
    """Measures from the moment at which a holder begins to stop until a standby has all shards."""
    held = processes.Event()

    def stand_by() -> float:
        standby = SYSTEMS[options.system](options)
        held.wait()
        # A blocking client needs a thread for each lock that it waits for.
        threading.stack_size(256 * 1024)
        taken = take_shards(options, standby, options.shards)
        finished = time.monotonic()
        standby.stop(taken)
        return finished

    finished = in_process(stand_by)
    holder = SYSTEMS[options.system](options)
    locks = take_shards(options, holder, THREADS)
    held.set()
    pause("waiting")

    began = time.monotonic()
    holder.stop(locks)
    return {"seconds": finished.recv() - began}


JOBS: dict[str, Callable[[Options], Figures]] = {
    "one-put": lambda options: puts(options, 1, 1),
    "put": lambda options: puts(options, THREADS, NAMES),
    "get": gets,
    "register": registrations,
    "lock": lambda options: lock_cycles(options, 1),
    "contended": lambda options: lock_cycles(options, RIVALS),
    "shards": hold_shards,
    "takeover": take_over,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("system", choices=SYSTEMS)
    parser.add_argument("job", choices=JOBS)
    for option in ("--endpoint", "--ca", "--token", "--cert", "--key", "--prefix"):
        parser.add_argument(option)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--shards", type=int, default=1000)
    options = parser.parse_args()
    # Once, instead of in each process that is forked.
    importlib.import_module(SYSTEMS[options.system].package)
    print(json.dumps(JOBS[options.job](options)))


if __name__ == "__main__":
    main()
