"""The tests of release 0.11.0 that depend on internals or expect a corrected bug, with reasons."""

# Files of client/go, and tests in the other files.
GO = {
    "address_order_test.go": "is part of the package, and calls private functions",
    "json_decode_test.go": "is part of the package, and calls private functions",
    "lookups_decode_test.go": "is part of the package, and calls private functions",
    "members_test.go": "is part of the package, and calls private functions",
    "survey_test.go": "is part of the package, and calls private functions",
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {}

# In client/python/tests.
PYTHON = {}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {
    "callsign_evidence_tests": "calls the private rules for a move",
    "callsign_roster_tests": "calls the private list of members",
}
ERLANG_FUNCTIONS = {}

# In tests/cluster.
C = {
    "test_keeper_locks.py::test_a_cluster_without_locks": "needs replicas of 0.3.0",
    "test_library.py::test_a_documented_program_without_one_line": "runs make install",
    "test_library.py::test_only_our_names_are_exported": "runs make install",
    "test_library.py::test_ten_lines": "runs make install",
}

# In tests/conformance.
CONFORMANCE = {
    "test_bench_jobs.py": "tests the benchmark",
    "test_released_clients.py": "tests the clients of 0.10.0",
}
CONFORMANCE_TESTS = {}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
