"""What is revoked stays revoked: invitations, the keys of former members, and admin tokens."""

import os
import shutil
import signal

import pytest

import api
import certs
import cluster as clusters
from command import DONE, NOT_FOUND, callsign
from managed import now


@pytest.fixture
def single(new_managed):
    return new_managed().init()


def states(cluster):
    rows = [line.split("\t") for line in cluster.output("invitation", "list").splitlines()]
    return {int(row[0]): row[1] for row in rows}


def assert_revoked(cluster, invitation, reason):
    members = set(cluster.roles())
    answer = cluster.ask_to_join(invitation, cluster.running()[0])
    assert (answer.status, answer.code) == (403, "invitation_revoked")
    assert reason in answer.json()["message"]
    assert set(cluster.roles()) == members


def has_key_of_trusted_ca(host, cluster):
    vault = (host.data_dir / "vault").read_text(errors="replace")
    trusted = cluster.json("ca", "status")["certificates"].split("-----BEGIN CERTIFICATE-----")[1:]
    return any(certificate in vault for certificate in trusted)


def remove(cluster, host):
    host.kill()
    cluster.wait_ready()
    cluster.output("member", "remove", str(host.id))


# --- Invitations ---------------------------------------------------------------------


def test_invitations_are_listed_and_revoked(single):
    single.join()
    revoked = single.invite()
    single.invite()
    single.output("invitation", "revoke", "3")
    assert states(single) == {2: "used", 3: "revoked", 4: "open"}
    assert_revoked(single, revoked, "was revoked")
    assert "rotate the CA" in single.run("invitation", "revoke", "2").stderr
    assert single.run("invitation", "revoke", "5").returncode == NOT_FOUND

    single.output("invitation", "revoke", "4")
    assert single.json("member", "invite")["id"] == 5
    page = single[1].ask("GET", "/api/cluster/invitations?limit=3").json()
    rest = single[1].ask("GET", f"/api/cluster/invitations?cursor={page['next']}").json()
    assert [i["id"] for i in page["invitations"] + rest["invitations"]] == [2, 3, 4, 5]


def test_an_invitation_ends_with_a_rotation(single):
    before = single.invite()
    single.output("ca", "rotate")
    single.load_ca()
    assert_revoked(single, before, "rotation")
    during = single.invite()
    single.output("ca", "rotate", "--grace", "30d")
    assert states(single) == {2: "revoked", 3: "open"}
    single.output("ca", "rotate", "--grace", "0")
    single.wait_phase("steady")
    assert_revoked(single, before, "rotation")
    assert_revoked(single, during, "rotation")


def test_an_invitation_ends_with_its_token(single):
    token = single.json("token", "create", "brief", "admin", "--expires", "10m")
    made = single.run("member", "invite", "--expires", "30d", token=token["token"])
    single.invite()
    listed = single[1].ask("GET", "/api/cluster/invitations").json()["invitations"][0]
    assert listed["token_fingerprint"] == token["fingerprint"]
    assert listed["expires"] == token["expires"]
    single.output("token", "revoke", "brief")
    assert states(single) == {2: "revoked", 3: "open"}
    assert_revoked(single, made.stdout.split()[2], "token")


def test_an_invitation_ends_with_a_token_of_a_file(single):
    file = single[1].data_dir / "tokens"
    rescue = certs.new_token(clusters.DAEMON, file, "rescue", "admin")
    single[1].signal(signal.SIGHUP)
    clusters.eventually("the reload", lambda: single.status_with(rescue, single[1]) == 404)
    used, kept = (single.run("member", "invite", token=rescue).stdout.split()[2] for _ in "12")
    assert single.new_host().prepare("join", used).returncode == 0
    file.write_text("")
    single[1].signal(signal.SIGHUP)
    clusters.eventually("the reload", lambda: single.status_with(rescue, single[1]) == 401)
    assert_revoked(single, kept, "token")


def test_an_admitted_host_gets_no_later_key_for_its_invitation(single):
    invitation = single.invite()
    assert single.ask_to_join(invitation, single[1]).status == 200
    single.output("ca", "rotate")
    assert_revoked(single, invitation, "--replace 2")


# --- Former members ------------------------------------------------------------------


def test_a_former_member_is_reported_until_the_ca_is_rotated(managed):
    assert managed.run("ca", "status").stderr == ""
    remove(managed, managed[3])
    status = managed.run("ca", "status")
    assert status.stdout == "steady\n"
    assert "replica 3" in status.stderr and "callsign ca rotate" in status.stderr
    assert "former_member_trusted" in managed.run("doctor").stdout
    managed.output("ca", "rotate")
    assert managed.json("ca", "status")["former_members"] == [{"id": 3}]
    assert managed.json("ca", "rotate", "--grace", "0")["new_key"] is False
    managed.load_ca()
    managed.wait_phase("steady")
    assert managed.run("ca", "status").stderr == ""
    assert not has_key_of_trusted_ca(managed[3], managed)


