"""The promises to the last release. These tests use all fixtures of tests/lib/fixtures.py, and the
drivers and checks of tests/conformance."""

import contextlib
import os
import pathlib
import sys

import pytest

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(TESTS / "lib"))
sys.path.append(str(TESTS / "conformance"))

from fixtures import *  # noqa: E402, F403
from helpers.catchup import new_scene  # noqa: E402, F401

# Otherwise OpenSSL parses the CAs of the system at each start of a driver.
os.environ["SSL_CERT_FILE"] = os.devnull


@pytest.fixture
def stack(folder):
    """It ends before the folder is removed."""
    with contextlib.ExitStack() as one:
        yield one
