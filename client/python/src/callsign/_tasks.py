"""The start and cancellation of tasks and waits."""

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any

from ._system import now


class Cleanup(asyncio.Task[None]):
    """A task that ignores cancellation, also that by `asyncio.run`. It must end by itself."""

    def cancel(self, msg: object = None) -> bool:
        return False


def start_now[T](coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts a task, which runs up to its first wait within this call."""
    return asyncio.Task(coroutine, loop=asyncio.get_running_loop(), eager_start=True)


async def cancel_all(*tasks: asyncio.Task[Any]) -> None:
    """Cancels tasks, and waits until they have ended."""
    running = [task for task in tasks if task.cancel()]
    if running:
        await asyncio.wait(running)


async def acquire(lock: asyncio.Lock | asyncio.Semaphore, deadline: float) -> bool:
    """Returns False if the deadline has come first."""
    try:
        async with asyncio.timeout(deadline - now()):
            return await lock.acquire()
    except TimeoutError:
        return False


async def wait_at_most(event: asyncio.Event, seconds: float) -> None:
    if not event.is_set():
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await event.wait()
