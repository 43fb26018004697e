"""Finds the programs that tools/get-servers has unpacked."""

import pytest

import cluster as clusters


def find_server(pattern):
    found = list((clusters.TOP / "build/tools/servers").glob(pattern))
    if not found:
        pytest.skip("tools/get-servers has not run")
    return found[0]
