"""The Python client for the conformance suite. It uses only the public API.

driver.py put NAME NODE PROCESS [if-absent] | get NAME | remove NAME | list PREFIX
driver.py watch PREFIX | elect NAME TTL_MS | settings
driver.py many      reads lines of JSON: [DIRECTORY, VARIABLES, ARGUMENTS]
"""

import json
import os
import signal
import sys
import time

import callsign

WORK_PERIOD = 0.02


def describe(entry: callsign.Entry) -> str:
    return f"{entry.node_id} {entry.process_id} {entry.revision}"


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
        case ["watch", prefix]:
            watch(client, prefix)
        case ["elect", name, ttl_ms]:
            elect(client, name, int(ttl_ms) / 1000)
    sys.exit(__doc__)


def say(line: str) -> None:
    """Writes a line in one piece, so that a signal cannot split it."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def watch(client: callsign.Client, prefix: str) -> None:
    with client.watch(prefix) as events:
        for event in events:
            if event.entry is None:
                say("synced")
            elif event.kind == "put":
                say(f"put {event.name} {describe(event.entry)}")
            else:
                say(f"remove {event.name} {event.revision}")


def elect(client: callsign.Client, name: str, ttl: float) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    while True:
        with client.lead(name, ttl=ttl) as leader:
            while True:
                moment = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
                if not leader.leading:
                    break
                say(f"work {leader.token} {moment}")
                time.sleep(WORK_PERIOD)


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
        with callsign.Client(timeout=timeout) as client:
            return call(client, arguments)
    except callsign.NotFound:
        return "not_found"
    except (callsign.Refused, callsign.ConfigError) as error:
        return f"refused {error.code}"
    except callsign.Unavailable:
        return "unavailable"
    except callsign.OutcomeUnknown:
        return "unknown"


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
