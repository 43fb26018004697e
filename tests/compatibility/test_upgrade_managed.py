"""A cluster that `init` and `join` of a release have set up is upgraded to this version."""

import ssl

import pytest

import api
import cluster as clusters
import release
from command import DONE, callsign
from contents import Contents
from helpers.upgrades import WITHOUT_SNAPSHOTS, Load, check_not_switched, upgrade, wait_switched
from managed import Managed


class Released(Managed):
    """Uses the programs of the release, until `daemon` and `program` are changed."""

    daemon, program = release.DAEMON, release.COMMAND

    def new_host(self):
        host = super().new_host()
        host.daemon = self.daemon
        return host

    def run(self, *words):
        return callsign(*words, "--profile", "default", endpoints=self.running(),
                        env={"HOME": str(self.folder), "XDG_CONFIG_HOME": ""}, program=self.program)

    def begin_rotation(self):
        self.output("ca", "rotate")
        self.output("ca", "update")
        self.load_ca()

    def end_rotation(self):
        self.output("ca", "rotate", "--grace", "0")
        self.wait_phase("steady")


@pytest.fixture
def old(released, folder):
    with Released(folder, WITHOUT_SNAPSHOTS) as cluster:
        cluster.init()
        cluster.join()
        cluster.join()
        yield cluster


class Tokens:
    """Tokens of each kind, which must keep their limits."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.bound = cluster.output("token", "create", "bound", "write", "env=17",
                                    "--expires", "1d")
        self.reader = cluster.output("token", "create", "reader", "read")
        self.revoked = cluster.output("token", "create", "revoked", "admin")
        cluster.output("token", "revoke", "revoked")

    def wait_status(self, token, env_id, status):
        """A replica learns of a change of the tokens a moment after the leader."""
        target = f"/api/registry/absent?env_id={env_id}"
        clusters.eventually(f"status {status} from all replicas", lambda: all(
            self.cluster.status_with(token, host, target) == status for host in self.cluster))

    def check(self):
        self.wait_status(self.bound, 17, 404)
        self.wait_status(self.bound, 18, 403)
        self.wait_status(self.reader, 18, 404)
        self.wait_status(self.revoked, 18, 401)


def check_ca_is_replaced(cluster, first_context):
    def is_refused(host):
        try:
            api.Access(first_context).socket(host.http_port, clusters.WAIT_S).close()
        except ssl.SSLCertVerificationError:
            return True
        return False

    clusters.eventually("no replica uses the first CA", lambda: all(map(is_refused, cluster)))
    cluster.output("ca", "update")
    assert cluster.ca_file.read_text().count("BEGIN CERTIFICATE") == 1
    cluster.load_ca()


@pytest.mark.parametrize("rotation", ["after", "during"])
def test_under_load(old, rng, rotation):
    """Tokens and an open invitation of the release stay valid. The CA is rotated after the upgrade,
    or the release begins the rotation and this version ends it."""
    first_context = old.access.context
    contents, tokens = Contents(old), Tokens(old)
    if rotation == "during":
        old.begin_rotation()
    before = old.json("ca", "status")
    invitation = old.invite()
    with Load(old, rng) as load:
        for host in [old.leader(), *old.followers()]:
            load.wait_progress(keyed=0)
            check_not_switched(old)
            upgrade(host)
            tokens.check()
        wait_switched(old)
        load.wait_progress(keyed=0)
        load.check()

    old.daemon, old.program = clusters.DAEMON, clusters.COMMAND
    after = old.json("ca", "status")
    for member in "phase", "certificates", "switch_time":
        assert after.get(member) == before.get(member)
    invited = old.new_host()
    joined = invited.prepare("join", invitation)
    assert joined.returncode == DONE, joined.stderr
    old.start_joined(invited)

    if rotation == "after":
        old.begin_rotation()
    old.end_rotation()
    check_ca_is_replaced(old, first_context)
    for host in old:
        host.restart()
        host.wait_ready()
        contents.check(host)
    tokens.check()
    old.output("token", "revoke", "reader")
    tokens.wait_status(tokens.reader, 18, 401)
    old.wait_same()


@pytest.mark.parametrize("leader", ["released", "new"])
def test_both_versions_rotate_the_ca_and_admit_hosts(old, leader):
    """The followers run the other version than the leader. So do the command, and a host that
    joins."""
    first_context, first_leader = old.access.context, old.leader()
    for host in [first_leader] if leader == "new" else old.followers():
        upgrade(host)
    old.lead(first_leader)
    if leader == "released":
        old.daemon, old.program = clusters.DAEMON, clusters.COMMAND
    tokens = Tokens(old)
    for host in old:  # each version accepts the tokens that the other one stores
        made = host.ask("POST", "/api/tokens", {"name": "mixed", "role": "read"})
        tokens.wait_status(made.json()["token"], 18, 404)
    old.begin_rotation()
    old.end_rotation()
    check_ca_is_replaced(old, first_context)
    old.join()
    check_not_switched(old)
    for host in old:
        if host.daemon != clusters.DAEMON:
            upgrade(host)
    wait_switched(old)
    tokens.check()


def test_the_command_of_the_release_manages_an_upgraded_cluster(old):
    first_context = old.access.context
    for host in old:
        upgrade(host)
    wait_switched(old)
    old.daemon = clusters.DAEMON
    Tokens(old).check()
    assert "reader" in old.output("token", "list")
    old.join()
    old.begin_rotation()
    old.end_rotation()
    check_ca_is_replaced(old, first_context)
