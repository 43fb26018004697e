"""`callsignd init` and `callsignd join` in playbooks, which run them again and again."""

import contextlib
import shutil
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

import api
import cluster as clusters
from helpers.data_directories import files
from managed import Host, Managed

NewManaged = Callable[..., Managed]


def config(host: Host) -> Path:
    return host.dir / "callsignd.conf"


def assert_unchanged(host: Host, *words: str) -> None:
    before = config(host).read_bytes()
    done = host.prepare(*words)
    assert (done.returncode, done.stderr) == (0, "")
    assert f"Replica {host.id} " in done.stdout and "Nothing was changed" in done.stdout
    assert config(host).read_bytes() == before


def assert_refused(host: Host, status: int, reason: str, *words: str) -> None:
    done = host.prepare(*words)
    assert done.returncode == status and reason in done.stderr, done


def test_a_member_accepts_only_invitations_of_its_cluster(new_managed: NewManaged) -> None:
    cluster, other = new_managed().init(), new_managed("other").init()
    own, host = cluster.invite(), cluster.new_host()
    assert host.prepare("join", own).returncode == 0
    cluster.start_joined(host)
    later, foreign = cluster.invite(), other.invite()
    for member in cluster:
        for words in (["init"], ["join", own], ["join", later]):
            assert_unchanged(member, *words)
        assert_refused(member, 2, "another cluster", "join", foreign)
    assert "3\topen\t" in cluster.output("invitation", "list")
    assert set(cluster.roles()) == {1, 2}

    cluster.rotate()
    cluster.wait_phase("steady")
    clusters.eventually("the old CA is gone", lambda: all(h.events("ca_rotated") for h in cluster))
    for invitation in (own, later, cluster.invite()):
        assert_unchanged(host, "join", invitation)
    cluster.stop()
    assert_unchanged(host, "join", own)
    assert_refused(host, 3, "cannot know", "join", later)


def test_a_stopped_member_is_told_from_a_removed_one(managed: Managed) -> None:
    host = managed.followers()[0]
    host.kill()
    assert_unchanged(host, "join", managed.invite())
    before = files(host.dir)
    replacing = managed.invite("--replace", str(host.id))
    clusters.eventually("it is refused", lambda: host.prepare("join", replacing).returncode == 2)
    managed.output("member", "remove", str(host.id))
    assert_refused(host, 2, "has removed", "join", managed.invite())
    assert files(host.dir) == before
    assert len(managed.roles()) == 2


def test_a_changed_option_is_applied_or_refused(new_managed: NewManaged) -> None:
    cluster = new_managed().init()
    host = cluster[1]
    options = ["--http-name", "balancer.test", "--certificate-lifetime-s", "86400"]
    said = host.prepare("init", *options).stdout
    assert "Changed: http-name" in said and "Changed: certificate-lifetime-s" in said
    assert_unchanged(host, "init", *options)
    assert_unchanged(host, "init")
    host.restart()
    host.wait_ready()
    with (socket.create_connection((api.HOST, host.http_port)) as plain,
          cluster.access.context.wrap_socket(plain, server_hostname="balancer.test")):
        pass

    before = config(host).read_bytes()
    assert_refused(host, 2, "certificate-lifetime-s", "init", "--certificate-lifetime-s", "x")
    assert_refused(host, 2, "has the address", "init", "--listen", "127.0.0.9", "--http-name", "a")
    assert_refused(host, 2, "has the address", "init", "--listen-http-port", "1")
    host.peer_port += 1
    assert_refused(host, 2, "has the address", "init")
    host.peer_port -= 1
    assert config(host).read_bytes() == before
    assert "Changed: http-name" in host.prepare("join", cluster.invite(), "--http-name", "").stdout
    assert "http-name" not in config(host).read_text()


def test_a_configuration_stays_valid(new_managed: NewManaged, folder: Path) -> None:
    host, target = new_managed()[1], folder / "template"
    target.write_text(f"\ufeffID=7\r\n\tData_Dir = '{host.data_dir}' ; disk\r\nHTTP_NAME = a.test\n"
                      "http_name = b.test\nManaged = no\nlog_level = debug # kept", "utf-8")
    target.chmod(0o640)
    host.dir.mkdir(exist_ok=True)
    config(host).symlink_to(target)
    for name in ("c.test", "d.test"):
        assert host.prepare("init", "--http-name", name).returncode == 0
        checked = clusters.run(host.daemon, "--config", config(host), "--check-config")
        assert checked.returncode == 0 and f"http-name = {name}\n" in checked.stdout, checked
    assert config(host).is_symlink() and target.stat().st_mode & 0o777 == 0o640
    assert "log_level = debug # kept\n" in target.read_text()

    edited = target.read_text().replace(f"http = {api.HOST}", "http = 0.0.0.0")
    target.write_text(f"{edited}initial-cluster = 1={host.peer_address}\n")
    assert_unchanged(host, "init")
    target.write_text(f"data-dir = {host.data_dir}\n")
    assert_refused(host, 2, "restore the lines", "init")


def test_init_does_not_replace_lost_data(new_managed: NewManaged) -> None:
    cluster = new_managed()
    host = cluster[1]
    assert host.prepare("init").returncode == 0
    shutil.rmtree(host.data_dir)
    before = files(cluster.folder)
    assert_refused(host, 2, "--replace 1", "init")
    assert files(cluster.folder) == before and not host.data_dir.exists()
    config(host).write_text(config(host).read_text().replace("cluster-name", "# cluster-name"))
    assert host.prepare("init").returncode == 0


def test_init_asks_the_other_hosts(new_managed: NewManaged) -> None:
    cluster, host = new_managed().init(), new_managed("rebuilt")[1]
    empty = f"{api.HOST},{api.HOST}:{clusters.free_port()}"
    hosts = f"{empty},{api.HOST}:{cluster[1].http_port}"
    assert_unchanged(cluster[1], "init", "--hosts", hosts)
    assert_refused(host, 2, "already exists", "init", "--hosts", hosts)
    assert_refused(host, 2, "must be HOST", "init", "--hosts", "")
    assert_refused(host, 2, "is for init", "join", cluster.invite(), "--hosts", hosts)
    assert files(host.dir) == {}
    assert host.prepare("init", "--hosts", empty).returncode == 0
    assert_refused(host, 2, "already exists", "init", "--hosts", hosts)


@pytest.mark.parametrize("accepts", [True, False])
def test_a_silent_host_may_have_a_cluster(new_managed: NewManaged, accepts: bool) -> None:
    host = new_managed()[1]
    with contextlib.ExitStack() as stack:
        address = stack.enter_context(socket.create_server((api.HOST, 0), backlog=0)).getsockname()
        if not accepts:  # a full queue drops further attempts
            stack.enter_context(socket.create_connection(address))
        assert_refused(host, 3, "cannot know", "init", "--hosts", f"{api.HOST}:{address[1]}")
    assert files(host.dir) == {}
