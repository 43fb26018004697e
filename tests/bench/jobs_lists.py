"""Lists names or begins to watch them, through a Python client of callsign or through aetcd.

jobs_driver.py has the usage. `read` and `follow` visit each name, and return their number.
"""

import asyncio
import contextlib
import functools
import pathlib
import urllib.parse

import jobs_driver
from jobs_driver import GROUP, MANY, Figures, Options


class Callsign:
    def __init__(self, options: Options, opened: contextlib.ExitStack) -> None:
        import callsign

        self.client = opened.enter_context(callsign.Client(jobs_driver.callsign_settings(options)))

    def add(self, names: list[str]) -> None:
        import callsign

        self.client.batch([callsign.Put(name, 1, 42) for name in names])

    def read(self, prefix: str) -> int:
        return len([entry.name for entry in self.client.list(prefix)])

    def follow(self, prefix: str) -> int:
        with self.client.watch(prefix) as watch:
            for event in watch:
                if event.kind == "synced":
                    break
            return len(watch.entries)


def new_loop(opened: contextlib.ExitStack) -> asyncio.AbstractEventLoop:
    return opened.enter_context(asyncio.Runner()).get_loop()


class AsyncCallsign:
    """Runs each call in its event loop."""

    def __init__(self, options: Options, opened: contextlib.ExitStack) -> None:
        import callsign

        self.run = new_loop(opened).run_until_complete
        self.client = callsign.AsyncClient(jobs_driver.callsign_settings(options))
        self.run(self.client.__aenter__())
        opened.callback(lambda: self.run(self.client.close()))

    def add(self, names: list[str]) -> None:
        import callsign

        self.run(self.client.batch([callsign.Put(name, 1, 42) for name in names]))

    def read(self, prefix: str) -> int:
        return len([entry.name for entry in self.run(self.client.list(prefix))])

    def follow(self, prefix: str) -> int:
        async def until_synced() -> int:
            async with self.client.watch(prefix) as watch:
                async for event in watch:
                    if event.kind == "synced":
                        break
                return len(watch.entries)

        return self.run(until_synced())


class Aetcd:
    """Runs each call in its event loop. aetcd takes one endpoint, which is the first. It has no
    option for TLS, so the function that opens its channel is replaced."""

    def __init__(self, options: Options, opened: contextlib.ExitStack) -> None:
        import aetcd
        import grpc

        paths = options.ca, options.key, options.cert
        files = (pathlib.Path(path).read_bytes() for path in paths)
        aetcd.rpc.insecure_channel = functools.partial(
            grpc.aio.secure_channel, credentials=grpc.ssl_channel_credentials(*files))
        first = urllib.parse.urlsplit(options.endpoint.split(",")[0])
        self.run = new_loop(opened).run_until_complete
        self.client = aetcd.Client(first.hostname, first.port)
        opened.callback(lambda: self.run(self.client.close()))

    def add(self, names: list[str]) -> None:
        puts = [self.client.transactions.put(name.encode(), b"42") for name in names]
        self.run(self.client.transaction([], puts, []))

    def read(self, prefix: str) -> int:
        """Reads the messages themselves, which is faster than aetcd's object for each key."""
        return len([pair.key for pair in self.run(self.client.get_prefix(prefix.encode())).kvs])

    follow = read  # a watch of etcd begins with a list, so it cannot be faster


BLOCKING = {"callsign": Callsign, "etcd": Aetcd}
FOR_TASKS = {"callsign": AsyncCallsign, "etcd": Aetcd}


def lists(options: Options, systems: dict[str, type], count: int, method: str) -> Figures:
    with contextlib.ExitStack() as opened:
        program = systems[options.system](options, opened)
        return jobs_driver.lists(options, count, program.add, getattr(program, method))


JOBS = {
    "list-group": lambda options: lists(options, BLOCKING, GROUP, "read"),
    "list-names": lambda options: lists(options, BLOCKING, MANY, "read"),
    "tasks-list": lambda options: lists(options, FOR_TASKS, MANY, "read"),
    "follow-group": lambda options: lists(options, BLOCKING, GROUP, "follow"),
    "follow": lambda options: lists(options, BLOCKING, MANY, "follow"),
    "tasks-follow": lambda options: lists(options, FOR_TASKS, MANY, "follow"),
}

if __name__ == "__main__":
    jobs_driver.main(BLOCKING, JOBS)
