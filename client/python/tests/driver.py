"""The Python client for the conformance suite. It uses only the public API.

driver.py put NAME NODE PROCESS [if-absent] | get NAME | remove NAME | list PREFIX
driver.py watch PREFIX [OPTION...] | node ID | session TTL_MS ADDRESS ZONE
driver.py elect NAME TTL_MS | lock NAME TTL_MS | locks TTL_MS [NODE] | lead TTL_MS
driver.py lookups | writes | settings
driver.py many      reads lines of JSON: [DIRECTORY, VARIABLES, ARGUMENTS]
"""

import asyncio
import contextlib
import json
import os
import signal
import sys
import time

import callsign

WORK_PERIOD = 0.02
WRITE_TIMEOUT = 300.0  # of the client, so that the limit of each line ends its call


def describe(entry: callsign.Entry) -> str:
    return f"{entry.node_id} {entry.process_id} {entry.revision}"


def describe_node(node: callsign.Node | callsign.Entry) -> str:
    attributes = node.attributes or {}
    return f"{node.address or '-'} {attributes.get('zone', '-')}"


def describe_failure(error: callsign.Error) -> str:
    match error:
        case callsign.NotFound():
            return "not_found"
        case callsign.Refused() | callsign.ConfigError():
            return f"refused {error.code}"
        case callsign.Unavailable() | callsign.OutcomeUnknown():
            print(error, file=sys.stderr)
            return "unavailable" if isinstance(error, callsign.Unavailable) else "unknown"
    raise error


def call(client: callsign.Client, arguments: list[str]) -> str:
    match arguments:
        case ["put", name, node, process, *rest] if rest in ([], ["if-absent"]):
            return "ok " + describe(client.put(name, int(node), int(process), if_absent=bool(rest)))
        case ["get", name]:
            return "ok " + describe(client.get(name))
        case ["remove", name]:
            client.remove(name)
            return "ok"
        case ["list", prefix]:
            return f"ok {len(client.list(prefix))}"
        case ["watch", prefix, *options]:
            watch(client, prefix, options)
        case ["node", node]:
            found = client.node(int(node))
            return "not_found" if found is None else f"ok {describe_node(found)}"
        case ["session", ttl_ms, address, zone]:
            run_session(client, int(ttl_ms) / 1000, address, zone)
            sys.exit(0)
        case ["lead", ttl_ms]:
            run_lead(client, int(ttl_ms) / 1000)
            sys.exit(0)
        case ["elect", name, ttl_ms]:
            elect(client, name, int(ttl_ms) / 1000)
        case ["lock", name, ttl_ms]:
            hold(client, name, int(ttl_ms) / 1000)
    sys.exit(__doc__)


def say(line: str) -> None:
    """Writes a line in one piece, so that a signal cannot split it."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def watch(client: callsign.Client, prefix: str, options: list[str]) -> None:
    addresses = "addresses" in options
    with client.watch(prefix, exact="exact" in options, addresses=addresses,
                      outages="outages" in options, values="values" in options) as events:
        for event in events:
            if event.kind == "unset":
                say(f"unset {event.name} {event.revision}")
            elif event.value:
                say(f"set {event.name} {event.value.data.decode()} {event.revision}")
            elif event.entry is None:
                say(event.kind)
            elif event.kind == "remove":
                say(f"remove {event.name} {event.revision}")
            elif addresses:
                say(f"put {event.name} {describe(event.entry)} {describe_node(event.entry)}")
            else:
                say(f"put {event.name} {describe(event.entry)}")


def change(session: callsign.Session, words: list[str]) -> None:
    match words:
        case ["put", name, process, *rest]:
            session.put(name, int(process), if_absent=bool(rest))
        case ["remove", name, _]:
            session.remove(name)
        case ["zone", zone]:
            session.set_attributes({"zone": zone})
        case _:
            sys.exit(__doc__)


def run_session(client: callsign.Client, ttl: float, address: str, zone: str) -> None:
    signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with client.session(ttl=ttl, address=address, attributes={"zone": zone},
                        on_lost=lambda name, _: say(f"lost {name}"),
                        on_error=lambda error: say(f"error {error}")) as session:
        say(f"node {session.node_id}")
        for line in sys.stdin:
            try:
                change(session, line.split())
                say("ok")
            except KeyboardInterrupt:
                say("cancelled")
            except callsign.Error as error:
                say(describe_failure(error))


def run_lead(client: callsign.Client, ttl: float) -> None:
    say("ready")
    for line in sys.stdin:
        verb, name = line.split()
        reports_start = verb == "prepare"
        try:
            with client.lead(name, ttl=ttl, reports_start=reports_start) as leader:
                say(f"held {name} {leader.token} {time.monotonic_ns()}")
                if reports_start:
                    sys.stdin.readline()
                leader.report_start()
                leader.report_start()
                leader.wait_lost()
                say(f"lost {name} {time.monotonic_ns()} {leader.cause}")
        except callsign.Error as error:
            say(f"failed {name} {error}")


def elect(client: callsign.Client, name: str, ttl: float) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    while True:
        with client.lead(name, ttl=ttl) as leader:
            work(leader)


def hold(client: callsign.Client, name: str, ttl: float) -> None:
    """As `elect`, with the locks of one session."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with client.session(ttl=ttl) as session:
        while True:
            with contextlib.suppress(callsign.LockLost), session.lock(name) as lock:
                work(lock)


