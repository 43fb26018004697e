"""Installing the chart, and ordinary changes, during which the holder of a lock keeps it."""

from kube_chart import Chart, Holders
from kube_namespace import Namespace, wait_for


def test_install_and_scale_to_five_and_back(namespace: Namespace) -> None:
    chart = Chart(namespace, "example.enabled=true")
    chart.client("get", "example", "--wait=50")
    refused = chart.try_client("token", "list", "--json", "--timeout=60")
    assert "forbidden" in refused.stdout
    credentials = chart.secret("client")
    assert set(credentials) == {"endpoints", "ca.crt", "token"}
    assert credentials["endpoints"].startswith(b"https://")

    holders = Holders(chart)
    # The last step finds the volumes of removed members.
    for replicas in (5, 3, 5):
        chart.upgrade(f"replicas={replicas}")
        chart.wait_healthy(replicas)
        holders.assert_lock_was_kept()
    chart.assert_name_is_registered()
    for key in ("ca.crt", "token"):
        assert chart.secret("client")[key] == credentials[key]


def test_an_upgrade_waits_for_a_missing_voter(namespace: Namespace) -> None:
    chart = Chart(namespace)
    holders = Holders(chart)
    chart.wait_healthy()

    chart.crash(0)
    start = len(namespace.log("callsign-2"))
    chart.begin_upgrade_of_image()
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


def test_lost_volumes_heal_also_after_a_rotation_of_the_ca(namespace: Namespace) -> None:
    chart = Chart(namespace)
    holders = Holders(chart)
    chart.wait_healthy()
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
