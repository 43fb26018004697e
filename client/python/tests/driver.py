"""The Python client for the conformance suite. It uses only the public API.

driver.py put NAME NODE PROCESS [if-absent] | get NAME | remove NAME | list PREFIX
driver.py watch PREFIX | elect NAME TTL_MS
"""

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


def main() -> None:
    timeout = int(os.environ.get("DRIVER_TIMEOUT_MS", "5000")) / 1000
    try:
        with callsign.Client(timeout=timeout) as client:
            say(call(client, sys.argv[1:]))
    except callsign.NotFound:
        say("not_found")
    except (callsign.Refused, callsign.ConfigError) as error:
        say(f"refused {error.code}")
    except callsign.Unavailable:
        say("unavailable")
    except callsign.OutcomeUnknown:
        say("unknown")


if __name__ == "__main__":
    main()
