"""Uploads modules of lunatic nodes."""

import random

HEADER = b"\0asm\1\0\0\0"
ANSWER_S = 60


def content(size=100_000, seed=1):
    return HEADER + random.Random(seed).randbytes(size - len(HEADER))


def post(replica, module):
    with replica.api(timeout=ANSWER_S) as one:
        return one.request("POST", "/module", module)


def add(replica, module):
    """Adds a module and returns its id."""
    answer = post(replica, module)
    assert answer.status == 200, answer
    return answer.json()["module_id"]
