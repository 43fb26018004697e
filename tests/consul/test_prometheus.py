"""Prometheus discovers its targets in the catalog."""

from cluster import LONG_WAIT_S
from consul_host import request, soon

PORT = 9090
CONFIGURATION = """
scrape_configs:
  - job_name: services
    consul_sd_configs: [{server: "127.0.0.1:8502", refresh_interval: 1s}]
"""


def targets():
    status, body = request(PORT, "GET", "/api/v1/targets")
    if status != 200:
        return None
    return [target["discoveredLabels"]["__meta_consul_service"]
            for target in body["data"]["activeTargets"]]


def test_a_target_ends_and_returns_with_its_gateway(host, first, second):
    host.write("prometheus.yml", CONFIGURATION)
    host.start("prometheus", "prometheus", f"--web.listen-address=127.0.0.1:{PORT}")
    first.put("agent/service/register", {"Name": "self", "Address": "127.0.0.1", "Port": PORT})
    soon("it finds the target", lambda: targets() == ["self"])

    first.kill()
    soon("the target ends", lambda: targets() == [], timeout=LONG_WAIT_S)

    first.start()
    soon("the target returns", lambda: targets() == ["self"])
