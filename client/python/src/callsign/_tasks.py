"""The cancellation of tasks."""

import asyncio
from typing import Any


class Cleanup(asyncio.Task[None]):
    """A task that ignores cancellation, also that by `asyncio.run`. It must end by itself."""

    def cancel(self, msg: object = None) -> bool:
        return False


async def cancel_all(*tasks: asyncio.Task[Any]) -> None:
    """Cancels tasks, and waits until they have ended."""
    running = [task for task in tasks if task.cancel()]
    if running:
        await asyncio.wait(running)
