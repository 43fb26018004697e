"""Keeps the background load of a test from taking all CPU time."""

import time

BURST_S = 0.2
PAUSE_S = 0.03


class Pace:
    """Clients run at full speed while the test waits for their progress, and for BURST_S more,
    so that the next fault finds requests in flight. Otherwise they pause between requests."""

    def __init__(self):
        self.hurry()

    def hurry(self):
        self._burst_ends = time.monotonic() + BURST_S

    def wait(self, stopping):
        """Waits until the next request is due. Returns False if the event `stopping` is set."""
        if time.monotonic() > self._burst_ends:
            stopping.wait(PAUSE_S)
        return not stopping.is_set()
