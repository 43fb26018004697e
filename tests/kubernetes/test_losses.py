"""The chart after a loss of data: a request takes effect once or never, and fencing tokens rise."""

from kube_chart import each_helm, pod_name
from kube_namespace import wait_for

OTHER_CLUSTER = "0123456789abcdef" * 2
LAST_HOST = "callsign-2.callsign-peers"


def lose_all_volumes(chart):
    """Also checks that the pods say why they wait."""
    log = chart.namespace.log
    starts = {pod: len(log(pod)) for pod in map(pod_name, range(3))}
    chart.lose_volumes(0, 1, 2)
    wait_for("each pod says why it waits", lambda: all(
        "no permission to bootstrap" in log(pod)[start:] for pod, start in starts.items()))


def request_restore_that_fails(chart, *values):
    """Helm gives up, but leaves its Job running."""
    def has_job_started():
        assert chart.try_helm("upgrade", *values, timeout_s=15).returncode != 0
        return set(chart.namespace.logs.glob("callsign-restore-*")) - earlier

    earlier = set(chart.namespace.logs.glob("callsign-restore-*"))
    wait_for("Helm gets as far as the restore", has_job_started)


@each_helm
def test_a_used_or_withdrawn_restore_never_replaces_newer_names(chart, namespace):
    chart.install("backup.enabled=true")
    chart.back_up()
    chart.client("put", "scanner", "7", "43")
    chart.upgrade("restore.id=first")
    chart.assert_not_found("scanner")
    chart.assert_fencing_token_rises()

    chart.client("put", "scanner", "7", "44")
    # Without this record, the upgrade would fail and ask.
    copies = [namespace.volume(f"data-{pod_name(ordinal)}") / "requests" for ordinal in range(3)]
    wait_for("each volume has the record of the restore",
             lambda: all(copy.exists() and "restored" in copy.read_text() for copy in copies))
    namespace.kubectl("delete", "secret", "callsign-replicas", "--wait=false")
    wait_for("the Secret returns", lambda: "vault" in chart.secret("replicas"))
    chart.upgrade("backup.keep=20")
    chart.client("get", "scanner")

    # The survivor misses the latest grant.
    cluster_id = chart.cluster_id()
    chart.crash(1)
    chart.assert_fencing_token_rises()
    chart.lose_volumes(0, 2)
    chart.resume(1)
    request_restore_that_fails(chart, "restore.id=second")
    chart.upgrade("restore.id=", f"recover.clusterId={cluster_id}", "recover.survivor=1")
    chart.wait_healthy()
    chart.wait_restore_ended()
    chart.client("get", "scanner")
    chart.assert_fencing_token_rises()

    # A second recovery would lose this write.
    chart.crash(1)
    chart.client("put", "plotter", "7", "45")
    chart.resume(1)
    chart.wait_healthy()
    chart.client("get", "plotter")


@each_helm
def test_starting_over_after_a_failed_restore_takes_effect_once(chart):
    chart.install("backup.enabled=true")
    lose_all_volumes(chart)
    request_restore_that_fails(chart, "restore.id=first")  # there is no backup
    wait_for("the cluster waits for a backup", lambda: chart.status().get("code") == "restore_due")

    # The restore is still in the values. It must not take the new start for its own success.
    assert chart.try_helm("upgrade", "startOver.id=first").returncode != 0
    assert "has ended (started-over)" in chart.namespace.log("callsign-restore-*")

    chart.upgrade("restore.id=")
    chart.wait_healthy()
    chart.assert_not_found("printer")
    chart.assert_fencing_token_rises()

    lose_all_volumes(chart)
    chart.helm("upgrade")
    chart.assert_unavailable()


@each_helm
def test_a_new_start_behind_proxies_waits_for_a_silent_pod(chart, namespace):
    namespace.enable_mesh()
    chart.install()
    cluster_id = chart.cluster_id()
    former_address = namespace.exec("application", "getent", "hosts", LAST_HOST).stdout.split()[0]
    assert former_address != chart.pod_status(pod_name(2))["podIP"]

    # The proxy of the lost pod still accepts connections.
    namespace.pin_address(LAST_HOST, former_address)
    chart.lose_volumes(0, 1, 2)
    chart.helm("upgrade", f"startOver.clusterId={cluster_id}")
    permission = namespace.volume(f"data-{pod_name(0)}") / "bootstrap"
    wait_for("pod 0 has the permission", permission.exists)
    chart.assert_unavailable()
    assert permission.exists()

    namespace.unpin_address(LAST_HOST)
    chart.wait_healthy()
    chart.assert_not_found("printer")
    chart.assert_fencing_token_rises()


def test_a_request_affects_only_the_cluster_that_it_names(chart):
    chart.install("backup.enabled=true")
    chart.back_up()
    chart.client("put", "scanner", "7", "43")
    chart.apply(f"restore.clusterId={OTHER_CLUSTER}")
    chart.wait_restore_ended()
    chart.client("get", "scanner")

    cluster_id = chart.cluster_id()
    lose_all_volumes(chart)
    chart.apply("restore.clusterId=", f"startOver.clusterId={OTHER_CLUSTER}")
    chart.assert_unavailable()

    chart.apply(f"startOver.clusterId={cluster_id}")
    chart.wait_healthy()
    chart.assert_not_found("printer")
    chart.assert_fencing_token_rises()
