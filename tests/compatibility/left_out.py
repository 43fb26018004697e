"""The tests of release 0.12.0 that depend on internals, or expect a corrected bug or withdrawn
behaviour, with reasons."""

OLDEST = "expects a message that names 0.11.0 as the oldest release"

# Files of client/go, and tests in the other files.
GO = {}
GO_TESTS = {
    "TestLastRelease": "the three tests that need the programs of 0.11.0",
    "TestMissingRouteNamesTheRelease": OLDEST,
    "TestNoLeaderWithoutLocks": OLDEST,
}

# In client/python/tests.
PYTHON = {
    "test_missing_feature.py": OLDEST,
}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {}
ERLANG_FUNCTIONS = {
    "a_missing_route_names_the_release": OLDEST,
}

# In tests/cluster.
C = {
    "test_library.py::test_a_documented_program_without_one_line": "runs make install",
    "test_library.py::test_only_our_names_are_exported": "runs make install",
    "test_library.py::test_ten_lines": "runs make install",
}

# In tests/conformance.
CONFORMANCE = {
    "test_bench_jobs.py": "tests the benchmark",
    "test_released_clients.py": "tests the clients of 0.11.0",
}
CONFORMANCE_TESTS = {}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
