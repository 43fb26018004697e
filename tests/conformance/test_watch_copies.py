"""The copy of each watch equals a list. CALLSIGN_CONFORMANCE_ROUNDS is the number of seeds."""

import os

import copy_scene
import drivers
import pytest

import fixtures

ROUNDS = int(os.environ.get("CALLSIGN_CONFORMANCE_ROUNDS", "1"))


@pytest.mark.parametrize("seed", fixtures.seeds(ROUNDS))
def test_each_copy_equals_a_list(run_isolated, folder, seed: int) -> None:
    run_isolated(copy_scene.__file__, folder, str(seed))


@pytest.mark.parametrize("client", drivers.SMALL)
@pytest.mark.parametrize("seed", fixtures.seeds(ROUNDS))
def test_the_copy_of_a_small_client_equals_a_list(run_isolated, folder, seed: int, client) -> None:
    run_isolated(copy_scene.__file__, folder, str(seed), client)
