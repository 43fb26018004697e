"""The host functions that only lunatic with callsign's crate has, called by real guests."""

import pathlib
import shutil
import subprocess

import api
import cluster as clusters
import lunatic_node
import pytest

ASKED = r"((?:wait|locate|members) \d+)"  # lines of the guest with the role probe


def leads(node, count=1):
    """The token of the leader on this node, the last of `count`, and since when it leads."""
    return [int(number) for number in node.wait_for(r"leads (\d+/\d+)", count, 60).split("/")]


def test_a_leader_that_is_cut_off_ends_before_the_next_one(cluster, proxy, new_node):
    cut_off = new_node("lead", f"http://{api.HOST}:{cluster[1].http_port}/")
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
    holder = new_node("hold", f"http://{api.HOST}:{cluster[1].http_port}/")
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
    cut_off = new_node("single", url, {"RUST_LOG": "warn"})
    first = cut_off.wait_for(r"single (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    other = new_node("single", proxy)
    other.wait_for(f"got {first}", timeout=clusters.LONG_WAIT_S)
    cluster[1].pause()
    second = other.wait_for(r"single (\d+/\d+)", timeout=clusters.LONG_WAIT_S)
    cluster[1].resume()
    cut_off.wait_for(f".*Process {first.partition('/')[2]} was killed.*")
    # The guest of the first node may have ended: its request had no answer for 20 s.
    assert new_node("single", url).wait_for(r"got (\d+/\d+)",
                                            timeout=clusters.LONG_WAIT_S) == second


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
    for function in ("wait", "locate", "members"):
        node.wait_for(f".*lunatic::registry::{function}: callsign does not answer.*",
                      timeout=clusters.LONG_WAIT_S)
    for replica in cluster:
        replica.resume()
    for line in expected:
        node.wait_for_next(line)
    assert set(node.printed(ASKED)) == expected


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


def test_the_names_of_an_ended_process_are_removed(cluster, proxy, new_node):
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


def rustc():
    """A compiler for guests, with the options for their target."""
    unpacked = [clusters.TOP / "build/tools/rustc", "--sysroot=/usr"]
    for command in ["rustc"], ["/usr/bin/rustc"], unpacked:
        for target in ("wasm32-wasip1", "wasm32-wasi") if shutil.which(command[0]) else ():
            done = clusters.run(*command, "--print", "target-libdir", "--target", target)
            if done.returncode == 0 and pathlib.Path(done.stdout.strip()).exists():
                return [*command, "--target", target, "-Clinker=wasm-ld"]
    pytest.skip("no rustc for guests: apt install rustc libstd-rust-dev-wasm32")


def test_the_example(cluster, proxy, new_node, folder):
    page = (clusters.TOP / "docs" / "lunatic.md").read_text()
    source = folder / "scheduler.rs"
    source.write_text(page.partition("```rust\n")[2].partition("```")[0])
    done = clusters.run(*rustc(), "-O", source, "-o", folder / "scheduler.wasm")
    assert done.returncode == 0, done.stderr
    nodes = [new_node("scheduler", proxy), new_node("scheduler", proxy)]
    runs = r"job 1 with token (\d+)"
    clusters.eventually("one runs", lambda: any(node.printed(runs) for node in nodes),
                        clusters.LONG_WAIT_S)
    first, second = sorted(nodes, key=lambda node: not node.printed(runs))
    first.interrupt()
    assert int(second.wait_for(runs, timeout=clusters.LONG_WAIT_S)) > int(first.printed(runs)[0])
