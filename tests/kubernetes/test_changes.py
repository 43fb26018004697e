"""Installing the chart, and ordinary changes, during which the holder of a lock keeps it."""

import signal

from kube_chart import REPLICAS, Holders, each_helm
from kube_namespace import wait_for


def test_the_voters_follow_the_value_replicas(chart, namespace):
    chart.install("example.enabled=true")
    chart.client("get", "example", "--wait=50")
    refused = chart.try_client("token", "list", "--json", "--timeout=60")
    assert "forbidden" in refused.stdout
    credentials = chart.secret("client")
    assert set(credentials) == {"endpoints", "ca.crt", "token"}
    assert credentials["endpoints"].startswith(b"https://")

    holders = Holders(chart)
    # The last step finds the volumes of removed members.
    for replicas in (7, 3, 5):
        chart.upgrade(f"replicas={replicas}")
        chart.wait_healthy()
        holders.assert_lock_was_kept()

    # The StatefulSet no longer shows that there are members to remove.
    namespace.kubectl("scale", "statefulset/callsign", "--replicas=3")
    chart.upgrade("replicas=3")
    chart.wait_healthy()

    start = len(namespace.log("callsign-3"))
    namespace.kubectl("scale", "statefulset/callsign", "--replicas=4")
    wait_for("the extra pod says why it does not join",
             lambda: "not among the 3 replicas" in namespace.log("callsign-3")[start:])
    assert len(chart.status()["members"]) == 3
    holders.assert_lock_was_kept()
    chart.assert_name_is_registered()
    for key in ("ca.crt", "token"):
        assert chart.secret("client")[key] == credentials[key]


def test_an_upgrade_waits_for_a_missing_voter(chart, namespace):
    namespace.set_dns_cache(enabled=True)
    chart.install()
    doctor = namespace.exec("callsign-0", "callsign", "doctor")
    assert doctor.stdout, doctor.stderr
    assert "firewall" not in doctor.stdout
    holders = Holders(chart)

    chart.crash(0)
    start = len(namespace.log("callsign-2"))
    chart.use_image("next")
    chart.helm("upgrade")
    wait_for("pod 2 delays its stop", lambda: "stop_waits" in namespace.log("callsign-2")[start:])
    # This needs a quorum for longer than an ordinary stop takes.
    chart.client("run", "witness", "--", "sleep", "15")
    chart.assert_name_is_registered()
    assert "callsignd exited" not in namespace.log("callsign-2")[start:]

    chart.resume(0)
    chart.wait_healthy()
    holders.assert_lock_was_kept()

    # A pod returns even if DNS never learns its new address.
    namespace.pin_address("callsign-1.callsign-peers", chart.pod_status("callsign-1")["podIP"])
    chart.crash(1)
    chart.resume(1)
    chart.wait_healthy()
    holders.assert_lock_was_kept()


def test_lost_volumes_heal_also_after_a_rotation_of_the_ca(chart, namespace):
    chart.install()
    holders = Holders(chart)
    chart.lose_volumes(1)
    chart.wait_healthy()

    old = chart.secret("client")["ca.crt"].strip()
    chart.admin("ca", "rotate")
    wait_for("the application has both CAs", lambda: namespace.exec(
        "application", "cat", "/etc/callsign/ca.crt").stdout.count("BEGIN CERTIFICATE") == 2)
    chart.admin("ca", "rotate", "--grace=0")
    wait_for("the old CA is dropped", lambda: old not in chart.secret("client")["ca.crt"])

    for ordinal in (0, 2):
        chart.lose_volumes(ordinal)
        chart.wait_healthy()
    holders.assert_lock_was_kept()
    chart.assert_name_is_registered()


@each_helm
def test_a_hung_replica_restarts_and_deleting_repairs_pods_that_all_crash(chart, namespace):
    chart.install()
    holders = Holders(chart)
    probe = namespace.get("pod", "callsign-1")["spec"]["containers"][0]["livenessProbe"]
    detection_s = probe["periodSeconds"] * probe["failureThreshold"] + probe["timeoutSeconds"]
    assert detection_s + probe["terminationGracePeriodSeconds"] <= 60
    namespace.send_signal("callsign-1", signal.SIGSTOP, "callsignd")
    wait_for("the replica is killed", lambda: "SIGKILL to callsignd" in namespace.log("callsign-1"))
    chart.wait_healthy()
    holders.assert_lock_was_kept()

    daemon = namespace.plane / "images" / chart.image / "callsignd"
    daemon.unlink()
    daemon.symlink_to("/usr/bin/false")
    for ordinal in range(3):
        namespace.send_signal(f"callsign-{ordinal}", signal.SIGKILL, "callsignd")
    chart.assert_unavailable()
    chart.use_image("repaired")
    chart.helm("upgrade")
    namespace.kubectl("delete", "pods", REPLICAS, "--wait=false")
    chart.wait_healthy()
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()
