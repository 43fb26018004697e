"""The state that the chart keeps in its Secrets."""

import json

from kube_chart import CHART, Chart
from kube_namespace import WAIT_S, Namespace, wait_for

NOT_FOUND = 1


def test_secrets_return_and_outlast_a_restore_and_a_second_install(namespace: Namespace) -> None:
    def read(name: str, key: str) -> str:
        return namespace.get("secret", f"callsign-{name}").get("data", {}).get(key, "")

    chart = Chart(namespace, "backup.enabled=true")
    admin = chart.secret("replicas")["admin.token"].strip()
    client = chart.secret("client")
    old_token = read("backup", "token")
    namespace.kubectl("delete", "secret", "callsign-replicas", "callsign-backup")
    assert wait_for("the Secrets return", lambda: read("backup", "token")) != old_token
    wait_for("the vault returns", lambda: read("replicas", "vault"))
    assert chart.secret("replicas")["admin.token"] == admin

    # Other tools annotate Secrets, which makes their JSON deeper.
    namespace.kubectl("annotate", "secret", "callsign-replicas", "example.org/owner=team")

    # A restore into the working cluster leaves no permission to bootstrap.
    namespace.kubectl("create", "job", "now", "--from=cronjob/callsign-backup")
    namespace.kubectl("wait", "job/now", "--for=condition=complete", f"--timeout={WAIT_S}s")
    chart.client("put", "scanner", "7", "43")
    chart.upgrade("restore.id=first")
    assert chart.try_client("get", "scanner", "--timeout=60").returncode == NOT_FOUND
    assert "bootstrap" not in chart.secret("replicas")
    revision = json.loads(chart.client("get", "printer", "--json"))["revision"]
    wait_for("the Secret has the raised revision",
             lambda: int(chart.secret("replicas")["revision"]) >= revision)

    # A second install repeats neither the bootstrap nor the restore.
    chart.client("put", "scanner", "7", "44")
    values = namespace.run("helm", "get", "values", "callsign", "--output=json")
    namespace.run("helm", "uninstall", "callsign", "--wait")
    wait_for("the replicas have stopped", lambda: not namespace.kubectl(
        "get", "pods", "--selector=app.kubernetes.io/component=replica", "--output=name"))
    namespace.run("helm", "install", "callsign", CHART, "--wait", "--values=-", stdin=values)
    chart.client("get", "scanner")
    assert chart.secret("client") == client
