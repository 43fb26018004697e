"""A real Prometheus, set up as in the manual, fires and resolves the alerts of locks.

Each minute in the rules lasts CALLSIGN_ALERT_MINUTE_S seconds here: 2 by default, and 60 for the
rules as they are shipped. deploy/prometheus/callsign.locks.test.yaml tests the exact times.
"""

import contextlib
import os
import re
import shutil
import subprocess
import time

import pytest
import yaml

import api
import certs
import cluster as clusters
from cluster import eventually
from command import callsign, url
from helpers.locks import Node
from helpers.monitoring import ALERTS, RULES, blocks, needs

pytestmark = pytest.mark.manual

MINUTE_S = int(os.environ.get("CALLSIGN_ALERT_MINUTE_S", "2"))
WAIT_S = 15 * MINUTE_S + clusters.LONG_WAIT_S
LOCK = 'the "mailer" \\ ü'


def configure(folder, cluster):
    config = yaml.safe_load("".join(blocks("yaml", ALERTS)))
    interval = f"{min(500 * MINUTE_S, 10000)}ms"
    config["global"] = {"evaluation_interval": interval}
    for job in config["scrape_configs"]:
        job["static_configs"][0]["targets"] = [f"{api.HOST}:{r.http_port}" for r in cluster]
    _, locks, jobs = config["scrape_configs"]
    locks["scrape_interval"] = jobs["scrape_interval"] = interval
    locks["params"].update(name=[LOCK], env_id=["1"])
    (folder / "prometheus.yml").write_text(yaml.dump(config))

    others, title, own = RULES.read_text().partition("- name: callsign-locks")
    scaled = re.sub(r"\b(\d+)m\b", lambda m: f"{int(m[1]) * MINUTE_S}s", own)
    (folder / RULES.name).write_text(others + title + scaled)
    shutil.copy(cluster.certs / "ca.crt", folder)
    token = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "prometheus", "metrics")
    (folder / "prometheus.token").write_text(token)


@contextlib.contextmanager
def prometheus(folder):
    """Gives a function that runs a query."""
    port = clusters.free_port()

    def query(expression):
        time.sleep(MINUTE_S / 10)  # the tests poll, and a query is costly
        with api.Api(port, clusters.WAIT_S) as connection:
            response = connection.request("GET", f"/api/v1/query?query={api.quote(expression)}")
        assert response.status == 200, response
        return response.json()["data"]["result"]

    log = folder / "prometheus.log"
    words = [needs("prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=samples",
             f"--web.listen-address={api.HOST}:{port}"]
    with log.open("w") as out, subprocess.Popen(words, cwd=folder, stderr=out) as process:
        try:
            eventually("Prometheus is ready", lambda: "Server is ready" in log.read_text(),
                       clusters.LONG_WAIT_S)
            yield query
        finally:
            process.kill()


class Service:
    """A holder and a standby, as Prometheus sees them."""

    def __init__(self, replica, query):
        self.node = Node(replica)
        self.query = query
        self.holder = 0
        self.node.acquire(LOCK, 0)
        self.add_standby()

    def add_standby(self):
        self.node.acquire(LOCK, self.holder + 1)
        token = self.node.acquire(LOCK, self.holder)["token"]
        eventually("a scrape", lambda: self.query(f"callsign_lock_holder == {token}"), WAIT_S)

    def stop_holder(self):
        assert self.node.release(LOCK, self.holder)
        self.holder += 1

    def firing(self):
        self.node.proof()  # a heartbeat: with real minutes, a test outlasts the lease
        alerts = self.query('ALERTS{alertname=~"CallsignLock.*", alertstate="firing"}')
        assert all(alert["metric"].get("lock", LOCK) == LOCK for alert in alerts)
        return {alert["metric"]["alertname"] for alert in alerts}

    def expect(self, *alerts):
        eventually(f"exactly {alerts} fire", lambda: self.firing() == set(alerts), WAIT_S)


@pytest.fixture
def cluster(new_cluster, folder):
    made = new_cluster(3).secure()
    configure(folder, made)
    return made.start().wait_ready()


@pytest.fixture
def service(cluster, folder):
    with prometheus(folder) as query:
        yield Service(cluster[1], query)


def test_the_candidates_leave_and_return(service):
    service.stop_holder()
    service.expect("CallsignLockNoStandby")
    service.stop_holder()
    service.expect("CallsignLockNoStandby", "CallsignLockNoHolder")
    service.node.acquire(LOCK, service.holder)
    service.expect("CallsignLockNoStandby")
    service.add_standby()
    service.expect()


def test_the_holder_keeps_changing(service):
    def hand_over():
        service.stop_holder()
        service.add_standby()
        return "CallsignLockUnstable" in service.firing()

    eventually("the alert fires", hand_over, WAIT_S)
    assert service.holder > 5
    service.expect()


def test_neither_a_hand_over_nor_an_outage_is_a_missing_holder(service, cluster):
    service.stop_holder()
    service.add_standby()
    for replica in cluster[2], cluster[3]:
        replica.kill()
    service.expect("CallsignLocksUnknown")
    cluster[2].start()
    service.expect()
    assert service.query('ALERTS{alertname=~"CallsignLock(NoHolder|Unstable)"}[1h]') == []


def test_a_scheduled_job_has_not_run_succeeds_and_fails(cluster, folder):
    def run(program):
        callsign("run", "report", "--endpoint", url(cluster[1]), "--ca", folder / "ca.crt",
                 "--token-file", folder / "job.token", "--", program)

    (folder / "job.token").write_text(cluster[1].access.token)
    with prometheus(folder) as query:
        def active():
            return {alert["metric"]["alertname"] for alert in query('ALERTS{lock="report"}')}

        eventually("it is overdue", lambda: active() == {"CallsignJobOverdue"}, WAIT_S)
        run("true")
        eventually("no alert", lambda: not active(), WAIT_S)
        run("false")
        eventually("it has failed", lambda: active() == {"CallsignJobFailed"}, WAIT_S)
