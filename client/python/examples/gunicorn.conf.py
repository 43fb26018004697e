"""Registers each worker until it is told to stop: ADDRESS=HOST:PORT gunicorn lookup:app"""

import os
import threading
import time
from typing import Any

import callsign

bind = os.environ["ADDRESS"]


def keep_name(worker: Any) -> None:
    while worker.alive:
        try:
            with callsign.Client() as client, client.session(address=bind) as session:
                session.put(f"web/{session.node_id}")
                while worker.alive:  # gunicorn has no hook for SIGTERM
                    time.sleep(0.1)
        except callsign.Error as error:
            worker.log.warning("not registered: %s", error)
            time.sleep(1)


def post_worker_init(worker: Any) -> None:
    threading.Thread(target=keep_name, args=[worker]).start()


def worker_int(worker: Any) -> None:
    raise SystemExit(0)  # gunicorn would raise it later, which can interrupt the wait for keep_name


def worker_exit(server: Any, worker: Any) -> None:
    worker.alive = False  # also after an error
