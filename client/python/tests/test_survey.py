"""What a client concludes from a survey. No test here sends a request."""

import pytest

from callsign._members import Address, Endpoint, MemberList, Roster
from callsign._survey import Finding, Kind, Move, Survey, classify

NAME, NUMBER = "http://registry.invalid:1", "http://127.0.0.1:1"
LISTED, ALSO_LISTED, FAMILIAR, NEW = (Address(f"127.0.0.{last}", 1) for last in range(1, 5))


def list_of(cluster: str, *addresses: Address) -> MemberList:
    return MemberList("1" * 16, cluster, addresses, None, None)


# The headers Callsign-Cluster and Callsign-Members.
RESPONSES = {
    "own": ("a", list_of("a", LISTED)),
    "older-own": (None, list_of("a", LISTED)),
    "cut-off-own": ("a", None),
    "other": ("b", list_of("b", LISTED)),
    "older-other": (None, list_of("b", LISTED)),
    "rebuilt": ("b", list_of("b", LISTED, ALSO_LISTED, NEW)),
    "third": ("c", list_of("c", NEW)),
    "unusable": ("b", None),
    "silent": (None, None),
}


def find(endpoint: Endpoint, first: Address, responses: str) -> list[Finding]:
    findings = []
    for place, response in enumerate(responses.split()):
        named, members = RESPONSES[response]
        address = Address(first.host, first.port + place)
        findings.append(Finding(endpoint, address, classify("a", named, members), members))
    return findings


@pytest.mark.parametrize(("urls", "first", "given", "learned", "agreed_for", "move"), [
    ([NAME], NEW, "other", "own", 0, Move.NAMES),
    ([NAME], NEW, "older-other silent", "own", 0, Move.NAMES),
    ([NAME], NEW, "other other unusable", "own", 0, Move.NAMES),
    ([NAME], NEW, "other silent silent", "", 99, None),
    ([NAME], NEW, "other other third", "", 99, None),
    ([NAME], NEW, "other other own", "", 99, None),
    ([NAME], NEW, "other older-own", "", 99, None),
    ([NAME], NEW, "other cut-off-own", "", 99, None),
    ([NAME], NEW, "unusable", "", 99, None),
    ([NAME], NEW, "silent", "", 99, None),
    ([NAME], LISTED, "other", "own", 99, None),
    ([NAME], FAMILIAR, "silent other", "own", 99, None),
    ([NAME], FAMILIAR, "other", "", 20, Move.GONE),
    ([NAME, NUMBER], NEW, "other other", "own", 99, None),
    ([NUMBER], LISTED, "rebuilt", "rebuilt", 0, Move.REPLACED),
    ([NUMBER], LISTED, "rebuilt", "silent cut-off-own", 99, None),
    ([NUMBER], LISTED, "other", "silent", 19, None),
    ([NUMBER], LISTED, "other", "silent", 20, Move.GONE),
])
def test_decision(monkeypatch, urls, first, given, learned, agreed_for, move):
    monkeypatch.setattr(Endpoint, "resolved", lambda _: {first})
    endpoints = tuple(Endpoint(number, url) for number, url in enumerate(urls))
    roster = Roster(endpoints, cluster="a", listed=(LISTED, ALSO_LISTED),
                    familiar={endpoints[0]: {FAMILIAR}})
    member = Endpoint(9, f"http://{ALSO_LISTED}", "a")
    survey = Survey(roster, find(endpoints[0], first, given), find(member, ALSO_LISTED, learned))
    assert survey.decide(agreed_for) is move


def test_only_other_and_unusable_addresses_are_foreign():
    endpoint = Endpoint(0, NAME)
    survey = Survey(Roster((endpoint,)), find(endpoint, NEW, "own other silent unusable"))
    assert [one.kind for one in survey.foreign] == [Kind.OTHER, Kind.UNUSABLE]
