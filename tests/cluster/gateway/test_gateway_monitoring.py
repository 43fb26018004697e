"""The gateway's log, metrics and probes."""

import re

import pytest
import yaml

import api
import cluster as clusters
from cluster import eventually
from gateways import Gateway
from helpers.gateway_keys import fill_quota, logged, wait_logged
from helpers.monitoring import DEPLOY, names_exposed, names_in, needs
from helpers.tokens import token_file

pytestmark = pytest.mark.manual


def metric(gateway: Gateway, series: str) -> float:
    with api.Api(gateway.port) as connection:
        return connection.metric(f"callsign_gateway_{series}")


def wait_ready(gateway: Gateway) -> None:
    eventually("the gateway is ready", lambda: gateway.ask("GET", "/readyz").status == 200)


def passes_probe_of_sidecar(gateway: Gateway) -> bool:
    pod = yaml.safe_load((DEPLOY / "sidecar/gateway.yaml").read_text())["spec"]["template"]["spec"]
    words = pod["initContainers"][0]["livenessProbe"]["exec"]["command"]
    return clusters.run(*(w.replace("8500", str(gateway.port)) for w in words)).returncode == 0


def test_an_idle_gateway_reports_an_outage_and_its_end(new_cluster, new_gateway):
    cluster = new_cluster(1).start().wait_ready()
    gateway = new_gateway(cluster)
    wait_ready(gateway)
    cluster[1].kill()
    wait_logged(gateway, "cluster_lost")
    assert gateway.ask("GET", "/readyz").status == 503
    assert passes_probe_of_sidecar(gateway)
    assert metric(gateway, 'fault{fault="cluster_lost"}') == 1
    assert gateway.ask("PUT", "kv/a", b"x").status == 500
    assert metric(gateway, 'requests_total{code="500"}') == 1
    assert metric(gateway, "request_duration_seconds_count") == 1

    cluster[1].start()
    wait_logged(gateway, "cluster_found")
    wait_ready(gateway)
    assert metric(gateway, 'fault{fault="cluster_lost"}') == 0
    gateway.stop()
    assert len(logged(gateway, "cluster_lost")) == 1
    assert not passes_probe_of_sidecar(gateway)


def test_a_revoked_token_is_logged_once_and_can_be_replaced(new_managed, new_gateway):
    cluster = new_managed().init()
    token = token_file(cluster, "gateway")
    gateway = new_gateway(cluster, "--ca", cluster.ca_file, "--token-file", token)
    wait_ready(gateway)
    cluster.output("token", "revoke", "gateway")
    wait_logged(gateway, "token_refused")
    assert gateway.ask("GET", "/readyz").status == 503
    for _ in range(5):
        assert gateway.ask("GET", "kv/a").status == 403

    token.write_text(cluster.output("token", "create", "reader", "read"))
    wait_logged(gateway, "token_accepted")
    assert gateway.ask("PUT", "kv/a", b"x").status == 403
    wait_logged(gateway, "token_insufficient")
    assert len(logged(gateway, "token_refused")) == 1
    assert not logged(gateway, "cluster_lost")


def test_a_full_quota_is_logged_once_and_ends_without_refusals(new_cluster, new_gateway):
    cluster = new_cluster(1, flags=["--values-max-mib", "1"]).start().wait_ready()
    gateway = new_gateway(cluster)
    fill_quota(cluster, "rest/filler/")
    for _ in range(30):
        assert gateway.ask("PUT", "kv/a", b"x").status == 500
        assert gateway.ask("GET", "kv/a").status == 404
    assert metric(gateway, 'fault{fault="quota_full"}') == 1
    gateway.call("DELETE", "kv/rest/?recurse")
    eventually("the fault ends", lambda: logged(gateway, "quota_refusals_ended"),
               2 * clusters.LONG_WAIT_S)
    line, = logged(gateway, "quota_full")
    assert "values_full" in line


def test_events_beyond_the_rate_are_counted(shared, new_gateway):
    gateway = new_gateway(shared)
    for _ in range(200):
        assert gateway.ask("GET", "kv/a", headers={"Host": 'a" b=c'}).status == 403
    assert metric(gateway, 'events_total{event="request_denied"}') == 200

    def count_events() -> int:
        omitted = re.findall(r"of=request_denied count=(\d+)", gateway.log)
        return len(logged(gateway, "request_denied")) + sum(map(int, omitted))

    eventually("the log accounts for all", lambda: count_events() == 200)
    lines = logged(gateway, "request_denied")
    assert len(lines) <= 100
    assert lines[0].startswith("client=127.0.0.1 ") and lines[0].endswith(r'host="a\" b=c"')


@pytest.fixture
def page(shared, new_gateway):
    gateway = new_gateway(shared)
    gateway.put("a")
    return gateway.ask("GET", "/metrics").body.decode()


def test_promtool_accepts_the_metrics(page):
    checked = clusters.run(needs("promtool"), "check", "metrics", input=page)
    assert (checked.returncode, checked.stderr) == (0, "")


def test_metrics_alerts_and_manual_agree(page):
    manual = (clusters.TOP / "docs/consul/operations.md").read_text()
    tests = (DEPLOY / "prometheus/callsign.gateway.test.yaml").read_text()
    rules = (DEPLOY / "prometheus/callsign.gateway.rules.yaml").read_text()
    assert names_in(manual) == set(re.findall(r"# TYPE (\w+)", page))
    assert names_in(rules) <= names_exposed(page)
    alerted = "|".join(re.findall(r'fault=~?"(.*?)"', rules)).split("|")
    assert set(alerted) == set(re.findall(r'fault="(\w+)"', page))
    for name in re.findall(r'(?:fault|event)="(\w+)"', page):
        assert f"`{name}`" in manual
    for rule in yaml.safe_load(rules)["groups"][0]["rules"]:
        assert f"alertname: {rule['alert']}\n" in tests
        assert f"`{rule['alert']}`" in manual
