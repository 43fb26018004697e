"""The tests of release 0.8.0 that depend on internals or expect a corrected bug, with reasons."""

RESENDS = "expects that a write with an unknown outcome is sent to another cluster"

# Files of client/go, and tests in the other files.
GO = {
    "address_order_test.go": "is part of the package, and calls private functions",
    "json_decode_test.go": "is part of the package, and calls private functions",
    "members_test.go": "is part of the package, and calls private functions",
    "survey_test.go": "is part of the package, and calls private functions",
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {}

# In client/python/tests.
PYTHON = {
    "test_locks.py::test_first_lock_publishes_host_and_pid_if_they_fit":
        "fails if the host name and the pid are short",
}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {
    "callsign_evidence_tests": "calls the private rules for a move",
    "callsign_roster_tests": "calls the private list of members",
}
ERLANG_FUNCTIONS = {"a_change_stays_unknown_if_the_new_cluster_refuses_it": RESENDS}

# In tests/cluster.
C = {
    "test_library.py::test_a_documented_program_without_one_line": "runs make install",
    "test_library.py::test_only_our_names_are_exported": "runs make install",
    "test_library.py::test_ten_lines": "runs make install",
}

# In tests/conformance.
CONFORMANCE = {
    "test_bench_jobs.py": "tests the benchmark",
    "test_released_clients.py": "tests the clients of 0.7.0",
}
CONFORMANCE_TESTS = {
    "test_settings.py::test_vector[value: timeout 1m30s]": "expects a sum of times to be refused",
}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
