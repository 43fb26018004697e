"""The chart after a loss of data: no second cluster arises, and fencing tokens only rise."""

import json

from kube_chart import Chart, pod_name
from kube_namespace import WAIT_S, Namespace, wait_for

NOT_FOUND = 1
UNAVAILABLE = 4


def assert_unavailable(chart: Chart) -> None:
    done = chart.try_client("get", "printer", "--timeout=10")
    assert done.returncode == UNAVAILABLE, done.stdout + done.stderr


def lose_all_volumes(chart: Chart) -> None:
    """Also checks that the pods wait, and say how to continue."""
    log = chart.namespace.log
    starts = {pod: len(log(pod)) for pod in map(pod_name, range(3))}
    chart.lose_volumes(0, 1, 2)
    wait_for("each pod says how to restore",
             lambda: all("restore" in log(pod)[start:] for pod, start in starts.items()))
    # An upgrade with the same values gives no permission to bootstrap.
    chart.helm("upgrade", "--reuse-values")
    assert_unavailable(chart)
    assert "bootstrap" not in chart.secret("replicas")


def test_recovery_from_a_lost_majority_takes_effect_once(namespace: Namespace) -> None:
    chart = Chart(namespace)
    chart.wait_healthy()
    cluster_id = json.loads(chart.admin("status", "--json"))["cluster_id"]
    # The survivor misses the latest grant.
    chart.crash(1)
    before = chart.next_fencing_token()
    chart.lose_volumes(0, 2)
    chart.resume(1)
    assert_unavailable(chart)

    chart.upgrade(f"recover.clusterId={cluster_id}", "recover.survivor=1")
    chart.wait_healthy()
    chart.assert_name_is_registered()
    after = chart.next_fencing_token()
    assert after > before

    # A second recovery would lose this write.
    chart.crash(1)
    chart.client("put", "scanner", "7", "43")
    chart.resume(1)
    chart.wait_healthy()
    chart.client("get", "scanner")
    assert chart.next_fencing_token() > after


def test_a_restore_after_the_loss_of_all_volumes_takes_effect_once(namespace: Namespace) -> None:
    chart = Chart(namespace, "backup.enabled=true")
    namespace.kubectl("create", "job", "now", "--from=cronjob/callsign-backup")
    namespace.kubectl("wait", "job/now", "--for=condition=complete", f"--timeout={WAIT_S}s")
    before = chart.next_fencing_token()
    lose_all_volumes(chart)

    chart.upgrade("restore.id=first")
    chart.wait_healthy()
    chart.assert_name_is_registered()
    assert chart.next_fencing_token() > before

    # A second restore would lose this write.
    chart.client("put", "scanner", "7", "43")
    chart.upgrade()
    chart.client("get", "scanner")


def test_starting_over_takes_effect_once(namespace: Namespace) -> None:
    chart = Chart(namespace)
    before = chart.next_fencing_token()
    lose_all_volumes(chart)

    chart.upgrade("startOver.id=first")
    chart.wait_healthy()
    assert chart.try_client("get", "printer", "--timeout=60").returncode == NOT_FOUND
    assert chart.next_fencing_token() > before

    wait_for("the permission ends", lambda: "bootstrap" not in chart.secret("replicas"))
    lose_all_volumes(chart)
