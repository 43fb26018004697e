"""No fault of one replica costs a lock, in any client, however it reaches the cluster.

CALLSIGN_LAYOUT_SEEDS is the number of seeds. layouts.py has the table.
"""

import os
import sys

import layouts
import layout_network as networks
import pytest

import cluster as clusters

SEEDS = int(os.environ.get("CALLSIGN_LAYOUT_SEEDS", "1"))


@pytest.mark.parametrize("fault", layouts.FAULTS)
@pytest.mark.parametrize("seed", range(1, SEEDS + 1))
def test_no_single_fault_costs_a_lock(folder, monkeypatch, seed, fault):
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    monkeypatch.setenv("PYTHONPATH", str(clusters.TOP / "tests/lib"), prepend=":")
    why = networks.why_unavailable()
    if why is not None:
        pytest.skip(f"needs user namespaces with networks of their own: {why}")
    done = clusters.run(*networks.UNSHARE, sys.executable, layouts.__file__, folder, fault, seed,
                        timeout=5 * clusters.LONG_WAIT_S)
    if done.returncode != 0:
        pytest.fail(done.stdout + done.stderr)
