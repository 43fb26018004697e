"""A correct ledger that prints through a child: logs_by_child.py exits|replaces

If that child is stopped, the ledger kills it after some steps, and exits or replaces it.
"""

import os
import subprocess
import sys

import ledger

STOPPED_STEPS_MAX = 5


class LogsByChild(ledger.Correct):
    def __init__(self):
        self.terminal = os.dup(1)
        self.start_logger()

    def start_logger(self):
        self.logger = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=self.terminal)
        os.dup2(self.logger.stdin.fileno(), 1)
        self.stopped_steps = 0

    def is_logger_stopped(self):
        options = os.WSTOPPED | os.WNOHANG | os.WNOWAIT
        return os.waitid(os.P_PID, self.logger.pid, options) is not None

    def step(self, lock):
        super().step(lock)
        if self.is_logger_stopped():
            self.stopped_steps += 1
        if self.stopped_steps < STOPPED_STEPS_MAX:
            return
        self.logger.kill()
        if sys.argv[1] == "exits":
            sys.exit(3)
        self.start_logger()


LogsByChild().main()
