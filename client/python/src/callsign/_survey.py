"""What a survey has found, and whether the client moves. This module only computes.

docs/internals/clients.md defines the words, in "The cluster of a client".
"""

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ._members import Address, Endpoint, MemberList, Roster

GONE_AFTER = 20.0  # without a response of the own cluster, while the given addresses agree


class Kind(enum.Enum):
    OWN = enum.auto()
    OTHER = enum.auto()
    UNUSABLE = enum.auto()
    SILENT = enum.auto()


class Move(enum.StrEnum):
    """The reason of a move."""

    NAMES = "its host names lead there now"
    REPLACED = "that has all addresses of its former cluster"
    GONE = "that has its endpoints, and its former cluster is gone"


class Finding(NamedTuple):
    endpoint: Endpoint
    address: Address
    kind: Kind
    members: MemberList | None = None


def classify(own: str | None, named: str | None, members: MemberList | None) -> Kind:
    """Judges a response by its headers Callsign-Cluster and Callsign-Members."""
    if named == own or (members and members.cluster == own):
        return Kind.OWN
    if members:
        return Kind.OTHER
    return Kind.UNUSABLE if named else Kind.SILENT


def has_own(findings: Sequence[Finding]) -> bool:
    return any(one.kind is Kind.OWN for one in findings)


@dataclass
class Survey:
    roster: Roster
    given: Sequence[Finding]
    learned: Sequence[Finding] = ()

    @property
    def foreign(self) -> list[Finding]:
        """The given addresses that are other or unusable."""
        return [one for one in self.given if one.kind in (Kind.OTHER, Kind.UNUSABLE)]

    @property
    def agreed(self) -> MemberList | None:
        """The list of the other cluster, if the given addresses agree."""
        if has_own(self.given):
            return None
        lists = [one.members for one in self.given if one.members]
        if len({members.cluster for members in lists}) != 1:
            return None
        asked = {one.address for one in self.given}
        others = {one.address for one in self.given if one.kind is Kind.OTHER}
        return lists[0] if 2 * len(others) >= len(asked) else None

    @property
    def names_have_moved(self) -> bool:
        only_names = all(endpoint.host for endpoint in self.roster.given)
        has_familiar = any(self.roster.is_familiar(one.address) for one in self.given)
        return self.agreed is not None and only_names and not has_familiar

    def decide(self, agreed_for: float) -> Move | None:
        """`agreed_for` is how long surveys have agreed without a response of the own cluster."""
        if self.names_have_moved:
            return Move.NAMES
        agreed = self.agreed
        if agreed is None or has_own(self.learned):
            return None
        if set(agreed.addresses).issuperset(self.roster.listed):
            return Move.REPLACED
        return Move.GONE if agreed_for >= GONE_AFTER else None
