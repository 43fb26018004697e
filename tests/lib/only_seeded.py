"""A plugin for pytest that keeps only the tests which CALLSIGN_SEED changes.

Such a test has the fixture `rng` or a parameter `seed`, or its module names the variable.
"""

import pytest


def is_seeded(item: pytest.Function) -> bool:
    if {"rng", "seed"} & set(item.fixturenames):
        return True
    if item.path.name.startswith("test_check_"):  # these test how ./check passes the variable
        return False
    return "CALLSIGN_SEED" in item.path.read_text()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    others = [item for item in items if not is_seeded(item)]
    config.hook.pytest_deselected(items=others)
    items[:] = [item for item in items if item not in others]
