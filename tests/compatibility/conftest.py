"""The promises to the last release. These tests use all fixtures of tests/lib/fixtures.py."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from fixtures import *  # noqa: E402, F403
from helpers.catchup import new_scene  # noqa: E402, F401
