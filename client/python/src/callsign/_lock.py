"""The locks of a session, as the program sees them. `_tickets` has the protocol."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Generator, Iterable
from types import TracebackType
from typing import Any, Self

from . import _requests
from ._activity import Scope
from ._errors import Cause, Error, LockLost
from ._lock_requests import ITEMS_MAX
from ._model import Guard
from ._tenure import CAUSES, during
from ._tickets import Ticket
from ._values import GuardedWrites


class AsyncGuard:
    """What a lock and a set of locks have in common: tickets that are released together."""

    def __init__(
        self, scope: Scope, names: Iterable[str], margin: float, acquire: Callable[[Ticket], None],
        release: Callable[[Ticket], asyncio.Future[None] | None],
    ) -> None:
        self._names = sorted({_requests.check_name(name) for name in names})
        if not self._names:
            raise ValueError("at least one name is needed")
        self._scope, self._margin, self._acquire, self._release = scope, margin, acquire, release
        self._tickets: list[Ticket] = []  # in the order of `_names`
        self._releases: set[asyncio.Future[None]] = set()  # without a response yet
        self._entry: dict[str, object] = {}  # because `setdefault` is atomic
        self._block = contextlib.AsyncExitStack()

    @property
    def time_left(self) -> float:
        """How long the lock lasts unless the name is taken away. 0 is final."""
        if self._scope.transport.inherited:
            return 0.0
        return min(ticket.time_left() for ticket in self._tickets)

    @property
    def held(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self.time_left > 0

    @property
    def cause(self) -> Cause | None:
        """Why the lock has ended, or None while it is held."""
        if self._scope.transport.inherited:
            return "closed"
        return self._weakest().cause

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the loss or the release. Returns False if the lock lasts beyond `timeout`."""
        if self.held:
            ends = [ticket.ended for ticket in self._tickets]
            await asyncio.wait(ends, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        return not self.held

    async def release(self) -> None:
        """States that the work has stopped, and waits until the cluster has freed the name.

        It never fails, and may be repeated. If it is cancelled, or the client's timeout passes,
        the session completes it in the background.
        """
        transport = self._scope.transport
        if transport.inherited:
            return
        if asyncio._get_running_loop() is not transport.loop:  # called by the garbage collector
            with contextlib.suppress(RuntimeError):
                transport.loop.call_soon_threadsafe(self._request_release)
            return
        self._request_release()
        if self._releases:
            await asyncio.wait(self._releases, timeout=self._scope.timeout)

    async def __aenter__(self) -> Self:
        if not self._enter(object()):
            raise self._entry_error()
        async with contextlib.AsyncExitStack() as block:
            block.push_async_callback(self.release)
            if not self.held:
                raise self._loss()
            await block.enter_async_context(during(self._tickets, self._loss))
            self._block = block.pop_all()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._block.__aexit__(kind, error, traceback)

    def _enter(self, block: object) -> bool:
        """Whether this is the first `with` block, which alone may run and release."""
        return self._entry.setdefault("block", block) is block

    def _entry_error(self) -> Exception:
        if self.held:
            return RuntimeError("a lock serves one `with` block: call the session for each block")
        return self._loss()

    def _weakest(self) -> Ticket:
        """Returns a ticket that was lost, if there is one."""
        lost = (ticket for ticket in self._tickets if ticket.cause not in (None, "released"))
        return next(lost, self._tickets[0])

    def _loss(self) -> LockLost:
        name, cause = self._weakest().key.name, self.cause
        assert cause is not None
        error = LockLost("lock_lost", f"no longer holds {name!r}: {CAUSES[cause]}")
        error.cause = cause
        return error

    def _awaited_name(self) -> str:
        """After a failed `_take`, the name that was not granted."""
        names = (ticket.key.name for ticket in self._tickets if not ticket.begun)
        return next(names, self._names[0])

    def _request_release(self, first: int = 0) -> None:
        for ticket in self._tickets[first:]:
            released = self._release(ticket)
            if released is not None:
                self._releases.add(released)
                released.add_done_callback(self._releases.discard)

    async def _take(self, once: bool) -> None:
        """Acquires all names. After an exception, the caller must request the release."""
        error = await self._take_next(len(self._names), once)
        if error:
            raise error

    async def _take_next(self, count: int, once: bool) -> Error | None:
        """Asks for the next names together. Returns the error of the first that is refused."""
        first = len(self._tickets)
        for name in self._names[first:first + count]:
            ticket = Ticket(self._scope, name, self._margin, once)
            self._tickets.append(ticket)
            self._acquire(ticket)
        for ticket in self._tickets[first:]:
            await ticket.decided.wait()
            if ticket.error:
                return ticket.error
        return None


class AsyncLock(AsyncGuard, GuardedWrites):
    """The right to work as the only holder of a name, for a limited time that is renewed.

    `async with` releases it at the end. If it is lost before, the body is cancelled and `LockLost`
    is raised. A lost lock also needs its release, for which the next holder waits. The object is
    one grant, and serves one such block.

    A process can be suspended between a check and its next step. So pass `token` to everything
    that the holder changes, and refuse tokens there that are lower than one seen before.
    """

    @property
    def name(self) -> str:
        """The name that is locked."""
        return self._names[0]

    @property
    def token(self) -> int:
        """The fencing token. Each later holder has a higher one."""
        return self._tickets[0].token

    @property
    def guard(self) -> Guard:
        """The operation that guards a batch."""
        return self._tickets[0].guard(self.name)


class AsyncLockSet(AsyncGuard):
    """Several locks that are used like one `AsyncLock`. It is held while all of them are."""

    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token of each name."""
        return {ticket.key.name: ticket.token for ticket in self._tickets}

    async def _take(self, once: bool) -> None:
        if once:
            await super()._take(once)
            return
        while True:
            await self._take_in_order()
            if self.held:
                return
            self._keep_first(0)

    async def _take_in_order(self) -> None:
        """Returns when all names are acquired, or one is lost again.

        It waits for a name only while it holds no later one, so callers cannot form a cycle.
        Tries never wait, so they can share requests.
        """
        count = ITEMS_MAX
        while len(self._tickets) < len(self._names):
            if await self._take_next(count, once=True) is None:
                count *= 2
                continue
            self._keep_first([ticket.begun for ticket in self._tickets].index(False))
            if not await self._await_next():
                return
            count = 1  # the next names are probably taken as well

    async def _await_next(self) -> bool:
        """Queues for the next name. Returns False if an earlier one is lost meanwhile."""
        try:
            async with during(self._tickets.copy(), self._loss):
                error = await self._take_next(1, once=False)
        except LockLost:
            return False
        if error:
            raise error
        return True

    def _keep_first(self, count: int) -> None:
        self._request_release(count)
        del self._tickets[count:]


class Acquisition[G: AsyncGuard](Coroutine[Any, Any, G]):
    """A coroutine that returns a lock. `async with` accepts it without `await`."""

    def __init__(self, coroutine: Coroutine[Any, Any, G]) -> None:
        self._coroutine = coroutine

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *arguments: Any) -> Any:
        return self._coroutine.throw(*arguments)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, G]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> G:
        self._lock = await self._coroutine
        return await self._lock.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._lock.__aexit__(kind, error, traceback)
