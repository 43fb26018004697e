"""What the programs in Python share that do one job of ./bench jobs:

    PROGRAM [OPTION...] SYSTEM JOB

Options, jobs and output are those of the Go program in jobs/.
"""

import argparse
import asyncio
import concurrent.futures
import itertools
import json
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

WARM_UP_S = 0.1
GROUP, MANY = 100, 10_000  # names in a small and a large list

Options = argparse.Namespace
Figures = dict[str, float]


def parallel(threads: int, work: Callable[[Any], Any], items: Any) -> list[Any]:
    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))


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


async def rate_of_tasks(options: Options, tasks: int,
                        step: Callable[[int], Awaitable[Any]]) -> Figures:
    """Like `rate`, with tasks instead of threads."""
    numbers = itertools.count()

    async def repeat(until: float) -> int:
        done = 0
        while time.monotonic() < until:
            await step(next(numbers))
            done += 1
        return done

    async def repeat_in_each(until: float) -> int:
        return sum(await asyncio.gather(*(repeat(until) for _ in range(tasks))))

    await repeat_in_each(time.monotonic() + WARM_UP_S)
    began = time.monotonic()
    done = await repeat_in_each(began + options.seconds)
    return {"rate": done / (time.monotonic() - began)}


def lists(options: Options, count: int, add: Callable[[list[str]], None],
          read: Callable[[str], int]) -> Figures:
    """Repeats `read` on a prefix with `count` names. The first run adds them, in parts that fit
    into one batch, and later runs find them."""
    prefix = f"/names{count}/"

    def read_all(_: int) -> None:
        if (found := read(prefix)) != count:
            sys.exit(f"a list has {found} of {count} names")

    if read(prefix) != count:
        for numbers in itertools.batched(range(count), GROUP, strict=False):
            add([f"{prefix}workers/{number}" for number in numbers])
    return rate(options, 1, read_all)


def callsign_settings(options: Options) -> Any:
    import callsign

    return callsign.Settings(
        endpoints=options.endpoint.split(","), token=options.token, ca=options.ca)


def main(systems: Iterable[str], jobs: dict[str, Callable[[Options], Figures]]) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("system", choices=systems)
    parser.add_argument("job", choices=jobs)
    for option in ("--endpoint", "--ca", "--token", "--cert", "--key", "--prefix"):
        parser.add_argument(option)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--shards", type=int, default=1000)
    options = parser.parse_args()
    print(json.dumps(jobs[options.job](options)))
