"""A lock of a session, as the program sees it. `_tickets` has the protocol."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Generator
from types import TracebackType
from typing import Any, Self

from ._activity import Scope
from ._errors import LockLost
from ._tickets import Ticket


class AsyncLock:
    """The right to work as the only holder of a name, for a limited time that is renewed.

    `async with` releases it at the end. If it is lost before, the body is cancelled and `LockLost`
    is raised. A lost lock also needs its release, for which the next holder waits.

    A process can be suspended between a check and its next step. So pass `token` to everything
    that the holder changes, and refuse tokens there that are lower than one seen before.
    """

    def __init__(
        self, scope: Scope, ticket: Ticket, release: Callable[[Ticket], asyncio.Future[None] | None]
    ) -> None:
        self._scope, self._ticket, self._release = scope, ticket, release
        self._released: asyncio.Future[None] | None = None
        self._block = contextlib.AsyncExitStack()

    @property
    def name(self) -> str:
        """The name that is locked."""
        return self._ticket.key.name

    @property
    def token(self) -> int:
        """The fencing token. Each later holder has a higher one."""
        return self._ticket.token

    @property
    def time_left(self) -> float:
        """How long the lock lasts unless the name is taken away. 0 is final."""
        if self._scope.transport.inherited:
            return 0.0
        return self._ticket.time_left()

    @property
    def held(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self.time_left > 0

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the loss or the release. Returns False if the lock lasts beyond `timeout`."""
        if self.held:
            await asyncio.wait([self._ticket.ended], timeout=timeout)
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
        if self._released is not None and not self._released.done():
            await asyncio.wait([self._released], timeout=self._scope.timeout)

    def _request_release(self) -> None:
        if self._released is None:
            self._released = self._release(self._ticket)

    async def __aenter__(self) -> Self:
        lost = LockLost("lock_lost", f"no longer holds {self.name!r}")
        async with contextlib.AsyncExitStack() as block:
            block.push_async_callback(self.release)
            await block.enter_async_context(self._ticket.limit(lost))
            self._block = block.pop_all()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._block.__aexit__(kind, error, traceback)


class Acquisition(Coroutine[Any, Any, AsyncLock]):
    """A coroutine that returns a lock. `async with` accepts it without `await`."""

    def __init__(self, coroutine: Coroutine[Any, Any, AsyncLock]) -> None:
        self._coroutine = coroutine

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *arguments: Any) -> Any:
        return self._coroutine.throw(*arguments)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, AsyncLock]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> AsyncLock:
        self._lock = await self._coroutine
        return await self._lock.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._lock.__aexit__(kind, error, traceback)
