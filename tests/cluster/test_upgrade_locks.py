"""Leaders continue while their cluster is upgraded from 0.3.0, and pass their names on to locks."""

import contextlib
import select
import subprocess

import pytest
from test_upgrade import WITHOUT_SNAPSHOTS, Load, check_not_switched, upgrade, wait_switched

import cluster as clusters
from cluster import eventually
from command import DONE, UNAVAILABLE, callsign, url, wait_renewed

pytestmark = pytest.mark.only_release("0.3.0")

# Works until its input ends, also after SIGTERM. While it works, it has the lock on a file, so a
# second worker would print no token.
WORK = 'trap "" TERM; exec 9>"$0"; flock -n 9 || exit; echo "$CALLSIGN_REVISION"; exec cat'


class Candidate:
    """A `callsign run` that knows all replicas."""

    def __init__(self, program, cluster, name, folder):
        self.cluster, self.name, self.entry = cluster, name, None
        self.process = subprocess.Popen(
            [program, "run", name, "--endpoint", ",".join(map(url, cluster)), "--",
             "sh", "-c", WORK, folder / f"{name}.work"],
            text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.stdin.close()
        self.process.stdout.close()
        self.process.wait()

    def has_printed(self):
        return bool(select.select([self.process.stdout], [], [], 0)[0])

    def registered(self):
        return self.cluster[1].ask("GET", f"/api/registry/{self.name}").json()

    def wait_leading(self, after=None):
        eventually(f"a candidate for {self.name} leads", self.has_printed, clusters.LONG_WAIT_S)
        token = self.process.stdout.readline()
        assert token, "its predecessor still worked"
        self.entry = self.registered()
        assert self.entry["revision"] == int(token)
        assert after is None or self.entry["revision"] > after.entry["revision"]
        return self

    def check_leading(self):
        """The command is the same, and so is the entry. Output would be the end of the pipe."""
        assert not self.has_printed()
        assert self.registered() == self.entry

    def stop(self):
        """Returns the exit status."""
        self.process.stdin.close()
        return self.process.wait(clusters.WAIT_S)


@pytest.fixture
def compete(folder):
    with contextlib.ExitStack() as made:
        yield lambda *arguments: made.enter_context(Candidate(*arguments, folder))


def states(cluster, name):
    return [t["state"] for t in cluster[1].ask("GET", f"/api/locks?name={name}").json()["locks"]]


def take_over_with_a_lock(cluster, compete, leader, removes):
    successor = compete(clusters.COMMAND, cluster, leader.name)
    eventually("it waits", lambda: states(cluster, leader.name) == ["registered", "waiting"])
    leader.check_leading()
    if removes:
        # The command continues until it is killed, and the successor has to wait for that.
        assert callsign("remove", leader.name, endpoints=cluster).returncode == DONE
    else:
        assert leader.stop() == DONE
    return successor


def test_leaders_continue_and_locks_take_over(released, released_cluster, compete, rng):
    cluster = released_cluster(flags=WITHOUT_SNAPSHOTS).start().wait_ready()
    # On this cluster, the new command uses the protocol of the release.
    programs = {"released": released.COMMAND, "new": clusters.COMMAND}
    leaders = {(version, end): compete(program, cluster, f"{version}-{end}").wait_leading()
               for version, program in programs.items() for end in ("resigns", "removed", "waited")}
    standbys = {"released": compete(programs["new"], cluster, "released-waited"),
                "new": compete(programs["released"], cluster, "new-waited")}

    with Load(cluster, rng) as load:
        for replica in [cluster.leader(), *cluster.followers()]:
            load.wait_progress()
            check_not_switched(cluster)
            upgrade(replica)
        wait_switched(cluster)
        load.wait_progress()
        load.check()
    wait_renewed(cluster.leader(), leaders["new", "resigns"].entry["node_id"])
    for leader in leaders.values():
        leader.check_leading()

    # Candidates that have waited since before the upgrade take over from the other version.
    for version, standby in standbys.items():
        assert not standby.has_printed()
        leader = leaders.pop((version, "waited"))
        assert leader.stop() == DONE
        standby.wait_leading(after=leader)

    successors = {key: take_over_with_a_lock(cluster, compete, leader, key[1] == "removed")
                  for key, leader in leaders.items()}
    for key, successor in successors.items():
        successor.wait_leading(after=leaders[key])
        assert states(cluster, successor.name) == ["held"]
        assert leaders[key].stop() == (UNAVAILABLE if key[1] == "removed" else DONE)

    # A released candidate follows a lock.
    holder = successors["new", "resigns"]
    last = compete(released.COMMAND, cluster, holder.name)
    assert holder.stop() == DONE
    last.wait_leading(after=holder)
