"""A member advertises a plain address outside loopback: member_outside.py DIRECTORY CLIENT

Fails if a client with a token connects to it. test_member_rules.py runs this in a network namespace
that has only the addresses which this program gives it.
"""

import contextlib
import os
import pathlib
import sys

import layout_network as networks
from member_scene import MemberScene, was_called

import certs
import cluster as clusters

OUTSIDE = "10.77.0.2"


def check_client(scene: MemberScene, client: str) -> None:
    outside = scene.advertise_hole(2, OUTSIDE)
    inside = scene.advertise_hole(3)
    scene.start()
    token_file = scene.folder / "token"
    token_file.touch(mode=0o600)
    token_file.write_text(certs.new_token(clusters.DAEMON, scene.folder / "tokens", "a", "admin"))
    with_token = scene.start_lookups(client, CALLSIGN_TOKEN_FILE=str(token_file))
    scene.cluster[1].kill()
    for _ in range(2):
        assert with_token.look_up("absent") == "failed"
    assert was_called(inside)
    assert not was_called(outside)
    if client == "rust":
        return  # a lunatic node always has a token

    scene.cluster[1].start()
    scene.cluster.wait_ready()
    scene.wait_listed()
    without_token = scene.start_lookups(client)
    scene.cluster[1].kill()
    clusters.eventually("a client without a token uses the address",
                        lambda: without_token.look_up("absent") == "failed" and was_called(outside))


def main(folder: str, client: str) -> None:
    assert os.getpid() == 1, "this process must be started with UNSHARE"
    networks.run_ip([], "link set lo up", f"address add {OUTSIDE}/32 dev lo")
    with contextlib.ExitStack() as stack:
        check_client(MemberScene(stack, pathlib.Path(folder)), client)


if __name__ == "__main__":
    main(*sys.argv[1:])