def test_a_member_that_is_removed_during_a_rotation(managed):
    """The new CA is replaced, and clients get their time for that one too."""
    managed.output("ca", "rotate")
    clusters.eventually("all trust both", lambda: managed.json("ca", "status")["waits_for"] == [])
    remove(managed, managed[3])
    hasty = managed.run("ca", "rotate", "--grace", "0")
    assert hasty.returncode == DONE and "callsign ca update" in hasty.stderr
    clusters.eventually("all trust both", lambda: managed.json("ca", "status")["waits_for"] == [])
    assert managed.json("ca", "status")["switch_time"][:10] > now()[:10]
    managed.rotate()
    managed.wait_phase("steady")
    assert "former_members" not in managed.json("ca", "status")
    assert not has_key_of_trusted_ca(managed[3], managed)


def test_a_rotation_that_ends_by_removing_a_member_is_not_enough(managed):
    managed.output("ca", "rotate")
    managed.load_ca()
    clusters.eventually("all trust both", lambda: managed.json("ca", "status")["waits_for"] == [])
    managed[3].kill()
    managed.wait_ready().output("ca", "rotate", "--grace", "0")
    managed.wait_phase("switching")
    answer = managed[1].ask("POST", "/api/cluster/ca", {"fresh": True})
    assert (answer.status, answer.code) == (503, "ca_switching")
    managed.output("member", "remove", "3")
    managed.wait_phase("steady")
    assert has_key_of_trusted_ca(managed[3], managed)
    assert managed.json("ca", "status")["former_members"] == [{"id": 3}]


def test_a_fresh_rotation_drops_the_key_of_one_that_has_begun(single):
    begun = single.json("ca", "rotate")["certificates"]
    single.rotate("--fresh")
    single.wait_phase("steady")
    assert single.json("ca", "status")["certificates"] not in begun


# --- Limits and tokens ---------------------------------------------------------------


def test_a_limit_is_enforced_or_refused(single):
    token = {"name": "tenant", "role": "write"}
    member = {"id": 7, "peer_address": f"{api.HOST}:1", "http_address": f"{api.HOST}:2"}
    for path, body, wrong in [
            ("/api/tokens", token, {"env": 7}),
            ("/api/tokens", token, {"expires": "2020-01-01T00:00:00Z"}),
            ("/api/tokens", token, {"read_only": True}),
            ("/api/cluster/invitations", {}, {"ttl": 60}),
            ("/api/cluster/ca", {}, {"grace": 0}),
            ("/api/cluster/members", member, {"expires_in_seconds": 1}),
            ("/api/cluster/members", member, {"validUntil": 1})]:
        answer = single[1].ask("POST", path, body | wrong)
        assert answer.status == 400 and f'"{next(iter(wrong))}"' in answer.json()["message"]
    assert single[1].ask("POST", "/api/tokens?ttl_s=60", token).status == 400
    assert single.run("token", "create", "nodes", "join", "names=5").returncode != DONE
    assert len(single.output("token", "list").splitlines()) == 1
    assert states(single) == {} and set(single.roles()) == {1}
    assert single[1].ask("POST", "/api/tokens", token | {"comment": "for CI"}).status == 201


def test_revoking_the_last_admin_token_names_the_way_back(single):
    single.output("token", "create", "second", "admin")
    assert single.run("token", "revoke", "second").stderr == ""
    last = single.run("token", "revoke", "admin")
    assert last.returncode == DONE
    assert "last admin token" in last.stderr and "callsignd token new" in last.stderr


# --- The files of clients ------------------------------------------------------------


def test_the_profile_of_init_follows_rotations_from_elsewhere(single):
    own_ca = shutil.copy(single.ca_file, single.folder / "elsewhere.crt")
    (single.folder / "admin").touch(0o600)
    (single.folder / "admin").write_text(single.access.token)

    def elsewhere(*words):
        return callsign(*words, "--ca", own_ca, "--token-file", single.folder / "admin",
                        endpoints=single).stdout

    for rotations in (1, 2):
        elsewhere("ca", "rotate", "--grace", "0")
        clusters.eventually("the rotation", lambda n=rotations: single[1].events("ca_rotated") == n)
    single.output("put", "a", "1", "2")
    assert single.ca_file.read_text().count("BEGIN CERTIFICATE") == 1


def test_the_profile_does_not_follow_a_replica_that_was_left_behind(managed):
    remove(managed, managed[1])
    managed.rotate()
    managed.wait_phase("steady")
    managed.output("ca", "update")
    managed.output("put", "a", "1", "2")
    assert (managed[1].data_dir / "ca.crt").read_text() not in managed.ca_file.read_text()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_an_update_keeps_the_owner_of_the_file(single):
    file = shutil.copy(single.ca_file, single.folder / "application.crt")
    os.chown(file, 65534, 65533)
    os.chmod(file, 0o600)
    single.output("ca", "rotate")
    single.output("ca", "update", "--ca", file)
    kept = os.stat(file)
    assert (kept.st_uid, kept.st_gid, kept.st_mode & 0o777) == (65534, 65533, 0o600)
    assert file.read_text().count("BEGIN CERTIFICATE") == 2
