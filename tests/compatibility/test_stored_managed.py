"""Clusters that `init` and `join` of a release have set up (tests/stored) continue to work."""

import base64
import contextlib
import ssl

import api
import cluster as clusters
import pytest
import stored
from command import url

each_release = pytest.mark.parametrize("version", stored.releases(since="0.3.0"))

INVITATION_PREFIX = "callsign_join_"
INVITATION_HEAD_BYTES = 1 + 8 + 32 + 32  # version, id, secret and pin: src/trust/invitation.c


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def readdress(invitation: str, host: clusters.Replica) -> str:
    """The same invitation, with the present address of the host in place of the recorded ones."""
    old = base64.urlsafe_b64decode(invitation.removeprefix(INVITATION_PREFIX) + "==")
    address = f"{api.HOST}:{host.http_port}".encode()
    new = old[:INVITATION_HEAD_BYTES] + len(address).to_bytes(2, "little") + address
    new += crc32c(new).to_bytes(4, "little")
    return INVITATION_PREFIX + base64.urlsafe_b64encode(new).decode().rstrip("=")


@pytest.fixture
def open_scene(folder):
    """Starts the hosts that a scene has, with its profile."""
    with contextlib.ExitStack() as made:
        def start(version: str, name: str) -> tuple[stored.Scene, stored.Dated]:
            scene = stored.Scene(version, name, folder)
            cluster = made.enter_context(stored.Dated(scene.path, scene.clock()))
            cluster.new_host()
            cluster.ca_file = scene.path / scene.record["ca_file"]
            cluster.access.token = scene.record["tokens"]["admin"]
            cluster.load_ca()
            for file in *scene.path.glob("*/callsignd.conf"), cluster.ca_file.with_name("config"):
                scene.relocate(file, cluster)
            for host in cluster:
                if host.dir.exists():
                    host.start()
            return scene, stored.wait_upgraded(cluster)

        yield start


def check_tokens(scene: stored.Scene, cluster: stored.Dated, host: clusters.Replica) -> None:
    for name, env_id, status in (("bound", 17, 404), ("bound", 18, 403), ("reader", 18, 404),
                                 ("revoked", 18, 401)):
        target = f"/api/registry/absent?env_id={env_id}"
        assert cluster.status_with(scene.record["tokens"][name], host, target) == status, name


def is_trusted(context: ssl.SSLContext, host: clusters.Replica) -> bool:
    try:
        api.Access(context).socket(host.http_port, clusters.WAIT_S).close()
    except ssl.SSLCertVerificationError:
        return False
    return True


@each_release
def test_tokens_an_invitation_and_a_rotation_continue(version, open_scene):
    scene, cluster = open_scene(version, "managed")
    for host in cluster:
        stored.check_responses(host, scene.record["writes"] + scene.record["reads"])
        check_tokens(scene, cluster, host)
    ca = cluster.json("ca", "status")
    for member in "phase", "certificates", "switch_time":
        assert ca.get(member) == scene.record["ca"].get(member)

    invited = cluster.new_host()
    joined = invited.prepare("join", readdress(scene.record["invitation"], cluster[1]),
                             wrapper=cluster.clock)
    assert joined.returncode == 0, joined.stderr
    check_tokens(scene, cluster, cluster.start_joined(invited))

    first_ca = stored.trusting(scene.path / "first-ca.crt")
    assert is_trusted(first_ca, cluster[1])
    cluster.output("ca", "rotate", "--grace", "0")
    clusters.eventually("no replica uses the first CA",
                        lambda: not any(is_trusted(first_ca, host) for host in cluster))


@each_release
def test_a_host_joins_a_survivor_that_the_release_has_recovered(version, open_scene):
    scene, cluster = open_scene(version, "survivor")
    profile = cluster.ca_file.with_name("config")
    profile.write_text(profile.read_text().replace(url(cluster[1]), url(cluster[2])))
    joined = cluster.join()
    stored.check_responses(joined, scene.record["reads"][:1], stored.RESTORED)
    expected = {host.id: host.peer_address for host in cluster.running()}
    for host in cluster.running():
        clusters.eventually(f"replica {host.id} knows {expected}", lambda host=host: expected == {
            member["id"]: member["peer_address"] for member in host.state()["members"]})


@pytest.mark.parametrize("version", stored.releases(since="0.4.0"))
def test_a_new_cluster_gets_the_credentials_of_a_backup(version, folder):
    scene = stored.Scene(version, "managed", folder)
    with stored.Dated(folder / "new", scene.clock()) as cluster:
        cluster.init("--from-backup", scene.path / "backup", wrapper=cluster.clock)
        assert is_trusted(stored.trusting(scene.path / "first-ca.crt"), cluster[1])
        cluster.output("snapshot", "restore", scene.path / "backup")
        check_tokens(scene, cluster, cluster[1])
        stored.check_responses(cluster[1], scene.record["reads"][:1], stored.RESTORED)
