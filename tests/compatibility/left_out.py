"""The tests of release 0.7.0 that depend on internals or expect a corrected bug, with reasons."""

MOVES = "expects that one response moves a client to another cluster, which gave two holders"

# Files of client/go, and tests in the other files.
GO = {
    "address_order_test.go": "is part of the package, and calls private functions",
    "members_test.go": "is part of the package, and calls private functions",
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {
    "TestLocksAndWatchesWhileMembersChange": "its imitation of an old replica passes a new header",
}

# In client/python/tests.
PYTHON = {"test_members.py::test_only_a_given_endpoint_changes_the_cluster": MOVES}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {"callsign_roster_tests": "calls the private list of members"}
ERLANG_FUNCTIONS = {}

# In tests/cluster.
C = {
    "test_library.py::test_a_documented_program_without_one_line": "runs make install",
    "test_library.py::test_only_our_names_are_exported": "runs make install",
    "test_library.py::test_ten_lines": "runs make install",
}

# In tests/conformance.
CONFORMANCE = {
    "test_bench_jobs.py": "tests the benchmark",
    "test_released_clients.py": "tests the clients of 0.6.0",
}
CONFORMANCE_TESTS = {
    "test_member_rules.py::test_another_cluster_at_a_given_address_ends_the_learned_ones": MOVES,
}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
