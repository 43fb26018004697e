"""The certificates of a managed cluster renew themselves, and its CA can be rotated."""

import ssl
import time

import pytest

import api
import cluster as clusters
from writers import Writers


def three(new_managed, lifetime_s):
    cluster = new_managed().init("--certificate-lifetime-s", lifetime_s)
    cluster.join()
    cluster.join()
    return cluster


def expiry(host):
    """That of the certificate which the replica shows, in seconds since 1970."""
    with host.access.socket(host.http_port, clusters.WAIT_S) as sock:
        return ssl.cert_time_to_seconds(sock.getpeercert()["notAfter"])


def test_renewals_and_a_rotation_fail_no_request(new_managed):
    cluster = three(new_managed, 10)
    old = api.Access(cluster.access.context, cluster.access.token)
    with Writers(cluster, per_replica=1) as writers:
        def renewed():
            for host in cluster:
                assert host.ask("GET", "/api/registry/absent").status == 404
            return min(host.events("certificate_renewed") for host in cluster) >= 3

        clusters.eventually("three renewals", renewed, clusters.LONG_WAIT_S)
        cluster.rotate()
        clusters.eventually("the rotation", lambda: renewed() and all(
            host.events("ca_rotated") for host in cluster))
        writers.wait_progress(10)
    assert writers.check(cluster)[1:] == (0, 0)
    assert [host.events("peer_disconnected") for host in cluster] == [0, 0, 0]
    with pytest.raises(ssl.SSLCertVerificationError):
        old.socket(cluster[1].http_port, clusters.WAIT_S)
    cluster.output("ca", "update")
    assert cluster.ca_file.read_text().count("BEGIN CERTIFICATE") == 1
    cluster.join()


def test_clients_keep_the_old_ca_during_the_grace_period(managed):
    rotation = managed.json("ca", "rotate")
    assert rotation["certificates"].count("BEGIN CERTIFICATE") == 2
    clusters.eventually("all trust both", lambda: managed.json("ca", "status")["waits_for"] == [])
    managed.join()
    assert managed.json("ca", "status")["switch_time"] == rotation["switch_time"]
    for host in managed:
        assert host.ask("GET", "/api/registry/absent").status == 404


def test_a_rotation_waits_for_a_member_that_is_switched_off(managed):
    absent = managed.followers()[0]
    absent.kill()
    managed.rotate()
    clusters.eventually("only one is missing", lambda: managed.json("ca", "status").get(
        "waits_for") == [{"id": absent.id}])
    assert managed.json("ca", "status")["phase"] == "trusting"
    absent.start()
    managed.wait_phase("steady")
    managed.wait_ready().wait_same()


def test_a_rotation_shuts_out_a_removed_member(managed):
    removed = managed.followers()[0]
    removed.kill()
    managed.output("member", "remove", str(removed.id))
    managed.rotate()
    clusters.eventually("the rotation",
                        lambda: all(host.events("ca_rotated") for host in managed.running()))
    known = (removed.data_dir / "ca.crt").read_text()
    for host in managed.running():
        assert known not in (host.data_dir / "ca.crt").read_text()


@pytest.mark.parametrize("count", [1, 3])
def test_replicas_start_after_their_certificates_have_expired(new_managed, count):
    cluster = three(new_managed, 8)
    cluster.output("put", "kept", "3", "42")
    stopped = cluster.replicas[:count]
    last = max(map(expiry, stopped)) + 8  # it may be renewed once more
    for host in stopped:
        host.kill()
    clusters.eventually("the certificates expire", lambda: time.time() > last)
    for host in stopped:
        host.start()
    cluster.wait_ready()
    for host in cluster:
        assert host.ask("GET", "/api/registry/kept").json()["process_id"] == 42
