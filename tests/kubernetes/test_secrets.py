"""The volumes have the state of the chart, and its Secrets are made from them."""

from kube_chart import SECRETS
from kube_namespace import wait_for


def test_secrets_return_from_running_pods_and_from_a_single_volume(chart, namespace):
    def wait_secrets():
        wait_for("the Secrets return", lambda: all("ca.crt" in chart.secret(n) for n in SECRETS))
        chart.wait_credentials()
        assert chart.secret("replicas")["admin.token"].strip() == admin
        assert chart.secret("client")["ca.crt"] == client["ca.crt"]
        chart.assert_name_is_registered()
        chart.assert_fencing_token_rises()

    chart.install()
    admin = chart.secret("replicas")["admin.token"].strip()
    client = chart.secret("client")
    cluster_id = chart.cluster_id()
    chart.delete_secrets()
    wait_secrets()
    assert chart.secret("client")["token"] != client["token"]

    chart.delete_claims(0, 1)
    chart.crash(0, 1, 2)
    chart.delete_secrets()
    # The silence of the only pod with data must not count as empty.
    bootstraps = namespace.log("callsign-0").count("pod_bootstrapped")
    chart.resume(0, 1)
    chart.assert_unavailable()
    chart.resume(2)
    wait_for("the vault returns", lambda: "vault" in chart.secret("replicas"))
    assert chart.secret("replicas")["cluster"].decode() == cluster_id

    # Other tools annotate Secrets, which makes their JSON deeper.
    namespace.kubectl("annotate", "secret", "callsign-replicas", "example.org/owner=team")
    chart.upgrade(f"recover.clusterId={cluster_id}", "recover.survivor=2")
    chart.wait_healthy()
    wait_secrets()
    assert namespace.log("callsign-0").count("pod_bootstrapped") == bootstraps


def test_a_restore_needs_only_the_backup_and_a_later_install_does_not_repeat_it(chart):
    chart.install("backup.enabled=true")
    chart.back_up()
    chart.assert_fencing_token_rises()
    chart.uninstall()
    chart.delete_claims(0, 1, 2)
    chart.delete_secrets()

    chart.helm("install --wait", "restore.id=first", "backup.existingClaim=callsign-backup")
    chart.wait_healthy()
    chart.wait_credentials()
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()

    chart.client("put", "scanner", "7", "43")
    client = chart.secret("client")
    chart.uninstall()
    chart.helm("install --wait")
    chart.client("get", "scanner")
    assert chart.secret("client") == client
