"""Prometheus discovers its targets in the catalog, and alerts if one is down."""

import pytest
from consul_host import request, soon, throughout
from consul_recipes import WEB_PORT, start_web_server

pytestmark = pytest.mark.slow

PORT = 9090
CONFIGURATION = """
global: {scrape_interval: 2s, evaluation_interval: 1s}
rule_files: [rules.yml]
scrape_configs:
  - job_name: services
    consul_sd_configs: [{server: "127.0.0.1:8502", refresh_interval: 1s}]
"""
# The alert waits longer than the 20 s in which the cluster notices a dead gateway. So it would
# never fire if the instance left the catalog then.
RULES = """
groups:
  - name: hosts
    rules: [{alert: HostDown, expr: up == 0, for: 35s}]
"""


def targets():
    """For each target, its health in the catalog and the result of its last scrape."""
    status, body = request(PORT, "GET", "/api/v1/targets")
    if status != 200:
        return None
    return [(target["discoveredLabels"]["__meta_consul_health"], target["health"])
            for target in body["data"]["activeTargets"]]


def alerts():
    body = request(PORT, "GET", "/api/v1/alerts").body
    return [alert["state"] for alert in body["data"]["alerts"]]


def test_the_alert_for_a_dead_host_fires_until_it_returns(host, first, second):
    host.write("prometheus.yml", CONFIGURATION)
    host.write("rules.yml", RULES)
    host.write("metrics", "example 1\n")
    exporter = start_web_server(host)
    host.start("prometheus", "prometheus", f"--web.listen-address=127.0.0.1:{PORT}")
    first.put("agent/service/register", {"Name": "node", "Address": "127.0.0.1", "Port": WEB_PORT})
    soon("it scrapes the target", lambda: targets() == [("passing", "up")])

    first.kill()
    exporter.kill()
    soon("the target is critical", lambda: targets() == [("critical", "down")])
    soon("the alert fires", lambda: alerts() == ["firing"])
    throughout(5, "the alert fires", lambda: alerts() == ["firing"])

    first.start()
    start_web_server(host)
    soon("the target returns", lambda: targets() == [("passing", "up")])
    soon("the alert ends", lambda: alerts() == [])

    first.process.terminate()
    soon("a clean stop removes the target", lambda: targets() == [])
