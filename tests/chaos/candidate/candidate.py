"""Competes for names with the Python client, as main.go does with the Go client.

candidate.py lead NAME...    with Client.lead
candidate.py lock NAME...    with Session.lock, two at a time
"""

import concurrent.futures
import contextlib
import os
import random
import sys
import time

import callsign

# main.go explains these.
ENV_ID = 1
TTL = 3.0
STEP = 0.02
WIND_DOWN = 0.2
SHORT_TURN_MAX = 0.2
LONG_TURN = 2 * TTL
LONG_SHARE = 0.4
PATIENCE_MAX = 3 * TTL
REST_MAX = 1.5
LOCKS_AT_ONCE = 2
REPORTED_NAME = "reported"
FAILURE_SHARE = 0.4
EXIT_UNAVAILABLE = 4


class PlannedError(Exception):
    pass


def say(event, name, node, token, now):
    # In one piece, because another thread prints too.
    sys.stdout.buffer.write(f"{event} {token} {int(now * 1e9)} {name} {node}\n".encode())
    sys.stdout.buffer.flush()


def announce(event, name, token):
    say(event, name, 0, token, time.monotonic())


def next_name(names):
    time.sleep(random.uniform(0, REST_MAX))
    return random.choice(names)


def work(name, node, token, holds):
    end = time.monotonic() + STEP + random.uniform(0, SHORT_TURN_MAX)
    if name != REPORTED_NAME and random.random() < LONG_SHARE:
        end += LONG_TURN
    allowed = 0
    while (now := time.monotonic()) < end:
        if holds():
            allowed = now + WIND_DOWN
        if now >= allowed:
            return
        say("works", name, node, token, now)
        time.sleep(STEP)


def finish(name, leader):
    if not leader.leading:
        announce("stops", name, leader.token)
    elif random.random() < FAILURE_SHARE:
        announce("fails", name, leader.token)
        raise PlannedError("secret")
    else:
        announce("succeeds", name, leader.token)


def lead_once(client, name):
    patience = random.uniform(0, PATIENCE_MAX)
    with contextlib.suppress(PlannedError), client.lead(name, ttl=TTL, wait=patience) as leader:
        token = leader.token
        work(name, 0, token, lambda: leader.leading)
        finish(name, leader)
    announce("left", name, token)


def lead_forever(client, names):
    while True:
        with contextlib.suppress(TimeoutError):
            lead_once(client, next_name(names))


def lock_once(session, name):
    with session.lock(name, wait=random.uniform(0, PATIENCE_MAX)) as lock:
        work(name, session.node_id, lock.token, lambda: lock.held)


def lock_until_ended(session, names):
    try:
        while True:
            # The operator can take the lock away between its grant and the start of the block.
            with contextlib.suppress(TimeoutError, callsign.LockLost):
                lock_once(session, next_name(names))
    except callsign.Error as error:
        if error.code not in ("closed", "incarnation_ended"):
            raise


def lock_forever(client, names):
    """Returns when the operator has ended the session."""
    with client.session(ttl=TTL) as session, concurrent.futures.ThreadPoolExecutor() as threads:
        tasks = [threads.submit(lock_until_ended, session, names) for _ in range(LOCKS_AT_ONCE)]
        for task in concurrent.futures.as_completed(tasks):
            if error := task.exception():
                sys.excepthook(type(error), error, error.__traceback__)
                os._exit(1)  # the other thread would continue


def main():
    compete = {"lead": lead_forever, "lock": lock_forever}[sys.argv[1]]
    try:
        with callsign.Client(env_id=ENV_ID) as client:
            compete(client, sys.argv[2:])
    except (callsign.Unavailable, callsign.OutcomeUnknown):
        sys.exit(EXIT_UNAVAILABLE)


if __name__ == "__main__":
    main()
