"""What the chart tells the Prometheus operator to scrape."""

import re
import shutil

import yaml

import replica_alerts
from cluster import TOP
from kube_chart import each_helm


@each_helm
def test_each_list_of_locks_gets_a_job_that_the_alerts_watch(chart):
    text = chart.helm("template", "monitoring.serviceMonitor=true", "monitoring.rules=true",
                      "monitoring.locks[0].names={mailer,a: b}", "monitoring.locks[1].names={c}",
                      "monitoring.locks[1].env=18446744073709551615",
                      "monitoring.locks[1].runsEvery=day")
    specs = {item["kind"]: item.get("spec") for item in yaml.safe_load_all(text) if item}
    endpoints = specs["ServiceMonitor"]["endpoints"]
    assert [(endpoint.get("path"), endpoint.get("params")) for endpoint in endpoints] == [
        (None, None),
        ("/metrics/locks", {"env_id": ["1"], "name": ["mailer", "a: b"]}),
        ("/metrics/locks", {"env_id": ["18446744073709551615"], "name": ["c"]})]
    assert [endpoint["relabelings"][2:] for endpoint in endpoints] == [
        [], [], [{"action": "replace", "targetLabel": "runs_every", "replacement": "day"}]]

    replicas, *locks = (endpoint["relabelings"][0]["replacement"] for endpoint in endpoints)
    rules = str(specs["PrometheusRule"])
    assert f'up{{job="{replicas}"}}' in rules
    watched = re.search(r'up{job=~"(.*?)"}', rules)[1]
    assert len({job for job in locks if re.fullmatch(watched, job)}) == 2
    assert not re.fullmatch(watched, "callsign-locks-1/other/callsign")


@each_helm
def test_two_releases_each_notice_their_own_lost_replicas(chart, tmp_path):
    rules = {}
    for namespace in "shop", "mail":
        text = chart.helm(f"template --namespace={namespace} --show-only=templates/monitoring.yaml",
                          "monitoring.rules=true")
        rules[f"{namespace}/callsign"] = yaml.safe_dump(yaml.safe_load(text)["spec"])
    promtool = shutil.which("promtool") or str(TOP / "build/tools/promtool")
    replica_alerts.check(promtool, tmp_path, rules)
