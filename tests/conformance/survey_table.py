"""The situations of "The cluster of a client" in docs/internals/clients.md, for all clients:
survey_table.py DIRECTORY CLIENT SITUATION

A situation has the given endpoints, and then its steps. A dictionary says how each host responds
from then on, and may point NAME to other hosts. A host that it omits is down. A function says what
the program does. test_cluster_rules.py runs this in namespaces with a network of their own.
"""

import contextlib
import os
import pathlib
import sys

import layout_network as networks
from scripted_hosts import OTHER, OWN, STALLS_SURVEYS, THIRD, Replica
from survey_scene import (
    NAME,
    SurveyScene,
    fails,
    is_paused,
    loses_a_response,
    moves,
    moves_after_absence,
    moves_at_once,
    reports_unknown,
    resolves_its_names,
    stays,
    stays_without_descriptors,
    warns,
    works,
)


def cluster(identity: str, *members: int, **options) -> dict:
    return dict.fromkeys(members, Replica(identity, members, **options))


def name(*hosts: int) -> dict:
    return {NAME: hosts}


NUMBERS = range(1, 16)  # of the largest cluster
HEALTHY = cluster(OWN, 1, 2, 3)
WITHOUT_1 = cluster(OWN, 2, 3)
OTHER_ON_1 = cluster(OTHER, 1)
BALANCER = {9: Replica(OWN, (1, 2, 3), proxy_to=2)}
SWITCHED_BALANCER = {9: Replica(OTHER, (4,), proxy_to=4)}
FLOATING = {9: Replica(OWN, (1, 2, 3), alias_of=1)}
SWITCHED_FLOATING = {9: Replica(OTHER, (4,), alias_of=4)}
# A response to a call would show that the own cluster exists, whatever the survey finds.
CUT_OFF_070 = {2: Replica(OWN, (1, 2, 3), is_cut_off=True, ignores_header=True, only_surveys=True)}

SITUATIONS = {
    # The decision.
    "name has moved": (
        [NAME], HEALTHY | name(1, 2, 3), works, HEALTHY | cluster(OTHER, 4) | name(4),
        moves_at_once),
    "cluster was replaced": (
        [1], HEALTHY, works, cluster(OTHER, 1, 2, 3), moves_at_once),
    "half of the addresses are other": (
        [NAME], HEALTHY | name(1, 2), works, OTHER_ON_1, moves_after_absence),
    "fewer than half are other": (
        [NAME], HEALTHY | name(1, 2, 3), works, OTHER_ON_1, stays, HEALTHY, works),
    "two other clusters": (
        [NAME], HEALTHY | name(1, 2), works, OTHER_ON_1 | cluster(THIRD, 2), stays),
    "given address is own": (
        [NAME], HEALTHY | name(1), works, cluster(OWN, 5) | cluster(OTHER, 4) | name(4, 5), warns,
        works),
    "learned endpoint is own": (
        [1], HEALTHY, works, HEALTHY | {1: Replica(OTHER, (1, 2, 3))}, warns, works),
    "token is refused": (
        [1], HEALTHY, works, cluster(OTHER, 1, 2, 3, refuses_token=True), stays),

    # Retired addresses, and others that are in no list either.
    "retired while the program runs": (
        [1], HEALTHY, works, WITHOUT_1, works, OTHER_ON_1, stays, OTHER_ON_1 | WITHOUT_1, works),
    "retired before the program starts": (
        [1, 2], WITHOUT_1, works, OTHER_ON_1, stays, OTHER_ON_1 | WITHOUT_1, works),
    "retired host name": (
        [NAME], HEALTHY | name(1), works, WITHOUT_1, works, OTHER_ON_1, stays,
        OTHER_ON_1 | WITHOUT_1, works),
    "retired record of a name": (
        [NAME], WITHOUT_1 | name(1, 2), works, OTHER_ON_1, stays, OTHER_ON_1 | WITHOUT_1, works),
    "switched balancer": (
        [9], BALANCER, works, SWITCHED_BALANCER, moves_after_absence),
    "switched balancer and a member": (
        [9, 1], HEALTHY, works, BALANCER, works, SWITCHED_BALANCER, moves_after_absence),
    "new address of a name and a member": (
        [NAME, 2], HEALTHY | name(1), works, cluster(OTHER, 4) | name(4), moves_after_absence),
    "new address of a name that was never used": (
        [2, NAME], HEALTHY | name(1), works, resolves_its_names, cluster(OTHER, 4) | name(4),
        moves_after_absence),
    "name keeps one of its addresses": (
        [NAME], HEALTHY | name(1, 2, 3), works, cluster(OTHER, 3, 4, 5) | name(3, 4, 5),
        moves_after_absence),
    "name of a former member has moved": (
        [NAME], HEALTHY | name(1), works, WITHOUT_1, works, cluster(OTHER, 4) | name(4),
        moves_at_once),
    "retired host is recreated": (
        [NAME, 2], HEALTHY | name(1), works, WITHOUT_1, works, cluster(OTHER, 4) | name(4), stays,
        WITHOUT_1, works),
    "floating address of a member": (
        [9], FLOATING, works, SWITCHED_FLOATING, moves_after_absence),
    "floating address of a former member": (
        [9], FLOATING, works, WITHOUT_1, works, SWITCHED_FLOATING, stays),

    # What counts as evidence, and what a client keeps.
    "address is given twice": (
        [NAME, 1, 2, 3], HEALTHY | name(1), works, OTHER_ON_1, stays),
    "replica of 0.7.0 is cut off": (
        [1], HEALTHY, works, OTHER_ON_1 | CUT_OFF_070, stays),
    "process was paused": (
        [1], HEALTHY, works, OTHER_ON_1, warns, is_paused, moves_after_absence),
    "process lacks descriptors": (
        [1], cluster(OWN, *NUMBERS), works, dict.fromkeys(NUMBERS, STALLS_SURVEYS) | OTHER_ON_1,
        stays_without_descriptors, cluster(OTHER, *NUMBERS), moves),
    "direct endpoint becomes a proxy": (
        [1], HEALTHY, works, {1: Replica(OWN, (2, 4), proxy_to=4)}, works,
        {4: Replica(OWN, (2, 4))}, fails, {2: Replica(OWN, (2, 4))}, works),
    "write has lost its response": (
        [1], cluster(OWN, 1), loses_a_response, OTHER_ON_1, reports_unknown),
}


def main(folder: str, client: str, situation: str) -> None:
    assert os.getpid() == 1, "this process must be started with UNSHARE"
    networks.run_ip([], "link set lo up")
    given, *steps = SITUATIONS[situation]
    with contextlib.ExitStack() as stack:
        scene = SurveyScene(stack, pathlib.Path(folder), client, given)
        for number, step in enumerate(steps, 1):
            if callable(step):
                print(f"step {number}: {step.__name__}")  # shown if the test fails
                step(scene)
            else:
                scene.change(step)


if __name__ == "__main__":
    main(*sys.argv[1:])
