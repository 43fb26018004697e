"""Random sequences of what operators and accidents do to a managed cluster.

After each step: a current client works, no revoked credential does, the fencing token of a name has
risen, and all replicas can be restarted. CALLSIGN_SEED selects the sequences, and
CALLSIGN_SEQUENCES how many there are.
"""

import os
import ssl

import pytest

import api
import cluster as clusters
from command import DONE

SEQUENCES = int(os.environ.get("CALLSIGN_SEQUENCES", "2"))
MEMBERS_MAX = 4


class Story:
    """The cluster, and what must be true of it."""

    def __init__(self, cluster, rng):
        self.cluster, self.rng = cluster, rng
        self.members = list(cluster)
        self.former = []  # hosts that have left
        self.wrong = None  # the member with a wrong clock
        self.rotates = False  # a rotation is in its grace period
        self.tokens = {}  # valid ones, by name
        self.invitations = []  # valid ones: (id, text, name of the token)
        self.dead_tokens, self.dead_invitations, self.dead_contexts = [], [], []
        self.fencing_token = 0

    # --- Helpers ---

    def next_name(self):
        return f"admin-{len(self.tokens) + len(self.dead_tokens)}"

    def end_invitations(self, is_ended):
        self.dead_invitations += [i[1] for i in self.invitations if is_ended(i)]
        self.invitations = [i for i in self.invitations if not is_ended(i)]

    def wait_clocks(self):
        """Until each member knows the present clocks of all others."""
        days = {host.id: host.days_ahead() for host in self.members}
        for host in self.members:
            expected = {n: ahead - days[host.id] for n, ahead in days.items() if n != host.id}
            clusters.eventually(f"replica {host.id} knows the clocks",
                                lambda h=host, e=expected: h.clock_offsets() == e)

    def set_clocks_right(self):
        if self.wrong is not None:
            self.wrong.set_clock(0)
            self.wrong = None
            self.wait_clocks()

    def lose(self, host):
        """A wrong clock stays only while it is a minority."""
        if host is not self.wrong and len(self.members) <= 3:
            self.set_clocks_right()
        if host is self.wrong:
            self.wrong = None
        self.members.remove(host)
        self.former.append(host)

    def admit(self, replica_id, invitation):
        host = self.cluster.new_host()
        host.id = replica_id

        def joins():
            done = host.prepare("join", invitation)
            assert done.returncode == DONE or "still responds" in done.stderr, done.stderr
            return done.returncode == DONE

        clusters.eventually("the join", joins)
        self.members.append(self.cluster.start_joined(host))

    def load_ca(self):
        self.cluster.output("ca", "update")
        self.cluster.load_ca()

    # --- Steps. Each returns False if it is not possible now. ---

    def invite(self):
        """With a token of its own, which expires."""
        name = self.next_name()
        token = self.cluster.output("token", "create", name, "admin", "--expires", "30d")
        self.tokens[name] = token
        made = self.cluster.run("member", "invite", "--expires", "9d", token=token)
        assert made.returncode == DONE, made.stderr
        listed = self.cluster.output("invitation", "list").splitlines()
        self.invitations.append((int(listed[-1].split()[0]), made.stdout.split()[2], name))

    def join(self):
        if len(self.members) == MEMBERS_MAX:
            return False
        made = self.cluster.json("member", "invite")
        self.admit(made["id"], made["invitation"])
        self.dead_invitations.append(made["invitation"])

    def remove(self):
        if len(self.members) < 3:
            return False
        host = self.rng.choice(self.members)
        self.lose(host)
        host.kill()
        self.cluster.wait_ready().output("member", "remove", str(host.id))

    def replace(self):
        if len(self.members) < 3:
            return False
        host = self.rng.choice(self.members)
        self.lose(host)
        host.kill()
        made = self.cluster.wait_ready().json("member", "invite", "--replace", str(host.id))
        self.admit(made["id"], made["invitation"])

    def revoke_token(self):
        if not self.tokens:
            return False
        name = self.rng.choice(sorted(self.tokens))
        self.cluster.output("token", "revoke", name)
        self.dead_tokens.append(self.tokens.pop(name))
        self.end_invitations(lambda invitation: invitation[2] == name)

    def revoke_invitation(self):
        if not self.invitations:
            return False
        chosen = self.rng.choice(self.invitations)
        self.cluster.output("invitation", "revoke", str(chosen[0]))
        self.end_invitations(lambda invitation: invitation is chosen)

    def begin_rotation(self):
        if self.cluster.json("ca", "rotate")["new_key"]:
            self.end_invitations(lambda _: True)
        self.load_ca()
        self.rotates = True

    def rotate(self):
        """The documented steps."""
        old_ca = self.cluster.json("ca", "status")["certificates"].split("-----END")[0]
        self.cluster.rotate()
        self.cluster.wait_phase("steady")
        self.load_ca()
        self.rotates = False
        self.end_invitations(lambda _: True)
        self.dead_contexts.append(
            ssl.create_default_context(cadata=old_ca + "-----END CERTIFICATE-----\n"))
        assert "former_members" not in self.cluster.json("ca", "status")

    def recover(self):
        """The documented steps. The survivor misses the last write."""
        if len(self.members) < 2:
            return False
        self.set_clocks_right()
        survivor = self.rng.choice(self.members)
        self.cluster.wait_same()
        survivor.kill()
        if len(self.members) > 2:
            self.cluster.wait_ready()
            self.check_fencing_token()
        self.cluster.stop()
        self.former += [host for host in self.members if host is not survivor]
        self.members = [survivor]
        done = clusters.run(survivor.daemon, "recover", "--config", survivor.dir / "callsignd.conf")
        assert done.returncode == 0, done.stderr
        survivor.start()
        self.cluster.wait_ready()

    def restart(self):
        self.rng.choice(self.members).restart()

    def one_clock_jumps(self):
        """It stays wrong."""
        if len(self.members) < 3:
            return False
        self.set_clocks_right()
        self.wrong = self.rng.choice(self.members)
        self.wrong.set_clock(self.rng.choice([-4000, -10, 10, 400]))

    def all_clocks_jump(self):
        """And come back."""
        days = self.rng.choice([-400, 10, 400])
        for now in days, 0:
            for host in self.members:
                host.write_clock(now)
            for host in self.members:
                host.set_clock(now)
            self.wait_clocks()
        self.wrong = None

    STEPS = [invite, invite, join, remove, replace, revoke_token, revoke_invitation,
             begin_rotation, rotate, recover, restart, one_clock_jumps, all_clocks_jump]

    # --- Checks ---

    def wait_serving(self):
        """A replica with a wrong clock has a valid certificate once it has heard the others."""
        def serves(host):
            try:
                return host.ask("GET", "/api/registry/absent").status == 404
            except (api.NotSent, api.Lost):
                return False

        for host in self.members:
            clusters.eventually(f"replica {host.id} serves", lambda h=host: serves(h))
        self.cluster.wait_ready()
        self.wait_clocks()

    def check_fencing_token(self):
        token = self.cluster.json("put", "leader", "1", str(self.fencing_token))["revision"]
        assert token > self.fencing_token
        self.fencing_token = token

    def check_host(self, host):
        for tokens, status in (self.tokens.values(), 404), (self.dead_tokens, 401):
            for token in tokens:
                clusters.eventually(
                    f"replica {host.id} responds with {status}",
                    lambda t=token, s=status: self.cluster.status_with(t, host) == s)
        for invitation in self.dead_invitations:
            assert self.cluster.ask_to_join(invitation, host).status == 403
        for context in self.dead_contexts:
            clusters.eventually("the old CA is dropped", lambda c=context: is_refused(c, host))

    def check_ca(self):
        status = self.cluster.json("ca", "status")
        assert status["phase"] == ("trusting" if self.rotates else "steady")
        trusted = status["certificates"].split("-----BEGIN CERTIFICATE-----")[1:]
        holders = {host.id for host in self.former if any(
            ca in (host.data_dir / "vault").read_text(errors="replace") for ca in trusted)}
        assert holders <= {member["id"] for member in status.get("former_members", [])}

    def check(self):
        self.wait_serving()
        self.check_fencing_token()
        for host in self.members:
            self.check_host(host)
        self.check_ca()
        assert self.cluster.roles() == {host.id: "voter" for host in self.members}
        rows = [line.split() for line in self.cluster.output("invitation", "list").splitlines()]
        assert [int(row[0]) for row in rows if row[1] == "open"] == [i[0] for i in self.invitations]

    def restart_all(self):
        self.cluster.stop()
        for host in self.members:
            host.start()
        self.wait_serving()


def is_refused(context, host):
    try:
        api.Access(context).socket(host.http_port, clusters.WAIT_S).close()
    except ssl.SSLCertVerificationError:
        return True
    return False


@pytest.mark.parametrize("sequence", range(SEQUENCES))
def test_a_random_sequence(new_managed, rng, sequence):
    cluster = new_managed().fake_clocks().init()
    cluster.join()
    cluster.join()
    story = Story(cluster, rng)
    waiting = list(Story.STEPS)
    while waiting:
        rng.shuffle(waiting)
        step = next((s for s in waiting if s(story) is not False), None)
        if step is not None:
            waiting.remove(step)
        else:  # the rest needs more members or credentials
            step = Story.join if len(story.members) < 3 else Story.invite
            step(story)
        print(f"sequence {sequence}: {step.__name__}")
        story.check()
        story.restart_all()
    story.check()
