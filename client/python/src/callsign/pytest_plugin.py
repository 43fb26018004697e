"""The fixture `callsign_sandbox`. pytest loads this module when the package is installed."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .testing import Sandbox


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "callsign_sandbox(replicas, secure, daemon_options): options of the sandbox"
    )


@pytest.fixture
def callsign_sandbox(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator["Sandbox"]:  # noqa: UP037 (pytest may evaluate it)
    """A new callsign cluster with methods for faults. The CALLSIGN_* variables lead to it."""
    from .testing import Sandbox  # only now, because it imports asyncio and ssl

    marker = request.node.get_closest_marker("callsign_sandbox")
    if marker:
        sandbox = Sandbox(*marker.args, **marker.kwargs)
    else:
        sandbox = Sandbox()
    with sandbox:
        for name, value in sandbox.environ.items():
            monkeypatch.setenv(name, value)
        yield sandbox
