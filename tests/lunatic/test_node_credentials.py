"""A node that uses a replica directly continues when the CA and the join token are replaced."""

import api
import cluster as clusters
import managed
from test_nodes import record, visit_each_other


def test_a_node_follows_its_ca_file(folder, new_node):
    with managed.Managed(folder) as cluster:
        replica = cluster.init()[1]

        def start(role, token):
            url = f"https://join:{token}@{api.HOST}:{replica.http_port}/"
            return new_node(role, url, {"SSL_CERT_FILE": str(cluster.ca_file)})

        old = cluster.output("token", "create", "old", "join")
        holder, visitor = start("hold", old), start("visit", old)
        place = holder.wait_for(r"holds (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
        assert visitor.id
        cluster.output("token", "revoke", "old")
        cluster.rotate()
        cluster.wait_phase("steady")
        cluster.output("ca", "update")
        replica.kill()  # ends all connections
        holder.wait_for(".*the lease .* cannot be renewed.*", timeout=clusters.LONG_WAIT_S)
        replica.start()
        holder.wait_for(".*the lease of this node is renewed again", timeout=clusters.LONG_WAIT_S)
        assert holder.log.count("cannot be renewed") == 1
        assert record(replica, holder)["state"] == "up"

        new = cluster.output("token", "create", "new", "join")
        start("seek", new).wait_for(f"found {place}", timeout=clusters.LONG_WAIT_S)
        # This needs the list of nodes and a module, which lunatic itself requests.
        visit_each_other([visitor, start("visit", new)])
