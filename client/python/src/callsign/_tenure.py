"""What locks and leaderships have in common: the time in which a holder may work, and its node."""

import asyncio
import contextlib
import dataclasses
import logging
import math
import os
import re
import socket
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any

from . import _requests
from ._activity import Scope
from ._errors import Cause, Error, OutcomeUnknown, Unavailable
from ._model import Guard
from ._system import backoff, now
from ._transport import Request, Transport

HEARTBEATS = 6  # per TTL unless polls set the pace, so that a tenure outlasts a change of leader
CAUSES: dict[Cause, str] = {
    "removed": "the name was removed or replaced",
    "lease_ended": "the lease has ended",
    "no_proof": "the cluster has not confirmed it in time",
    "closed": "the session or client is closed, or belongs to the parent process",
    "released": "it was released",
}
_JUMP_MIN = 1.0  # smaller jumps of the wall clock are ignored
_JUMP_GRACE = 3.0  # what a jump leaves for a proof: it may be a correction during an election
_ATTRIBUTES_MAX = 16
_ATTRIBUTES_BYTES_MAX = 1024
_ATTRIBUTE_OVERHEAD = 3  # bytes that each one counts in addition to its key and value
_HOLDER_HOST = re.compile(r"[!-~]{1,128}")  # the replicas treat a longer host as unknown


class Tenure:
    """The time of one holder. It ends `margin` before `deadline`, which moves only with proof."""

    def __init__(self, scope: Scope, margin: float) -> None:
        self.token = 0  # the name is not granted yet
        self.deadline = 0.0
        self.proven = 0.0  # when the last heartbeat was sent that has extended the time
        self.begun = False  # the program may work
        self.ended: asyncio.Future[None] = scope.transport.loop.create_future()
        self._cause: Cause | None = None
        self.margin = self._full_margin = margin
        self._members = scope.transport.target.members
        self._cluster: str | None = None  # in which the work began

    @property
    def cause(self) -> Cause | None:
        """Why it has ended, or None. Any thread may read this."""
        self.time_left()
        return self._cause

    def time_left(self) -> float:
        """Once the work has begun, a result of 0 is final. Any thread may call this."""
        left = self.deadline - self.margin - now()
        if left <= 0 and self.begun and self._cause is None:
            self._cause = "no_proof"
        if self._cause:
            return 0.0
        return max(left, 0.0)

    def guard(self, name: str) -> Guard:
        return Guard(name, self.token, _cluster=self._cluster)

    def begin(self, name: str) -> None:
        self.begun, self._cluster = True, self._members.roster.cluster
        self._members.former_guards.discard(self.guard(name))  # clusters can give equal tokens

    def leave_cluster(self, name: str) -> None:
        """Ends the time before a move, and keeps the guarded changes from the new cluster."""
        self._members.former_guards.add(self.guard(name))
        self.lose("no_proof")

    def extend(self, renewed: float, ttl: float) -> None:
        """Takes the proof of a heartbeat that was sent at `renewed`."""
        if self.begun and self.time_left() == 0:
            self.lose("no_proof")  # the proof is too late
        if self._cause is None:
            self.proven = max(self.proven, renewed)
        self.deadline = max(self.deadline, renewed + ttl)
        self.margin = min(self._full_margin, ttl / 3)

    def shorten(self, renewed: float, ttl: float) -> None:
        """Keeps the deadline within a lease that another client may have shortened."""
        self.margin = min(self.margin, ttl / 3)
        self.deadline = min(self.deadline, renewed + ttl)

    def deduct(self, jump: float) -> None:
        """Counts a jump of the wall clock as time that has passed."""
        spare = max(self.time_left() - _JUMP_GRACE, 0.0)
        self.deadline -= min(jump, spare)

    def stop(self, cause: Cause) -> None:
        """Ends the time, but wakes no waiter. The first cause stays. Any thread may call this."""
        self._cause = self.cause or cause

    def lose(self, cause: Cause) -> None:
        self.stop(cause)
        if not self.ended.done():
            self.ended.set_result(None)

    def run_out(self) -> None:
        """For a program that has cancelled all tasks: its work has the rest of the time to end."""
        self.ended.get_loop().call_later(self.time_left(), self.lose, "no_proof")


@contextlib.asynccontextmanager
async def during(tenures: Sequence[Tenure], make_error: Callable[[], Error]) -> AsyncIterator[None]:
    """Cancels the body when one of the tenures ends, and raises the result of `make_error`."""
    limit, inside = asyncio.timeout(None), True

    def on_ended(_: object) -> None:
        if inside and not limit.expired():
            limit.reschedule(0)

    if any(tenure.time_left() == 0 for tenure in tenures):
        raise make_error()
    try:
        async with limit:
            for tenure in tenures:
                tenure.ended.add_done_callback(on_ended)
            yield
    except TimeoutError as error:
        if not limit.expired():
            raise
        raise make_error() from error
    finally:
        inside = False
        for tenure in tenures:
            tenure.ended.remove_done_callback(on_ended)


