"""Registers a worker. One worker is elected and follows all: example.py NAME ADDRESS"""

import sys

import callsign

name, address = sys.argv[1:]
with callsign.Client() as client, client.session(address=address) as session:
    session.put(f"workers/{name}")
    while True:
        with client.lead("scheduler") as leader, client.watch("workers/", during=leader) as watch:
            for event in watch:
                print(leader.token, event.kind, sorted(watch.entries), flush=True)
