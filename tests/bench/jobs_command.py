"""Does one job of a script, which starts the command callsign or etcdctl for each call.

jobs_driver.py has the usage.
"""

import functools
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Callable

import jobs_driver
import systems
from jobs_driver import GROUP, MANY, Figures, Options, name, rate


def call(program: pathlib.Path, variables: dict[str, str], *words: str, lines: str = "") -> bytes:
    """Returns the output."""
    return subprocess.run([program, *words], env={"PATH": os.defpath, **variables}, check=True,
                          input=lines.encode(), stdout=subprocess.PIPE).stdout


class Callsign:
    def __init__(self, options: Options, home: pathlib.Path) -> None:
        token = home / "token"
        token.touch(0o600)
        token.write_text(options.token)
        self.call = functools.partial(call, systems.BUILD / "callsign", {
            "HOME": str(home), "CALLSIGN_ENDPOINTS": options.endpoint, "CALLSIGN_CA": options.ca,
            "CALLSIGN_TOKEN_FILE": str(token)})

    def put(self, name: str, value: int) -> None:
        self.call("put", name, "1", str(value))

    def get(self, name: str) -> None:
        self.call("get", name)

    def add(self, names: list[str]) -> None:
        self.call("batch", lines="".join(f"put {name} 1 42\n" for name in names))

    def read(self, prefix: str) -> int:
        return self.call("list", prefix).count(b"\n")

    def run(self, name: str) -> None:
        self.call("run", name, "--", "true")


class Etcdctl:
    def __init__(self, options: Options, home: pathlib.Path) -> None:
        self.call = functools.partial(call, systems.TOOLS / "etcdctl", {
            "HOME": str(home), "ETCDCTL_ENDPOINTS": options.endpoint, "ETCDCTL_CACERT": options.ca,
            "ETCDCTL_CERT": options.cert, "ETCDCTL_KEY": options.key})

    def put(self, name: str, value: int) -> None:
        self.call("put", name, str(value))

    def get(self, name: str) -> None:
        self.call("get", name)

    def add(self, names: list[str]) -> None:
        """Empty lines end the comparisons, the requests after a success, and the others."""
        puts = "".join(f"put {name} 42\n" for name in names)
        self.call("txn", lines=f"\n{puts}\n\n")

    def read(self, prefix: str) -> int:
        """A key and its value have one line each."""
        return self.call("get", "--prefix", prefix).count(b"\n") // 2

    def run(self, name: str) -> None:
        self.call("lock", name, "--", "true")


Command = Callsign | Etcdctl
SYSTEMS = {"callsign": Callsign, "etcd": Etcdctl}


def puts(options: Options, command: Command) -> Figures:
    return rate(options, 1, lambda number: command.put(name(options, 0), number))


def gets(options: Options, command: Command) -> Figures:
    command.put(name(options, 0), 42)
    return rate(options, 1, lambda _: command.get(name(options, 0)))


def lists(count: int, options: Options, command: Command) -> Figures:
    return jobs_driver.lists(options, count, command.add, command.read)


def runs(options: Options, command: Command) -> Figures:
    return rate(options, 1, lambda _: command.run(name(options, 0)))


def in_new_home(job: Callable[[Options, Command], Figures], options: Options) -> Figures:
    with tempfile.TemporaryDirectory() as home:
        return job(options, SYSTEMS[options.system](options, pathlib.Path(home)))


JOBS = {"put": puts, "get": gets, "list-group": functools.partial(lists, GROUP),
        "list-names": functools.partial(lists, MANY), "run": runs}

if __name__ == "__main__":
    jobs_driver.main(SYSTEMS,
                     {row: functools.partial(in_new_home, job) for row, job in JOBS.items()})
