"""A replica reads its certificates, keys, CAs and tokens again when they change."""

import pathlib
import shutil
import signal
import time
from collections.abc import Callable

import pytest

import api
import certs
from cluster import DAEMON, Cluster, Replica, eventually
from managed import Managed


@pytest.fixture
def one(new_cluster: Callable[..., Cluster]) -> Cluster:
    """One replica with one HTTP thread, whose files are behind a symbolic link."""
    cluster = new_cluster(1, flags=["--http-threads", "1"]).secure()
    cluster.certs.rename(cluster.folder / "first")
    cluster.certs.symlink_to("first")
    return cluster.start().wait_ready()


def days_left(replica: Replica) -> list[int]:
    ends = [replica.metric(f"callsign_{kind}_certificate_expiry_seconds")
            for kind in ("http", "peer")]
    return [round((end - time.time()) / 86400) for end in ends]


def failures(replica: Replica) -> list[int]:
    return [replica.metric(f"callsign_{kind}_reload_failed") for kind in ("http", "peer")]


def status_with(one: Cluster, token: str) -> int:
    with api.Api(one[1].http_port, access=certs.access(one.certs, token)) as a:
        return a.get("name").status


def renewed_copy(one: Cluster) -> pathlib.Path:
    copy = shutil.copytree(one.certs, one.folder / "second")
    certs.make(copy, "replica", 1, days=30)
    certs.make(copy, "http", api.HOST, days=30)
    return copy


def test_a_secret_gets_a_new_ca_and_new_tokens(one: Cluster) -> None:
    replica, second = one[1], one.folder / "second"
    old = replica.access.token
    certs.make(second, "replica", 1, days=30)
    certs.make(second, "http", api.HOST, days=30)
    new = certs.new_token(DAEMON, second / "tokens", "new", "admin")
    (second / "tokens").write_text((second / "tokens").read_text().rstrip())
    (one.folder / "next").symlink_to("second")
    (one.folder / "next").replace(one.certs)
    replica.access = certs.access(second, new)
    replica.wait_ready()
    eventually("the new token is valid", lambda: status_with(one, new) == 404)
    assert status_with(one, old) == 401
    eventually("both certificates are new", lambda: days_left(replica) == [30, 30])
    assert replica.terminate() == 0


def test_an_incomplete_pair_keeps_the_old_one(one: Cluster) -> None:
    replica, copy = one[1], renewed_copy(one)
    for name in "http.crt", "replica-1.crt":
        (copy / name).replace(one.certs / name)
    eventually("both are refused", lambda: failures(replica) == [1, 1])
    assert days_left(replica) == [365, 365]
    for name in "http.key", "replica-1.key":
        (copy / name).replace(one.certs / name)
    eventually("both are accepted", lambda: failures(replica) == [0, 0])
    assert days_left(replica) == [30, 30]


def test_a_token_is_not_valid_before_its_line_is_complete(one: Cluster) -> None:
    bound = certs.new_token(DAEMON, one.folder / "line", "bound", "read", "env=7")
    with open(one.certs / "tokens", "ab", buffering=0) as tokens:
        tokens.write((one.folder / "line").read_bytes().removesuffix(b" env=7\n"))
        eventually("the file is refused", lambda: "may be half written" in one[1].log)
        assert status_with(one, bound) == 401
        tokens.write(b" env=7\n")
    eventually("the token is bound", lambda: status_with(one, bound) == 403)


def test_an_empty_token_file_needs_a_signal(one: Cluster) -> None:
    replica, copy = one[1], renewed_copy(one)
    (copy / "tokens").write_text("")
    for name in "tokens", "http.crt", "http.key":
        (copy / name).replace(one.certs / name)
    eventually("the file is refused", lambda: "may be half written" in replica.log)
    eventually("the certificate is new all the same", lambda: days_left(replica) == [30, 365])
    assert failures(replica) == [1, 0]
    replica.signal(signal.SIGHUP)
    eventually("the token is revoked", lambda: status_with(one, replica.access.token) == 401)


def test_a_managed_replica_on_a_volume_with_fs_group(new_managed: Callable[..., Managed]) -> None:
    replica = new_managed().init()[1]
    assert replica.terminate() == 0
    for path in replica.data_dir, *replica.data_dir.rglob("*"):
        path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
    replica.start()
    replica.wait_ready()
