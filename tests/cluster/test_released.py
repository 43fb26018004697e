"""Programs of a release and of this version work together. Runs the tests of the release without
changes."""

import os

import pytest

import cluster as clusters
import release

# The longest first, so that the workers finish at about the same time.
MODULES = ("watch", "restore", "library", "claims", "command", "idempotency", "list", "snapshot",
           "api", "batch", "names", "command_batch", "nodes")
# Tests of 0.1.0 that fail because this version intentionally behaves differently -> the reason.
CHANGED = {
    **{fr"test_api.py::test_malformed_bodies[{replica}-\xef\xbb\xbf":
           "a byte-order mark before JSON is accepted" for replica in (1, 2, 3)},
    "test_command.py::test_list": "at its end, `list x` is wrong; x is a prefix now",
    "test_command.py::test_usage": "`get --wait` without `--after` waits for a registration now",
    **{f"test_restore.py::{name}":
           "it wants the same digest a moment later; a new cluster raises its feature level then"
       for name in ("test_everything_comes_back_through_any_replica",
                    "test_what_is_no_backup_changes_nothing")},
}
# These install the programs of a build, but here the build folder has links to two builds.
INSTALLS = ("test_library.py::test_ten_lines", "test_library.py::test_only_our_names_are_exported")
INSTALLS_OF_0_2_0 = ("test_library.py::test_a_documented_program",)
# Tests of 0.1.0 that fail on a busy machine, although both versions are right.
RACES = (
    # reads a line of the log that may be written a moment later
    "test_restore.py::test_only_an_admin_may",
    # its program prints a name again if the connection is lost between the name and `synced`
    "test_library.py::test_follow",
    # takes a bookmark for its event if opening the streams lasts more than 5 s
    "test_watch.py::test_idle_streams_are_small",
)
# These take long and test timing and load. The tests of this version include them.
LONG = (
    "test_claims.py::test_a_change_of_leader_ends_no_claim_early",
    "test_claims.py::test_any_number_of_claims_goes_with_its_node",
    "test_command.py::test_a_kept_lease",
    "test_command.py::test_a_replica_that_sleeps",
    "test_command.py::test_local_cluster",
    "test_idempotency.py::test_unknown_outcomes_are_told",
    "test_library.py::test_local_mode_answers_alike",
    "test_list.py::test_every_name_once_in_order",
    "test_nodes.py::test_a_change_of_leader_ends_no_lease",
    "test_nodes.py::test_a_replica_alone_that_slept_gives_the_time_back",
    "test_nodes.py::test_a_restart_grants_the_full_time",
    "test_nodes.py::test_many_names_die_without_stopping_anybody",
    "test_nodes.py::test_names_go_when_the_heart_stops",
    "test_restore.py::test_a_replica_dies_in_the_middle",
    "test_restore.py::test_readers_see_all_or_nothing",
    "test_restore.py::test_whoever_brings_it_back_dies",
    "test_snapshot.py::test_a_client_that_does_not_read",
    "test_watch.py::test_replayed_they_are_the_registry",
    "test_watch.py::test_who_never_reads_costs_the_others_nothing",
    "test_watch.py::test_who_takes_too_long_begins_anew",
)
LONG_OF_0_2_0 = (
    "test_command.py::test_a_paused_replica",
    "test_nodes.py::test_a_pause_of_the_only_replica_is_added_to_leases",
    "test_restore.py::test_the_replica_that_restores_dies",
)
# A backup may be larger now, by the space for values and reserves.
RAISED_LIMITS = ("test_restore.py::test_a_backup_that_is_too_large_is_refused_before_it_is_sent",
                 "test_restore.py::test_too_large_is_said_before_it_is_sent")
# On a terminal, a list shows hosts now. Output to pipes keeps its columns.
FOR_PEOPLE = ("test_command.py::test_a_list_on_a_terminal",)
SINCE_0_2_0 = (*INSTALLS, *INSTALLS_OF_0_2_0, *LONG, *LONG_OF_0_2_0)
# Later releases have tests with these names too, which expect the present behaviour.
BEFORE_0_9_0 = (*RAISED_LIMITS, *FOR_PEOPLE)


def list_left_out():
    if release.VERSION == "0.1.0":
        return (*CHANGED, *INSTALLS, *RACES, *LONG, *BEFORE_0_9_0)
    if release.is_before("0.9.0"):
        return (*SINCE_0_2_0, *BEFORE_0_9_0)
    return SINCE_0_2_0


def judge(released, folder, daemon, command, modules):
    """Runs the tests of the release. Its programs that use the library get the library of this
    version."""
    libraries = clusters.BUILD.resolve() / ".libs"
    assert (libraries / "libcallsign.so.0").exists(), "make has not built libcallsign"
    for name, target in (("callsignd", daemon), ("callsign", command),
                         ("config.log", released.BUILD / "config.log"),
                         ("tests", released.BUILD / "tests")):
        (folder / name).symlink_to(target.resolve())
    (folder / "client").mkdir()
    (folder / "client" / "examples").symlink_to(released.BUILD / "client" / "examples" / ".libs")
    skipped = [f"--deselect=tests/cluster/{t}" for t in list_left_out()]
    env = {**os.environ, "CALLSIGN_BUILDDIR": str(folder),
           "CALLSIGN_HAMMER_SECONDS": "7", "LD_LIBRARY_PATH": str(libraries),
           # Some of these tests send "Host: a". Replicas of this version accept only host names
           # that they know.
           "CALLSIGN_HTTP_NAME": "a"}
    # Variables of the test run that started this test.
    env = {k: v for k, v in env.items() if not k.startswith(("PYTEST_", "CALLSIGN_RELEASE"))}
    done = clusters.run("/usr/bin/python3", "-m", "pytest", "-p", "no:cacheprovider", "-q",
                        "-m", "not alone and not released",
                        "-n", os.cpu_count() * 2, "--dist", "loadscope",
                        *skipped, *(f"tests/cluster/test_{m}.py" for m in modules),
                        cwd=released.SOURCES, env=env, timeout=800)
    print(done.stdout[-20000:], done.stderr)
    assert done.returncode == 0


@pytest.mark.alone
def test_programs_of_the_release_on_new_replicas(released, tmp_path):
    judge(released, tmp_path, clusters.DAEMON, released.COMMAND, MODULES)


@pytest.mark.alone
def test_new_programs_on_replicas_of_the_release(released, tmp_path):
    judge(released, tmp_path, released.DAEMON, clusters.COMMAND,
          ("command", "command_batch", "library", "snapshot"))
