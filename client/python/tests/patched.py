"""The program of test_patching.py: patched.py LIBRARY WAY ENV_ID"""

import gc
import importlib
import os
import signal
import sys
import threading
import time
from _thread import start_new_thread
from typing import Any

LIMIT = 60
library, way, env_id = sys.argv[1:]
green: Any = importlib.import_module(library)


def patch(**options: bool) -> None:
    if library == "gevent":
        importlib.import_module("gevent.monkey").patch_all(**options)
    else:
        green.monkey_patch(**options)


def connect() -> Any:
    return importlib.import_module("callsign").Client(env_id=int(env_id), timeout=LIMIT)


def result_of(greenlet: Any) -> Any:
    return greenlet.get() if library == "gevent" else greenlet.wait()


def start() -> Any:
    if way in ("first", "real_threads"):
        patch(**({} if way == "first" else {"thread": False}))
        return connect()
    client = connect()
    if way == "after_import":
        patch()
    elif way == "running":
        with client.elect("early") as election:
            client.get("early", wait=30)
            patch()
        assert election.wait(0)
    else:  # as gunicorn with --preload
        client.list()
        if os.fork():
            sys.exit(os.wait()[1] != 0)
        if library == "eventlet":
            green.hubs.use_hub()
        patch()
    return client


def check_elections(client: Any) -> None:
    elected = threading.Event()
    with client.elect("job", ttl=600, on_elected=lambda _: elected.set()) as election:
        assert elected.wait(LIMIT) and election.leading
    # The thread that starts this one ends immediately.
    elections: list[Any] = []
    start_new_thread(lambda: elections.append(client.elect("job", ttl=600)), ())
    while not (elections and elections[0].leading):
        time.sleep(0.02)
    elections[0].resign()
    assert elections[0].wait(LIMIT)


def check_greenlets(client: Any) -> None:
    counter = [0]

    def count() -> None:
        with session.lock("counter"):
            value = counter[0]
            green.sleep(0.001)
            counter[0] = value + 1

    with client.session(ttl=600) as session:
        with session.lock("counter"), green.Timeout(0.05, False):
            session.lock("counter")
        for greenlet in [green.spawn(count) for _ in range(10)]:
            result_of(greenlet)
    assert counter == [10]


def check_sockets(client: Any) -> None:
    """The client's thread must not need a hub."""
    client.list()
    patched = importlib.import_module("socket")
    families = {one.family for one in gc.get_objects() if type(one) is patched.socket}
    assert families <= {patched.AF_UNIX}


def check_busy_greenlet(client: Any) -> None:
    """Heartbeats continue while the hub does not run."""
    with client.session(ttl=1) as session:
        before = session.time_left
        while (left := session.time_left) <= before:
            before = left


def check_signal(client: Any) -> None:
    signal.signal(signal.SIGALRM, lambda *_: sys.exit())
    with client.lead("job", ttl=600) as leader:
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            leader.wait_lost()
        except SystemExit:
            assert leader.leading


def check_descriptors() -> None:
    files = len(os.listdir("/proc/self/fd"))
    for _ in range(8):
        with connect() as other:
            assert other.list() == []
    gc.collect()
    assert len(os.listdir("/proc/self/fd")) < files + 8


with start() as own:
    check_elections(own)
    check_greenlets(own)
    check_sockets(own)
    check_busy_greenlet(own)
    check_signal(own)
    check_descriptors()
print("ok")
