"""Each way to install the chart yields one cluster, whether Helm calls it an install or not."""

import json
import shutil

import pytest
from cluster import TOP
from kube_chart import CHART, each_helm


@each_helm
def test_repeated_installs_keep_one_cluster(chart, namespace):
    assert chart.try_helm("upgrade --install", "image.tag=not-pushed", timeout_s=3).returncode != 0
    chart.use_image("pushed")
    chart.install("replicas=5")
    cluster_id = chart.cluster_id()

    chart.uninstall()
    chart.helm("install --wait", "replicas=3")
    chart.wait_healthy()

    chart.uninstall()
    chart.delete_secrets()
    chart.delete_claims(0)
    chart.helm("install --wait")
    chart.wait_healthy()
    chart.wait_credentials()
    assert chart.cluster_id() == cluster_id
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()
    assert namespace.log("callsign-?").count("pod_bootstrapped") == 1
    assert "replace the volume" not in namespace.log("callsign-?")


@each_helm
def test_an_upgrade_adds_the_chart_as_a_subchart(chart, namespace, helm, tmp_path):
    parent = tmp_path / "shop"
    shutil.copytree(TOP / CHART, parent / "charts/callsign")
    (parent / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "callsign", "version": "*", "condition": "callsign.enabled"}]}))
    values = [f"--set=callsign.{key}={value}" for key, value in chart.values.items()]
    for enabled in ("false", "true"):
        namespace.run(helm, "upgrade", "--install", "callsign", str(parent), *values,
                      "--set=global.team=shop", f"--set=callsign.enabled={enabled}")
        assert bool(namespace.get("statefulset", "callsign")) == (enabled == "true")
    chart.begin_use()


@each_helm
def test_each_request_changes_an_object_that_is_not_a_hook(chart):
    def render(*values):
        return chart.helm("template --no-hooks", "backup.enabled=true", *values)

    assert render() == render()
    for key in ("restore.id", "startOver.id"):
        assert len({render(f"{key}={word}") for word in ("first", "second", "")}) == 3


@each_helm
@pytest.mark.parametrize("release", ["my.release", "1st", "callsign.2"])
def test_a_name_that_services_cannot_have_is_refused(namespace, helm, release):
    done = namespace.attempt(helm, "template", release, CHART)
    assert done.returncode != 0
    assert "must begin with a letter and have no dot" in done.stderr


def test_services_announce_tls(namespace):
    rendered = namespace.run("helm", "template", "shop-2", CHART, "--show-only",
                             "templates/network.yaml")
    namespace.run("kubectl", "apply", "--filename=-", stdin=rendered)
    ports = [(port["name"], port["appProtocol"]) for service in namespace.get("services")["items"]
             for port in service["spec"]["ports"]]
    assert sorted(ports) == [("http", "https"), ("http", "https"), ("peer", "tls")]


def test_rendered_objects_can_be_applied_repeatedly_and_have_labels(chart, namespace):
    chart.apply("backup.enabled=true", "example.enabled=true", "allPods.labels.team=all",
                "allPods.annotations.mesh=all", "podLabels.team=own", "podAnnotations.mesh=own")
    chart.apply()
    chart.begin_use()
    chart.back_up()
    chart.client("put", "scanner", "7", "43")
    chart.apply("restore.id=first")
    chart.wait_restore_ended()
    chart.assert_not_found("scanner")

    pods = {pod["metadata"]["name"]: pod["metadata"] for pod in namespace.get("pods")["items"]}
    del pods["application"]
    assert {name.split("-")[1] for name in pods} >= {"0", "bind", "check", "example", "restore"}
    for name, metadata in pods.items():
        expected = "own" if name.removeprefix("callsign-").isdigit() else "all"
        assert metadata["labels"]["team"] == expected, name
        assert metadata["annotations"]["mesh"] == expected, name
    chart.wait_secrets_have_labels()

    # The pod of a Job cannot be changed, so a new image needs new Jobs.
    chart.client("put", "scanner", "7", "44")
    chart.use_image("next")
    chart.apply()
    chart.wait_restore_ended()
    chart.wait_healthy()
    chart.client("get", "scanner")

    chart.lose_volumes(0, 1, 2)
    chart.apply()
    chart.assert_unavailable()