def work(holder: callsign.Leadership | callsign.Lock) -> None:
    while True:
        moment = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        if holder.time_left == 0:
            return
        say(f"work {holder.token} {moment}")
        time.sleep(WORK_PERIOD)


async def save(lock: callsign.AsyncLock, text: str) -> None:
    try:
        await lock.set_value(lock.name, text.encode())
        say(f"saved {lock.name}")
    except callsign.Error as error:
        say(f"unsaved {lock.name} {error}")


async def load(client: callsign.AsyncClient, key: str) -> None:
    try:
        value = await client.get_value(key)
        say(f"loaded {key} {value.revision} {value.data.decode()}")
    except callsign.Error as error:
        say(f"unloaded {key} {error}")


async def attempt(
    session: callsign.AsyncSession, verb: str, name: str, locks: dict[str, callsign.AsyncLock]
) -> None:
    """Takes a lock, and works until it is cancelled."""
    acquire = session.try_lock if verb == "try" else session.lock
    try:
        lock = await acquire(name)
    except callsign.Error as error:
        taken = error.code in ("name_taken", "name_claimed")
        say(f"taken {name}" if taken else f"failed {name} {error}")
        return
    locks[name] = lock
    try:
        say(f"held {name} {lock.token} {time.monotonic_ns()}")
        await lock.wait_lost()
        say(f"lost {name} {time.monotonic_ns()} {lock.cause}")
        await asyncio.Event().wait()
    finally:
        await lock.release()


async def end_attempt(task: asyncio.Task[None] | None, report: str) -> None:
    if task is not None:
        task.cancel()
        await asyncio.wait([task])
    say(report)


async def run_locks(ttl: float, timeout: float) -> None:
    attempts: dict[str, asyncio.Task[None]] = {}
    locks: dict[str, callsign.AsyncLock] = {}
    async with (callsign.AsyncClient(timeout=timeout) as client,
                client.session(ttl=ttl) as session, asyncio.TaskGroup() as group):
        say("ready")
        while line := await asyncio.to_thread(sys.stdin.readline):
            verb, name, *rest = line.split()
            if verb == "save":
                group.create_task(save(locks[name], rest[0]))
            elif verb == "load":
                await load(client, name)
            elif verb in ("lock", "try"):
                attempts[name] = group.create_task(attempt(session, verb, name, locks))
            else:
                outcome = {"cancel": "cancelled", "release": "released"}[verb]
                group.create_task(end_attempt(attempts.pop(name, None), f"{outcome} {name}"))
        for task in attempts.values():
            task.cancel()


async def look_up(client: callsign.AsyncClient, name: str) -> None:
    try:
        await client.get(name)
        say(f"found {name}")
    except callsign.NotFound:
        say(f"not_found {name}")
    except callsign.Error as error:
        say(f"failed {name} {error}")


async def run_lookups(timeout: float) -> None:
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async with callsign.AsyncClient(timeout=timeout) as client, asyncio.TaskGroup() as group:
        say("ready")
        async for line in lines:
            group.create_task(look_up(client, line.decode().strip()))


async def write(client: callsign.AsyncClient, words: list[str]) -> None:
    match words:
        case ["put", name, process]:
            await client.put(name, 1, int(process))
        case ["remove", name]:
            await client.remove(name)
        case ["set", key, text]:
            await client.set_value(key, text.encode())
        case _:
            sys.exit(__doc__)


async def run_writes() -> None:
    async with callsign.AsyncClient(timeout=WRITE_TIMEOUT) as client:
        say("ready")
        while line := await asyncio.to_thread(sys.stdin.readline):
            *words, timeout_ms = line.split()
            try:
                async with asyncio.timeout(int(timeout_ms) / 1000):
                    await write(client, words)
                say("ok")
            except TimeoutError:
                say("unknown")
            except callsign.Error as error:
                say(describe_failure(error))


def describe_settings() -> str:
    """Does not connect."""
    try:
        settings = callsign.Settings.load()
        callsign.AsyncClient(settings)
    except callsign.ConfigError as error:
        return f"refused {error}"
    files = (settings.token_file, settings.ca, settings.cert, settings.key)
    return "\t".join([",".join(settings.endpoints), *(str(file or "") for file in files),
                      str(settings.insecure_token).lower()])


def run(arguments: list[str]) -> str:
    if arguments == ["settings"]:
        return describe_settings()
    timeout = int(os.environ.get("DRIVER_TIMEOUT_MS", "5000")) / 1000
    try:
        if arguments[:1] == ["locks"]:
            asyncio.run(run_locks(int(arguments[1]) / 1000, timeout))
            sys.exit(0)
        if arguments == ["lookups"]:
            asyncio.run(run_lookups(timeout))
            sys.exit(0)
        if arguments == ["writes"]:
            asyncio.run(run_writes())
            sys.exit(0)
        with callsign.Client(timeout=timeout) as client:
            return call(client, arguments)
    except callsign.Error as error:
        return describe_failure(error)


def run_many() -> None:
    """Saves the start of an interpreter for each command."""
    for line in sys.stdin:
        directory, variables, arguments = json.loads(line)
        os.chdir(directory)
        os.environ.clear()
        os.environ.update(variables)
        say(run(arguments))


if __name__ == "__main__":
    if sys.argv[1:] == ["many"]:
        run_many()
    else:
        say(run(sys.argv[1:]))
