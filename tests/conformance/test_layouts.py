"""No fault of one replica costs a lock, in any client, however it reaches the cluster.

CALLSIGN_LAYOUT_SEEDS is the number of seeds. layouts.py has the table.
"""

import os

import layouts
import pytest

import fixtures

SEEDS = int(os.environ.get("CALLSIGN_LAYOUT_SEEDS", "1"))


@pytest.mark.parametrize("fault", layouts.FAULTS)
@pytest.mark.parametrize("seed", fixtures.seeds(SEEDS))
def test_no_single_fault_costs_a_lock(folder, run_isolated, seed, fault):
    run_isolated(layouts.__file__, folder, fault, seed)
