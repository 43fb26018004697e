"""Records clusters that `callsignd init` and `callsignd join` of a release have set up."""

import cluster as clusters
import stored
import story
from recorder import Recorder
from scenes import BEGINNING, ROOT, Programs, give_reserved_ports, save_record, wait_settled


class Released(stored.Dated):
    """Two hosts with the programs of the release."""

    def __init__(self, programs: Programs, name: str) -> None:
        super().__init__(ROOT / name, stored.clock_at(BEGINNING))
        self.daemon, self.program = programs.daemon, programs.command
        self[1].daemon = self.daemon

    def new_host(self):
        host = super().new_host()
        give_reserved_ports(host)
        return host

    def set_up(self) -> Recorder:
        self.init(wrapper=self.clock)
        self.join()
        wait_settled(self)
        r = Recorder(self.leader())
        r.tokens["admin"] = self.access.token
        story.store_names(r)
        r.read_later("/api/tokens")
        return r

    def save(self, record: dict, **more) -> None:
        ca_file = str(self.ca_file.relative_to(self.folder))
        save_record(self.folder.name, {**record, "ca_file": ca_file, **more})


def record_managed(programs: Programs) -> None:
    """With tokens of each kind, an open invitation, and a rotation of the CA that has begun."""
    with Released(programs, "managed") as cluster:
        r = cluster.set_up()
        for name, *rights in (("bound", "write", "env=17", "--expires", "1d"), ("reader", "read"),
                              ("revoked", "admin")):
            r.tokens[name] = cluster.output("token", "create", name, *rights)
        cluster.output("token", "revoke", "revoked")
        if programs.is_at_least("0.4.0"):
            cluster.output("snapshot", "save", cluster.folder / "backup", "--with-credentials")
        (cluster.folder / "first-ca.crt").write_text(cluster.ca_file.read_text())
        cluster.output("ca", "rotate")
        cluster.output("ca", "update")
        cluster.load_ca()
        invitation = cluster.invite()
        if programs.is_at_least("0.4.0"):
            r.read_later("/api/cluster/invitations")
        ca = cluster.json("ca", "status")
        record = r.finish()
        cluster.wait_same()
        cluster.save(record, invitation=invitation, ca=ca)


def record_survivor(programs: Programs) -> None:
    """Host 1 is lost, and the release has recovered host 2."""
    with Released(programs, "survivor") as cluster:
        r = cluster.set_up()
        cluster.wait_same()
        cluster.stop()
        survivor = r.replica = cluster[2]
        done = clusters.run(*cluster.clock, programs.daemon, "recover", "--config",
                            survivor.dir / "callsignd.conf")
        assert done.returncode == 0, done.stderr
        survivor.start()
        survivor.wait_ready()
        cluster.save(r.finish())
