"""The tests of release 0.6.0 that depend on internals or expect a corrected bug, with reasons."""

# Files of client/go, and tests in the other files.
GO = {
    "address_order_test.go": "is part of the package, and calls private functions",
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {}

# In client/python/tests.
PYTHON = {}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {}
ERLANG_FUNCTIONS = {
    "a_silent_address_is_tried_last": "reads the private table of addresses",
    "addresses_are_kept_and_refreshed": "reads the private table of addresses",
    "an_address_without_a_cluster_is_tried_last": "reads the private table of addresses",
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
    "test_released_clients.py": "tests the clients of 0.5.0",
}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
