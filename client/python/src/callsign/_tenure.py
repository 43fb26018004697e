"""What locks and leaderships have in common: the time in which a holder may work, and its node."""

import asyncio
import contextlib
import dataclasses
import logging
import os
import socket
from collections.abc import AsyncIterator, Mapping
from typing import Any

from . import _requests
from ._activity import Scope
from ._errors import Error, OutcomeUnknown, Unavailable
from ._system import backoff, now
from ._transport import Request, Transport

HEARTBEATS = 6  # per lease TTL, so that a tenure outlasts an election of replicas
_ATTRIBUTES_MAX = 16
_ATTRIBUTES_BYTES_MAX = 1024
_ATTRIBUTE_OVERHEAD = 3  # bytes that each one counts in addition to its key and value


class Tenure:
    """The time of one holder. It ends `margin` before `deadline`, which moves only with proof."""

    def __init__(self, scope: Scope, margin: float) -> None:
        self.token = 0  # the name is not granted yet
        self.deadline = 0.0
        self.begun = False  # the program may work
        self.lost = False  # any thread may set this
        self.ended: asyncio.Future[None] = scope.transport.loop.create_future()
        self._margin = margin

    def time_left(self) -> float:
        """Once the work has begun, a result of 0 is final. Any thread may call this."""
        left = self.deadline - self._margin - now()
        if left <= 0 and self.begun:
            self.lost = True
        if self.lost:
            return 0.0
        return max(left, 0.0)

    def extend(self, deadline: float) -> None:
        if self.begun and self.time_left() == 0:
            self.lose()  # the proof is too late
        self.deadline = max(self.deadline, deadline)

    def lose(self) -> None:
        self.lost = True
        if not self.ended.done():
            self.ended.set_result(None)

    def run_out(self) -> None:
        """For a program that has cancelled all tasks: its work has the rest of the time to end."""
        self.ended.get_loop().call_later(self.time_left(), self.lose)

    @contextlib.asynccontextmanager
    async def limit(self, lost: Error) -> AsyncIterator[None]:
        """Cancels the body when the tenure ends, and raises `lost`."""
        limit, inside = asyncio.timeout(None), True

        def on_ended(_: object) -> None:
            if inside:
                limit.reschedule(0)

        if self.time_left() == 0:  # the event loop was blocked since the grant
            raise lost
        try:
            async with limit:
                self.ended.add_done_callback(on_ended)
                yield
        except TimeoutError as error:
            if not limit.expired():
                raise
            raise lost from error
        finally:
            inside = False


class History:
    """Notices a restored or rebuilt cluster, which may not know holders that still work."""

    def __init__(self, ttl: float) -> None:
        self.others_end = 0.0  # when the leases from before the last break have ended
        self._ttl = ttl
        self._revision = 0

    def history_changed(self, request: Request[Any]) -> bool:
        """Whether the response belongs to another history than the one before."""
        before = self._revision
        self._revision = _requests.revision_of(request) or before
        advance = self._revision - before
        changed = before != 0 and (advance < 0 or advance >= _requests.RESTORE_REVISIONS_MIN)
        if changed:
            self.others_end = now() + self._ttl
        return changed


def check_margin(margin: float | None, ttl: float) -> float:
    if margin is None:
        return ttl / 10
    if not 0 <= margin <= ttl / 3:
        raise ValueError("the margin is 0 to a third of the ttl")
    return margin


def with_identity(attributes: Mapping[str, str]) -> dict[str, str]:
    """Adds the host name and pid for operators, if the limits of a node permit."""
    host = socket.gethostname().encode(errors="replace").decode()
    extended = {"callsign.host": host, "callsign.pid": str(os.getpid()), **attributes}
    size = sum(len(f"{key}{value}".encode(errors="replace")) for key, value in extended.items())
    size += len(extended) * _ATTRIBUTE_OVERHEAD
    if len(extended) > _ATTRIBUTES_MAX or size > _ATTRIBUTES_BYTES_MAX:
        return dict(attributes)
    return extended


async def send_last(scope: Scope, requests: list[Request[Any]], timeout: float) -> None:
    """Sends the requests that end a node. An outage defers them until the client is closed."""
    if not await _try_last(scope, requests, timeout) and not scope.transport.closed:
        scope.log(logging.INFO, "a node is not removed yet, and its lease may be left to expire")
        scope.transport.spawn(_send_after_outage(scope, requests))


async def send_last_late(scope: Scope, requests: list[Request[Any]]) -> None:
    """Like `send_last`, but with its own connection, so it works after the client is closed."""
    own = dataclasses.replace(scope, transport=Transport(scope.transport.target))
    try:
        await send_last(own, requests, scope.timeout)
    finally:
        await own.transport.close()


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
