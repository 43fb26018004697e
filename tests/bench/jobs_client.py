"""Does one job of an application, through a Python client of callsign or through kazoo.

jobs_driver.py has the usage. Programs that compete are separate processes, because threads would
share one interpreter lock.
"""

import asyncio
import contextlib
import importlib
import multiprocessing
import os
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from multiprocessing.connection import Connection
from typing import Any

import jobs_driver
from jobs_driver import Figures, Options, name, parallel, rate, rate_of_tasks

THREADS = 16  # or tasks, of the jobs with names
NAMES = 100  # that puts and gets use
RIVALS = 16  # programs that compete for one lock
TTL_S = 10

Lock = Any  # both clients' locks have release()
processes = multiprocessing.get_context("fork")


class Callsign:
    """One instance of an application: it has its own client, and its own session."""

    package = "callsign"

    def __init__(self, options: Options) -> None:
        import callsign

        settings = jobs_driver.callsign_settings(options)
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


class AsyncCallsign:
    """The calls of Callsign for tasks."""

    def __init__(self, client: Any, session: Any) -> None:
        self.client, self.session = client, session

    @classmethod
    @contextlib.asynccontextmanager
    async def running(cls, options: Options) -> AsyncIterator["AsyncCallsign"]:
        import callsign

        async with (callsign.AsyncClient(jobs_driver.callsign_settings(options)) as client,
                    client.session(ttl=TTL_S) as session):
            yield cls(client, session)

    async def create(self, name: str) -> None:
        await self.put(name, 0)

    async def put(self, name: str, value: int) -> None:
        await self.client.put(name, 1, value)

    async def get(self, name: str) -> None:
        await self.client.get(name)

    async def register(self, name: str) -> None:
        await self.session.put(name, if_absent=True)


class AsyncKazoo:
    """The calls of Kazoo for tasks. kazoo has no interface for asyncio, so each task sends its
    request without blocking, and a callback wakes it."""

    def __init__(self, client: Any) -> None:
        self.client = client

    @classmethod
    @contextlib.asynccontextmanager
    async def running(cls, options: Options) -> AsyncIterator["AsyncKazoo"]:
        with running(options) as program:
            yield cls(program.client)

    @staticmethod
    async def wait(result: Any) -> None:
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        result.rawlink(lambda _: loop.call_soon_threadsafe(ready.set_result, None))
        await ready
        result.get()

    async def create(self, name: str) -> None:
        await self.wait(self.client.create_async(name))

    async def put(self, name: str, value: int) -> None:
        await self.wait(self.client.set_async(name, b"%d" % value))

    async def get(self, name: str) -> None:
        synced = self.client.sync_async(name)
        await self.wait(self.client.get_async(name))
        synced.get()

    async def register(self, name: str) -> None:
        await self.wait(self.client.create_async(name, b"1", ephemeral=True))


Program = Callsign | Kazoo
AsyncProgram = AsyncCallsign | AsyncKazoo
SYSTEMS = {"callsign": Callsign, "zookeeper": Kazoo}
ASYNC_SYSTEMS = {"callsign": AsyncCallsign, "zookeeper": AsyncKazoo}


@contextlib.contextmanager
def running(options: Options) -> Iterator[Program]:
    program = SYSTEMS[options.system](options)
    yield program
    program.stop([])


def in_process(options: Options, work: Callable[[], float]) -> Connection:
    """Starts `work`, whose result arrives on the pipe. Must be called before any client exists."""
    # Once, instead of in each process that is forked.
    importlib.import_module(SYSTEMS[options.system].package)
    ours, theirs = processes.Pipe(duplex=False)
    processes.Process(target=lambda: theirs.send(work()), daemon=True).start()
    theirs.close()
    return ours


def pause(word: str) -> None:
    """Tells the caller how far the job is, and waits until it may continue."""
    print(word, flush=True)
    input()


def create_names(options: Options, program: Program, count: int) -> list[str]:
    names = [name(options, number) for number in range(count)]
    parallel(THREADS, program.create, names)
    return names


def puts(options: Options, threads: int, count: int) -> Figures:
    with running(options) as program:
        names = create_names(options, program, count)
        return rate(options, threads, lambda number: program.put(names[number % count], number))


def gets(options: Options, threads: int) -> Figures:
    with running(options) as program:
        names = create_names(options, program, NAMES)
        return rate(options, threads, lambda number: program.get(names[number % NAMES]))


def registrations(options: Options) -> Figures:
    with running(options) as program:
        return rate(options, THREADS, lambda number: program.register(name(options, number)))


async def create_names_in_tasks(options: Options, program: AsyncProgram) -> list[str]:
    names = [name(options, number) for number in range(NAMES)]
    await asyncio.gather(*map(program.create, names))
    return names


async def puts_of_tasks(options: Options) -> Figures:
    async with ASYNC_SYSTEMS[options.system].running(options) as program:
        names = await create_names_in_tasks(options, program)
        return await rate_of_tasks(options, THREADS,
                                   lambda number: program.put(names[number % NAMES], number))


async def gets_of_tasks(options: Options) -> Figures:
    async with ASYNC_SYSTEMS[options.system].running(options) as program:
        names = await create_names_in_tasks(options, program)
        return await rate_of_tasks(options, THREADS,
                                   lambda number: program.get(names[number % NAMES]))


async def registrations_of_tasks(options: Options) -> Figures:
    async with ASYNC_SYSTEMS[options.system].running(options) as program:
        return await rate_of_tasks(options, THREADS,
                                   lambda number: program.register(name(options, number)))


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

    rivals = [in_process(options, compete) for _ in range(count)]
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

    finished = in_process(options, stand_by)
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
    "one-get": lambda options: gets(options, 1),
    "get": lambda options: gets(options, THREADS),
    "register": registrations,
    "tasks-put": lambda options: asyncio.run(puts_of_tasks(options)),
    "tasks-get": lambda options: asyncio.run(gets_of_tasks(options)),
    "tasks-register": lambda options: asyncio.run(registrations_of_tasks(options)),
    "lock": lambda options: lock_cycles(options, 1),
    "contended": lambda options: lock_cycles(options, RIVALS),
    "shards": hold_shards,
    "takeover": take_over,
}


if __name__ == "__main__":
    jobs_driver.main(SYSTEMS, JOBS)
