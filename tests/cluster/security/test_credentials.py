"""Mistakes with certificates and tokens do no harm, and are reported."""

import shutil
import signal
import time

import pytest

import api
import certs
import cluster as clusters
from cluster import eventually
from command import DONE, USAGE, callsign


def run_as(cluster, token, *words, endpoints):
    path = cluster.folder / "client.token"
    path.touch(0o600)
    path.write_text(token)
    return callsign(*words, "--ca", cluster.certs / "ca.crt", "--token-file", path,
                    endpoints=endpoints)


def doctor(cluster):
    """The codes of its findings."""
    done = run_as(cluster, cluster[1].access.token, "doctor", endpoints=cluster)
    return {line.split("\t")[1] for line in done.stdout.splitlines() if "\t" in line}


def reload(replica, event):
    before = replica.log.count(event)
    replica.signal(signal.SIGHUP)
    eventually(event, lambda: replica.log.count(event) > before)


@pytest.mark.parametrize("moved", ["ca.key", "ca.crt"])
def test_an_authority_is_never_replaced(folder, moved):
    certs.make(folder, "replica", 1)
    (folder / moved).unlink()
    before = {path: path.read_bytes() for path in folder.iterdir()}
    done = clusters.run(certs.SCRIPT, folder, "replica", 1)
    assert done.returncode != 0 and f"{moved} is missing" in done.stderr
    assert {path: path.read_bytes() for path in folder.iterdir()} == before


def test_a_bad_certificate_does_not_block_a_revocation(new_cluster):
    cluster = new_cluster(1).secure()
    replica, tokens, certificate = cluster[1], cluster.certs / "tokens", cluster.certs / "http.crt"
    without, good = tokens.read_text(), certificate.read_text()
    revoked = certs.access(cluster.certs, certs.new_token(clusters.DAEMON, tokens, "old", "read"))
    cluster.start().wait_ready()

    def status():
        with api.Api(replica.http_port, access=revoked) as a:
            return a.get("a").status
    assert status() == 404
    tokens.write_text(without)
    certificate.write_text("damaged")
    reload(replica, "http_reload_failed")
    eventually("the token is refused", lambda: status() == 401)
    assert replica.metric("callsign_http_reload_failed") == 1
    assert "reload_failed" in doctor(cluster)
    certificate.write_text(good)
    reload(replica, "http_reloaded")
    eventually("the failure is over", lambda: replica.metric("callsign_http_reload_failed") == 0)


def test_a_replica_that_lacks_a_token(new_cluster):
    cluster = new_cluster().secure()
    cluster[1].flags[-1] = shutil.copy(cluster.certs / "tokens", cluster.certs / "old")
    new = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "new", "write")
    cluster.start().wait_ready()
    assert run_as(cluster, new, "put", "a", 1, 2, endpoints=cluster).returncode == DONE
    refused = run_as(cluster, "callsign_wrong", "get", "a", endpoints=cluster)
    assert refused.returncode == USAGE and "token is not known" in refused.stderr
    assert "tokens_differ" in doctor(cluster)
    shutil.copy(cluster.certs / "tokens", cluster.certs / "old")
    reload(cluster[1], "http_reloaded")
    assert "tokens_differ" not in doctor(cluster)


def test_an_authority_that_ends_before_its_certificates(new_cluster):
    cluster = new_cluster(1).secure()
    authority = cluster.certs / "ca.crt"
    short = clusters.run("openssl", "x509", "-in", authority, "-days", 3, "-signkey",
                         cluster.certs / "ca.key").stdout
    authority.write_text(short)
    with open(cluster.certs / "http.crt", "a") as chain:
        chain.write(short)
    cluster.start().wait_ready()
    for port in ("http", "peer"):
        end = cluster[1].metric(f"callsign_{port}_certificate_expiry_seconds")
        assert 2 < (end - time.time()) / 86400 <= 3
    assert "certificate_ends" in doctor(cluster)
