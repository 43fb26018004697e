"""Registers a worker. One worker is elected and follows all: example.py NAME ADDRESS"""

import signal
import sys

import callsign


def schedule(client: callsign.Client) -> None:
    with client.lead("scheduler") as leader, client.watch("workers/", during=leader) as watch:
        for event in watch:
            print(leader.token, event.kind, sorted(watch.entries), flush=True)


name, address = sys.argv[1:]
signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # leaves the with blocks, which release
with callsign.Client() as client:
    while True:
        try:
            with client.session(address=address) as session:
                session.put(f"workers/{name}")
                while True:
                    schedule(client)
        except (callsign.Unavailable, callsign.OutcomeUnknown) as error:
            print("retrying:", error, file=sys.stderr)
