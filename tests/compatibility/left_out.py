"""The tests of release 0.11.0 that depend on internals, or expect a corrected bug or withdrawn
behaviour, with reasons."""

# Files of client/go, and tests in the other files.
GO = {
    "abandoned_test.go": "inspects the table of abandoned writes, and expects changes to wait",
    "address_order_test.go": "is part of the package, and calls private functions",
    "json_decode_test.go": "is part of the package, and calls private functions",
    "lookups_decode_test.go": "is part of the package, and calls private functions",
    "members_test.go": "is part of the package, and calls private functions",
    "survey_test.go": "is part of the package, and calls private functions",
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {
    "TestAddressesFromOlderReplica": "expects the fallback of List for replicas of 0.3.0",
    "TestFallback": "the four tests of the election without locks",
    "TestLaterChangeWithAnOldReplica": "needs a replica of 0.3.0",
    "TestLeadRespectsShorterTTL/locks=false": "expects the election without locks",
    "TestLeadWithReleasedCallsignRun": "needs the command of 0.3.0",
    "TestLocksNeedAnUpgrade": "needs a replica of 0.3.0, and expects the election without locks",
    "TestOutcomes/route_not_found": "expects ErrUnavailable instead of upgrade_in_progress",
    "TestReleasedClientGetsItsValuesInJSON": "needs the client of 0.10.0",
    "TestSharedLookupsOfValuesDuringAnUpgrade": "needs replicas of 0.10.0",
    "TestSharedWritesWithAnOldReplica": "needs a replica of 0.3.0",
    "TestWatchWithNodeOnOlderReplicas": "expects a watch to avoid replicas of 0.3.0",
}

# In client/python/tests.
PYTHON = {
    "test_addresses.py": "takes a server from aiohttp; the stage python has the same tests",
    "test_election.py::test_competes_with_the_command[0.3.0]": "builds release 0.3.0",
    "test_election.py::test_released_command_waits_for_a_leader_whose_name_was_removed":
        "builds release 0.3.0",
    "test_election.py::test_waits_for_a_released_command_whose_name_was_removed":
        "builds release 0.3.0",
    "test_locks.py::test_cluster_in_an_upgrade_refuses_without_retries":
        "expects no retry of upgrade_in_progress, which a new cluster sends for a moment",
    "test_old_election.py": "tests the election without locks, which is withdrawn",
    "test_transport.py::test_addresses_from_an_older_replica":
        "expects the fallback for a list with addresses, which is withdrawn",
    "test_transport.py::test_lookups_outlast_the_failure_of_a_shared_request[response0]":
        "expects the fallback for a replica without /api/lookup, which is withdrawn",
    "test_watch.py::test_addresses_need_one_newer_replica":
        "expects a watch to pass over a replica before 0.4.0, which is withdrawn",
}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {
    "callsign_codec_tests": "calls private functions, and expects a holder of 0.9.0 to be found",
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
CONFORMANCE_TESTS = {
    "test_member_rules.py::test_an_older_cluster_at_a_learned_address_is_not_used":
        "needs replicas of 0.6.0",
    "test_member_rules.py::test_programs_begin_to_learn_during_an_upgrade":
        "needs replicas of 0.6.0",
}

# These files use the command for what now needs --force: to revoke the lease of a holder, or to
# pause a name before its first use. They get that option, so that their tests still run.
FORCED = {
    "client/erlang/test/callsign_singleton_tests.erl": ('"pause $E', '"pause --force $E'),
    "client/erlang/test/callsign_tests.erl": ('"node down ', '"node down --force '),
    "client/go/helpers_test.go": ('"node", "down",', '"node", "down", "--force",'),
    "client/python/tests/support.py": ('"node", "down",', '"node", "down", "--force",'),
    "tests/conformance/test_sessions.py": ('"node", "down",', '"node", "down", "--force",'),
}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}
