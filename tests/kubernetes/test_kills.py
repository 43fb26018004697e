"""A pod is killed at each step of a change: one cluster remains, and its fencing tokens rise.

The tests observe the steps from outside. On a busy machine, a pod may get further before it dies.
"""

import re
import signal
import time

from kube_chart import Holders, pod_name
from kube_namespace import wait_for

# What appears on the volume of pod 0.
BOOTSTRAP_FILES = ("volume-id", "bootstrap", "admin.token", "data.new", "data.new/identity", "data")
# What the Job of a restore prints.
BEFORE_SENDING = "the newest backup"
AFTER_SENDING = "names\t|has been restored"
INSTANT_S = 0.001
STATUS_PAUSE_S = 0.1


def kill_at_each_file(chart, ordinal, names):
    """Starts a pod that is held, and kills it whenever another of the files is on its volume."""
    def find_new():
        return {name for name in remaining if (volume / name).exists()}

    pod = pod_name(ordinal)
    volume = chart.namespace.volume(f"data-{pod}")
    remaining = set(names)
    (chart.namespace.held / pod).unlink()
    while names[-1] in remaining:
        wait_for(f"{pod} writes one of {remaining}", find_new, INSTANT_S)
        chart.namespace.send_signal(pod, signal.SIGKILL)
        written = find_new()
        print(f"killed {pod} after {written}")
        remaining -= written
        chart.namespace.kill(pod)


def kill_during_bootstrap(chart):
    """All pods must be held and empty. Each must run before pod 0 bootstraps."""
    chart.resume(1, 2)
    kill_at_each_file(chart, 0, BOOTSTRAP_FILES)
    cluster_id = chart.cluster_id()
    for members in (2, 3):
        wait_for(f"the cluster has {members} members",
                 lambda members=members: len(chart.status().get("members", [])) >= members,
                 STATUS_PAUSE_S)
        chart.namespace.kill(pod_name(members - 1))
        chart.namespace.kill(pod_name(0))
    return cluster_id


class RestoreJob:
    """Lets each pod of the next restore run in short slices, so that it can be killed at a step."""

    def __init__(self, namespace):
        self.namespace = namespace
        self.seen = self.list_started()
        self.pod = None

    def list_started(self):
        files = self.namespace.latest.glob("callsign-restore-*/*.pid")
        return {file.parent.name for file in files if file.read_text()}

    def catch_next_pod(self):
        (self.pod,) = wait_for("the Job starts a pod", lambda: self.list_started() - self.seen,
                               INSTANT_S)
        self.namespace.send_signal(self.pod, signal.SIGSTOP)
        self.seen.add(self.pod)

    def has_printed(self, pattern):
        return re.search(pattern, self.namespace.log(self.pod))

    def run_until_printed(self, pattern):
        def run_slice():
            self.namespace.send_signal(self.pod, signal.SIGCONT)
            time.sleep(INSTANT_S)
            self.namespace.send_signal(self.pod, signal.SIGSTOP)
            return self.has_printed(pattern)

        wait_for(f"the Job prints {pattern!r}", run_slice, INSTANT_S)

    def kill_pod(self):
        self.namespace.send_signal(self.pod, signal.SIGKILL)


def test_kills_during_an_install_and_a_restore_on_empty_volumes(chart):
    chart.hold(0, 1, 2)
    chart.apply("backup.enabled=true")
    cluster_id = kill_during_bootstrap(chart)
    chart.begin_use()
    assert chart.cluster_id() == cluster_id
    chart.back_up()
    chart.assert_fencing_token_rises()

    chart.delete_claims(0, 1, 2)
    chart.crash(0, 1, 2)
    chart.apply("restore.id=first")
    cluster_id = kill_during_bootstrap(chart)
    chart.wait_restore_ended()
    chart.wait_healthy()
    assert chart.cluster_id() == cluster_id
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()


def test_a_killed_restore_takes_effect_exactly_once(chart, namespace):
    chart.install("backup.enabled=true")
    chart.back_up()
    chart.client("put", "scanner", "7", "43")
    job = RestoreJob(namespace)
    # Without a majority, the first pod cannot finish before it is caught.
    chart.crash(1, 2)
    chart.apply("restore.id=first")
    job.catch_next_pod()
    chart.resume(1, 2)
    chart.wait_healthy()
    job.run_until_printed(BEFORE_SENDING)
    if not job.has_printed(AFTER_SENDING):
        job.kill_pod()
        job.catch_next_pod()
        job.run_until_printed(AFTER_SENDING)
    chart.assert_not_found("scanner")

    # A second restore would lose this write.
    chart.client("put", "plotter", "7", "44")
    chart.assert_fencing_token_rises()
    job.kill_pod()
    namespace.kill(pod_name(chart.status()["leader"] - 1))
    chart.wait_restore_ended()
    (ended,) = namespace.get("jobs", "--selector=app.kubernetes.io/component=restore")["items"]
    assert ended["status"].get("succeeded") == 1
    chart.wait_healthy()
    chart.client("get", "plotter")
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()


def test_the_leader_is_killed_at_each_step_of_a_shrink(chart, namespace):
    def find_leader(members_max):
        status = chart.status()
        return len(status.get("members", [])) <= members_max and status.get("leader")

    chart.install("replicas=5")
    holders = Holders(chart)
    cluster_id = chart.cluster_id()
    chart.apply("replicas=3")
    for members in (5, 4, 3):
        leader_id = wait_for(f"at most {members} members have a leader",
                             lambda members=members: find_leader(members), STATUS_PAUSE_S)
        namespace.kill(pod_name(leader_id - 1))
    chart.wait_healthy()
    assert chart.cluster_id() == cluster_id
    holders.assert_lock_was_kept()
    chart.assert_fencing_token_rises()
