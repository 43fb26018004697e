"""Programs with a wrong wall clock.

The library is preloaded without the command `faketime`. That command fails if a killed process with
the same pid has left its semaphore in /dev/shm.
"""

import glob
import os

import pytest


def faked(setting):
    """The words before a command that runs with this variable of libfaketime."""
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries:
        pytest.skip("libfaketime is not installed: tools/install-deps test")
    sanitizer = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    return ["env", f"LD_PRELOAD={libraries[0]}", f"ASAN_OPTIONS={sanitizer}",
            "FAKETIME_CACHE_DURATION=1", setting, "FAKETIME_DONT_FAKE_MONOTONIC=1"]


def shifted(offset):
    """The words before a command whose wall clock is wrong, for example by "-3h"."""
    return faked(f"FAKETIME={offset}")
