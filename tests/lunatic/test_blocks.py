"""The host functions that only lunatic with callsign's crate has, called by real guests."""

import subprocess

from applications import FIXED

import api
import cluster as clusters
import lunatic_node

ASKED = r"((?:wait|locate|members) \d+)"  # lines of the guest with the role probe


def leads(node, count=1):
    """The token of the leader on this node, the last of `count`, and since when it leads."""
    return [int(number) for number in node.wait_for(r"leads (\d+/\d+)", count, 60).split("/")]


def test_a_leader_that_is_cut_off_ends_before_the_next_one(cluster, proxy, new_node):
    cut_off = new_node("lead", f"http://{api.HOST}:{cluster[1].http_port}/", FIXED)
    first_token, _ = leads(cut_off)
    other = new_node("lead", proxy)
    assert other.id
    cluster[1].pause()
    second_token, since = leads(other)
    assert second_token > first_token
    assert int(cut_off.printed(r"rules until (\d+)")[-1]) < since
    cluster[1].resume()
    # The other process of the first node has waited, and leads when the second node is killed.
    other.kill()
    third_token, since = leads(cut_off, 2)
    assert third_token > second_token
    assert int(other.printed(r"rules until (\d+)")[-1]) < since


def test_names_return_when_a_node_was_cut_off(cluster, proxy, new_node):
    holder = new_node("hold", f"http://{api.HOST}:{cluster[1].http_port}/", FIXED)
    place = holder.wait_for(r"holds (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    seeker = new_node("seek", proxy)
    seeker.wait_for(f"found {place}", timeout=clusters.LONG_WAIT_S)
    cluster[1].pause()
    seeker.wait_for_state("absent 0/0", 60)
    cluster[1].resume()
    seeker.wait_for_state(f"found {place}")


def test_one_of_two_spawned_processes_is_killed(cluster, proxy, new_node):
    """A node that is cut off has one, and another node spawns the second one."""
    url = f"http://{api.HOST}:{cluster[1].http_port}/"
    cut_off = new_node("single", url, {"RUST_LOG": "warn", **FIXED})
    first = cut_off.wait_for(r"single (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    other = new_node("single", proxy)
    other.wait_for(f"got {first}", timeout=clusters.LONG_WAIT_S)
    cluster[1].pause()
    second = other.wait_for(r"single (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    cluster[1].resume()
    cut_off.wait_for(f".*Process {first.partition('/')[2]} was killed.*")
    cut_off.wait_for(f"got {second}")


def test_a_leader_in_a_cluster_with_tokens(secure_cluster, new_node):
    url = f"https://join:{secure_cluster.join_token}@{api.HOST}:{secure_cluster[1].http_port}/"
    trust = {"SSL_CERT_FILE": str(secure_cluster.certs / "ca.crt")}
    assert leads(new_node("lead", url, trust))


def test_an_outage_is_no_answer(cluster, proxy, new_node):
    node = new_node("probe", proxy)
    expected = {"wait 0", "locate 0", "members 1"}
    for line in expected:
        node.wait_for(line, timeout=clusters.LONG_WAIT_S)
    for replica in cluster:
        replica.pause()
    node.wait_for(".*callsign does not answer, and processes wait for it.*",
                  timeout=clusters.LONG_WAIT_S)
    for replica in cluster:
        replica.resume()
    for line in expected:
        node.wait_for_next(line)
    assert set(node.printed(ASKED)) == expected
    assert "failed" not in node.log


def test_a_process_waits_for_another_and_gets_its_address(cluster, proxy, new_node):
    waiting = new_node("meet", proxy)
    assert waiting.id
    holder = new_node("hold", proxy)
    place = holder.wait_for(r"holds (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    assert waiting.wait_for(r"met (\d+/\d+)") == place
    assert waiting.wait_for(r"at (.+)") == f"{api.HOST}:{holder.port}"


def test_a_group_has_the_processes_that_joined(cluster, proxy, new_node):
    nodes = [new_node("crew", proxy), new_node("crew", proxy)]
    for node in nodes:
        node.wait_for_state("crew 2", 60)
    assert nodes[0].interrupt() == 0
    nodes[1].wait_for_state("crew 1")


def test_all_names_of_a_process_are_removed(cluster, proxy, new_node):
    assert new_node("retire", proxy).wait_for(r"kept (\d)", timeout=clusters.LONG_WAIT_S) == "0"


def test_one_node_without_callsign(runtime, folder):
    """Developers run their guests like this."""
    lunatic_node.build_guest(folder)
    for role, expected in (("retire", "kept 0"), ("crew", "crew 1"), ("lead", "leads "),
                           ("probe", "wait 0"), ("probe", "locate 0"), ("probe", "members 1")):
        with subprocess.Popen([runtime, "run", folder / f"{role}.wasm"], text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as guest:
            assert any(line.startswith(expected) for line in guest.stdout), expected
            guest.kill()
