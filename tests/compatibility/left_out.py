"""The tests of release 0.4.0 that depend on internals or expect a corrected bug, with reasons."""

# Files of client/go, and tests in the other files.
GO = {
    "transport_test.go": "is part of the package, and calls private functions",
}
GO_TESTS = {
    "TestLookupsAreBoundedAndDelayNoHeartbeat": "counts one request for each concurrent lookup",
}

# In client/python/tests.
PYTHON = {
    "test_election.py::test_lost_response_to_the_registration": "patches Transport",
    "test_guest.py::test_a_signal_that_interrupts_no_wait_is_handled": "imports _threads",
    "test_guest.py::test_collector_releases_a_block_but_no_lock_that_may_work": "calls _runner",
    "test_guest.py::test_finalizers_in_the_thread_of_the_client": "calls _runner",
    "test_guest.py::test_last_addresses_serve_while_dns_hangs": "patches _resolver",
    "test_guest.py::test_many_requests_need_few_descriptors_and_delay_no_heartbeat":
        "sets _heartbeat_due",
    "test_locks.py::test_full_queue_refuses_a_lock_and_delays_a_candidate": "reads _leadership",
    "test_locks.py::test_grant_without_recent_proof_waits_for_a_heartbeat": "patches Transport",
    "test_locks.py::test_revoked_token_ends_a_wait": "reads _tickets",
    "test_locks.py::test_thousands_of_locks_share_their_requests": "patches Transport",
    "test_locks.py::test_heartbeats_find_grants_and_losses_and_prove_the_rest": "patches Tickets",
    "test_locks.py::test_lock_that_the_cluster_does_not_know_is_lost": "patches Tickets",
    "test_old_election.py::test_successor_waits_for_a_leader_whose_name_was_removed":
        "patches _Rivals",
    "test_old_election.py::test_successor_waits_one_lease_of_another_kind_of_holder":
        "patches _Rivals",
    "test_old_election.py::test_candidate_waits_one_lease_after_a_restore": "patches _Rivals",
    "test_old_election.py::test_candidate_removes_a_late_put_of_its_old_node": "patches Transport",
    "test_old_election.py::test_heartbeat_notices_a_removed_name_without_a_watch":
        "patches OldElection",
    "test_old_election.py::test_lost_response_to_the_registration": "patches Transport",
    "test_session.py::test_cancelled_put_precedes_a_later_remove": "patches the transport",
}

# Modules of client/erlang/test, and functions of the other modules.
ERLANG_MODULES = {
    "callsign_codec_tests": "calls callsign_codec",
    "callsign_mirror_tests": "each test reads callsign_table",
}
ERLANG_FUNCTIONS = {
    "a_blocked_logger_delays_no_kill": "suspends callsign_log",
    "a_child_must_use_the_name": "expects an error for a child that can be a singleton now",
    "a_takeover_does_not_depend_on_the_mirror": "suspends callsign_mirror",
    "holders_end_with_the_registry": "kills callsign_holders and callsign_lease",
    "the_name_of_a_killed_holder_is_not_taken_for_free": "calls callsign_table",
}

# In tests/cluster.
C = {
    "test_keeper_locks.py::test_a_ticket_that_is_not_wanted_is_released":
        "expects the release of a ticket that another program made, which allows two holders",
    "test_library.py::test_a_documented_program_without_one_line": "runs make install",
    "test_library.py::test_only_our_names_are_exported": "runs make install",
    "test_library.py::test_ten_lines": "runs make install",
}

# In tests/conformance.
CONFORMANCE = {
    "test_bench_jobs.py": "tests the benchmark",
    "test_released_clients.py": "tests the clients of 0.3.0",
}

# Programs of the release that call private functions. Those of this version replace them.
PROGRAMS = {
    "drivers/erlang": "calls callsign_config and callsign_lookup",
    "drivers/rust": "calls the client inside of lunatic nodes",
    "tests/client/settings": "calls the settings of the command",
}

# Files in tests/conformance with a bug in the test. Those of this version replace them.
CORRECTED = {
    "test_watches.py": "fails if a name arrives between two readings of the driver's output",
}