class History:
    """Notices a restored or rebuilt cluster, which may not know holders that still work."""

    def __init__(self, scope: Scope, ttl: float) -> None:
        self._members = scope.transport.target.members
        self._broken = -math.inf  # when the last break was noticed
        self._ttl = ttl
        self._revision = 0

    @property
    def others_end(self) -> float:
        """When the leases from before the last break or move have ended."""
        return max(self._broken, self._members.moved) + self._ttl

    def history_changed(self, request: Request[Any]) -> bool:
        """Whether the response belongs to another history than the one before."""
        before = self._revision
        self._revision = _requests.revision_of(request) or before
        advance = self._revision - before
        changed = before != 0 and (advance < 0 or advance >= _requests.RESTORE_REVISIONS_MIN)
        if changed:
            self._broken = now()
        return changed

    def note_grant(self, token: int) -> None:
        """A grant can be the first sign of a restore."""
        if self._revision and token - self._revision >= _requests.RESTORE_REVISIONS_MIN:
            self._revision = token
            self._broken = now()


class Jumps:
    """Notices that the wall clock jumps ahead.

    That is the only sign of a pause in which the lease clock stood still, as in a virtual machine.
    """

    def __init__(self) -> None:
        self.last = -math.inf  # when the last one was noticed
        self._lead = math.inf  # how far the wall clock was ahead of the lease clock, at most
        self.measure()

    def measure(self) -> float:
        """Returns the jump since the last call, or 0."""
        before = now()
        wall = time.time()
        after = now()  # so that an interruption of this thread is no jump
        jump = wall - after - self._lead
        self._lead = wall - before
        if jump < _JUMP_MIN:
            return 0.0
        self.last = after
        return jump


def check_margin(margin: float | None, ttl: float) -> float:
    if margin is None:
        return ttl / 10
    if not 0 <= margin <= ttl / 3:
        raise ValueError("the margin is 0 to a third of the ttl")
    return margin


def with_identity(attributes: Mapping[str, str]) -> dict[str, str]:
    """Adds the host name and pid for operators, if the limits of a node permit."""
    host = os.environ.get("CALLSIGN_HOLDER_HOST", "")
    if not _HOLDER_HOST.fullmatch(host):
        host = socket.gethostname().encode(errors="replace").decode()
    extended = {"callsign.host": host, "callsign.pid": str(os.getpid()), **attributes}
    size = sum(len(f"{key}{value}".encode(errors="replace")) for key, value in extended.items())
    size += len(extended) * _ATTRIBUTE_OVERHEAD
    if len(extended) > _ATTRIBUTES_MAX or size > _ATTRIBUTES_BYTES_MAX:
        return dict(attributes)
    return extended


async def send_last(scope: Scope, requests: list[Request[Any]], timeout: float) -> None:
    """Sends the requests that end a node. An outage defers them until the client is closed."""
    if not await _try_last(scope, requests, timeout):
        _defer_last(scope, requests)


async def send_last_late(scope: Scope, requests: list[Request[Any]]) -> None:
    """Like `send_last`, but with its own connection, so it works after the client is closed."""
    own = dataclasses.replace(scope, transport=Transport(scope.transport.target))
    try:
        if not await _try_last(own, requests, scope.timeout):
            _defer_last(scope, requests)
    finally:
        await own.transport.close()


def _defer_last(scope: Scope, requests: list[Request[Any]]) -> None:
    if not scope.transport.closed and not scope.closing:
        scope.log(logging.INFO, "a node is not removed yet, and its lease may be left to expire")
        scope.transport.spawn(_send_after_outage(scope, requests))


async def _send_after_outage(scope: Scope, requests: list[Request[Any]]) -> None:
    # A new leader of the cluster restarts the lease, so successors would wait for all of it.
    failures = 0
    while not await _try_last(scope, requests, scope.timeout):
        failures += 1
        await asyncio.sleep(backoff(failures))


async def _try_last(scope: Scope, requests: list[Request[Any]], timeout: float) -> bool:
    """Returns False if another attempt may succeed. All requests may be repeated."""
    for request in requests:
        try:
            await scope.send(request, timeout)
        except (Unavailable, OutcomeUnknown):
            return False
        except Error as error:
            scope.log(logging.INFO, f"a lease is left to expire: {error}")
    return True
