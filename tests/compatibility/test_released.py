"""Programs of a release and of this version work together. Runs the tests of the release without
changes."""

import os
import sys

import pytest

import cluster as clusters

# The longest first, so that the workers finish at about the same time.
MODULES = ("watch", "restore", "library", "claims", "command", "idempotency", "list", "snapshot",
           "api", "batch", "names", "command_batch", "nodes")
# These install the programs of a build, but here the build folder has links to two builds.
INSTALLS = (
    "test_library.py::test_a_documented_program",
    "test_library.py::test_only_our_names_are_exported",
    "test_library.py::test_ten_lines",
)
# These take long and test timing and load. The tests of this version include them.
LONG = (
    "test_claims.py::test_a_change_of_leader_ends_no_claim_early",
    "test_command.py::test_a_kept_lease",
    "test_command.py::test_a_paused_replica",
    "test_command.py::test_local_cluster",
    "test_list.py::test_every_name_once_in_order",
    "test_nodes.py::test_a_change_of_leader_ends_no_lease",
    "test_nodes.py::test_a_pause_of_the_only_replica_is_added_to_leases",
    "test_nodes.py::test_a_restart_grants_the_full_time",
    "test_nodes.py::test_many_names_die_without_stopping_anybody",
    "test_nodes.py::test_names_go_when_the_heart_stops",
    "test_restore.py::test_a_replica_dies_in_the_middle",
    "test_restore.py::test_readers_see_all_or_nothing",
    "test_restore.py::test_the_replica_that_restores_dies",
    "test_snapshot.py::test_a_client_that_does_not_read",
    "test_watch.py::test_replayed_they_are_the_registry",
)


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
    skipped = [f"--deselect=tests/cluster/{t}" for t in (*INSTALLS, *LONG)]
    env = {**os.environ, "CALLSIGN_BUILDDIR": str(folder),
           "CALLSIGN_HAMMER_SECONDS": "7", "LD_LIBRARY_PATH": str(libraries)}
    # Variables of the test run that started this test.
    env = {k: v for k, v in env.items() if not k.startswith(("PYTEST_", "CALLSIGN_RELEASE"))}
    done = clusters.run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-q",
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
