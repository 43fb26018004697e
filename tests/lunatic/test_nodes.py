"""Real lunatic nodes join through any replica, and survive the loss of each."""

import time

from visits import GONE_S, record, revisions, visit_each_other, wait_for_poll

import api
import cluster as clusters
import lunatic_node
import managed

HANG_S = 30
MIB = 1 << 20


def test_nodes_outlive_every_replica(cluster, proxy, new_node):
    nodes = [new_node("visit", proxy), new_node("visit", proxy)]
    visit_each_other(nodes)
    before = revisions(cluster[1], nodes)
    for replica in (cluster.leader(), *cluster):
        replica.kill()
        wait_for_poll(cluster.leader(), nodes, time.monotonic())
        visit_each_other(nodes)
        replica.start()
        cluster.wait_ready()
    assert revisions(cluster[1], nodes) == before

    cluster.stop()
    cluster.start().wait_ready()
    wait_for_poll(cluster[1], nodes, time.monotonic())
    assert revisions(cluster[1], nodes) == before
    # The next one gets another id, and loads the module of the others.
    nodes.append(new_node("visit", proxy))
    visit_each_other(nodes)
    assert nodes[2].id > max(nodes[0].id, nodes[1].id)


def test_a_killed_node_and_its_names_are_gone(cluster, proxy, new_node):
    holder, seeker = new_node("hold", proxy), new_node("seek", proxy)
    place = holder.wait_for(r"holds (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    seeker.wait_for(f"found {place}", timeout=clusters.LONG_WAIT_S)
    killed = time.monotonic()
    holder.kill()
    seeker.wait_for_state("absent 0/0", GONE_S)
    assert record(cluster[1], holder).get("state") != "up"
    assert time.monotonic() - killed < GONE_S


def test_ctrl_c_ends_a_node_immediately(cluster, proxy, new_node):
    holder, seeker = new_node("hold", proxy), new_node("seek", proxy)
    place = holder.wait_for(r"holds (.*)", timeout=clusters.LONG_WAIT_S)
    seeker.wait_for(f"found {place}", timeout=clusters.LONG_WAIT_S)
    assert holder.interrupt() == 0
    assert record(cluster[1], holder).get("state") != "up"
    seeker.wait_for_state("absent 0/0")


def test_names_are_looked_up_in_memory(cluster, proxy, new_node):
    def requests():
        """GET requests for names that the replicas have answered."""
        pages = (replica.ask("GET", "/metrics").body.decode() for replica in cluster)
        lines = "".join(pages).splitlines()
        return sum(int(line.split()[-1]) for line in lines if line.startswith(
            'callsign_http_requests_total{route="/api/registry",method="GET"'))
    before = requests()
    look_ups = int(new_node("measure", proxy).wait_for(r"measured (\d+)",
                                                       timeout=clusters.LONG_WAIT_S))
    assert requests() - before < look_ups / 2
    # A look-up never returns what the node has replaced before.
    node = new_node("renew", proxy)
    node.wait_for(r"renewed \d+", timeout=clusters.LONG_WAIT_S)
    assert not node.printed(r"stale (\d+)")


def test_a_replica_that_hangs_costs_no_lease(cluster, proxy, new_node):
    nodes = [new_node("visit", proxy), new_node("visit", proxy)]
    visit_each_other(nodes)
    before = revisions(cluster[1], nodes)
    hung = cluster.leader()
    hung.pause()
    paused = time.monotonic()
    others = [replica for replica in cluster if replica is not hung]
    wait_for_poll(cluster.leader(among=others), nodes, paused + HANG_S)
    assert revisions(others[0], nodes) == before
    hung.resume()
    visit_each_other(nodes)


def test_a_module_of_45_mb(cluster, proxy, new_node, folder):
    lunatic_node.pad(folder / "visit.wasm", 45 * MIB)
    nodes = [new_node("visit", proxy), new_node("visit", proxy)]
    visit_each_other(nodes, clusters.LONG_WAIT_S)  # each node parses 168 MB of JSON


def test_a_cluster_with_tls_and_tokens(secure_cluster, new_proxy, new_node):
    """One node joins a replica directly, the other one through its proxy."""
    direct = f"https://join:{secure_cluster.join_token}@127.0.0.1:{secure_cluster[1].http_port}/"
    authority = str(secure_cluster.certs / "ca.crt")
    proxy = new_proxy(secure_cluster, CALLSIGN_CA=authority,
                      CALLSIGN_JOIN_TOKEN=secure_cluster.join_token)
    trust = {"SSL_CERT_FILE": authority}
    visit_each_other([new_node("visit", direct, trust), new_node("visit", proxy)])
    # Their own tokens are valid for the registry.
    place = new_node("hold", direct, trust).wait_for(r"holds (\d+/\d+)",
                                                     timeout=clusters.LONG_WAIT_S)
    new_node("seek", proxy).wait_for(f"found {place}", timeout=clusters.LONG_WAIT_S)


def test_no_node_joins_without_a_token(secure_cluster, new_proxy, new_node):
    node = new_node("visit", new_proxy(secure_cluster,
                                       CALLSIGN_CA=str(secure_cluster.certs / "ca.crt")))
    assert node.process.wait(clusters.WAIT_S) != 0
    assert "401" in node.log


def singletons(nodes):
    """Waits for one. It may print its line after other nodes were told its place."""
    return clusters.eventually("a singleton runs", lambda: [
        place for node in nodes for place in node.printed(r"single (\d+/\d+)")])


def test_one_singleton_in_the_cluster(cluster, proxy, new_node):
    """Three nodes ask for it at the same time. When its node is killed, another one has it."""
    nodes = [new_node("single", proxy) for _ in range(3)]
    first = {node.wait_for(r"got (\d+/\d+)", timeout=clusters.LONG_WAIT_S) for node in nodes}
    assert len(first) == 1
    assert singletons(nodes) == list(first)
    owner = next(node for node in nodes if node.printed(r"single (\d+/\d+)"))
    others = [node for node in nodes if node is not owner]
    owner.kill()
    second = {node.wait_for(r"got (\d+/\d+)", 2, GONE_S) for node in others}
    assert len(second) == 1 and second != first
    assert singletons(others) == list(second)


def test_a_node_follows_its_ca_file(folder, new_node):
    """It uses a replica directly, and continues when the CA and the join token are replaced."""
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
