"""These tests use all fixtures and hooks of tests/lib/fixtures.py, and those of the helpers."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from fixtures import *  # noqa: E402, F403
from helpers.browser import browser, page  # noqa: E402, F401
from helpers.catchup import new_scene  # noqa: E402, F401
from helpers.singletons import follower  # noqa: E402, F401
