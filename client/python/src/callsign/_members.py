"""The endpoints of a client: the given ones, and those that it learns from lists of members.

This module only computes. A `Roster` never changes, so threads and child processes share it without
a lock. If two threads replace it concurrently, one list is lost together with its version, and the
next response has it again.
"""

import enum
import functools
import ipaddress
import itertools
import json
import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Self

from yarl import URL

from ._model import Guard, member
from ._resolver import Host, find_host
from ._settings import is_loopback
from ._system import now

_ADDRESSES_MAX = 15
NO_VERSION = "0"
_VERSION = re.compile(r"[0-9a-fA-F]{16}")
_CLUSTER = re.compile(r"[0-9a-fA-F]{1,64}")
_IPV6 = r"[0-9a-fA-F:.]+(?:%[-\w]{1,15})?"
_NAME = r"[-\w]{1,63}(?:\.[-\w]{1,63})*\.?"
_ADDRESS = re.compile(rf"(?:\[(?P<ipv6>{_IPV6})\]|(?P<name>{_NAME})):(?P<port>\d{{1,5}})", re.ASCII)
_numbers = itertools.count()  # of learned endpoints


class Address(NamedTuple):
    host: str  # in one spelling, so that addresses can be compared
    port: int

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"


def _make_address(host: str, port: int) -> Address:
    try:
        number = ipaddress.ip_address(host)
    except ValueError:
        return Address(host.lower(), port)
    if isinstance(number, ipaddress.IPv6Address):
        number = number.ipv4_mapped or number
    return Address(str(number), port)


def _parse_address(text: object) -> Address:
    """Raises ValueError."""
    parts = _ADDRESS.fullmatch(text) if isinstance(text, str) else None
    if parts is None or not 0 < int(parts["port"]) < 1 << 16:
        raise ValueError("an address must be HOST:PORT")
    if parts["ipv6"]:
        ipaddress.IPv6Address(parts["ipv6"])
    return _make_address(parts["ipv6"] or parts["name"], int(parts["port"]))


class MemberList(NamedTuple):
    """The content of the header Callsign-Members."""

    version: str
    cluster: str
    addresses: tuple[Address, ...]
    sender: Address | None  # the field "self"
    local: Address | None


def _parse_list(text: str) -> MemberList:
    """Raises ValueError or RecursionError."""
    data = json.loads(text)
    version, cluster = member(data, "version", str), member(data, "cluster", str)
    if not _VERSION.fullmatch(version) or not _CLUSTER.fullmatch(cluster):
        raise ValueError("the version and the cluster must be hexadecimal")
    addresses = member(data, "addresses", list)
    if not 0 < len(addresses) <= _ADDRESSES_MAX:
        raise ValueError(f"a list must have 1 to {_ADDRESSES_MAX} addresses")
    sender, local = member(data, "self", str), member(data, "local", str)
    return MemberList(
        version, cluster,
        addresses=tuple(dict.fromkeys(map(_parse_address, addresses))),
        sender=_parse_address(sender) if sender else None,
        local=_parse_address(local) if local else None,
    )


def read_list(text: str) -> MemberList | None:
    """Returns None if the list is malformed."""
    try:
        return _parse_list(text)
    except (ValueError, RecursionError):
        return None


class Endpoint(int):
    """A number that its client never uses again. The given endpoints count from 0.

    It has all that a request needs, so an attempt can outlive its place in the roster.
    """

    url: str
    authority: str
    hostname: str
    is_secure: bool
    address: Address
    host: Host | None  # unless it has an IP address
    cluster: str | None  # to which it must belong; None for a given endpoint

    def __new__(cls, number: int, url: str, cluster: str | None = None) -> Self:
        self = super().__new__(cls, number)
        parsed = URL(url, encoded=True)
        self.url, self.cluster = url, cluster
        self.authority, self.hostname = parsed.raw_authority, parsed.raw_host or ""
        self.is_secure = parsed.scheme == "https"
        self.address = _make_address(self.hostname, parsed.port or 0)
        self.host = find_host(url, keep=cluster is None)
        return self

    def __reduce__(self) -> tuple[type[Self], tuple[int, str, str | None]]:
        """A client that is not yet in use can be pickled, as multiprocessing does."""
        return type(self), (int(self), self.url, self.cluster)

    def resolved(self) -> set[Address]:
        """Returns the addresses that its host name had at the last lookup."""
        hosts = self.host.addresses if self.host else []
        return {_make_address(host, self.address.port) for host in hosts}

    def aliases(self) -> set[Address]:
        return {self.address, *self.resolved()}

    def split(self) -> Mapping[Address, Host | None]:
        """Returns its addresses, each with the host for a connection to only that one."""
        if self.host is None or not self.host.addresses:
            return {self.address: self.host}
        hosts = self.host.split()
        return {_make_address(number, self.address.port): host for number, host in hosts.items()}


class Rank(enum.IntEnum):
    """The order in which endpoints are tried."""

    GIVEN = enum.auto()
    LEARNED = enum.auto()
    FORMER = enum.auto()  # given, but no member any longer


@dataclass(frozen=True)
class Roster:
    """What a client knows of its endpoints at one moment."""

    given: tuple[Endpoint, ...]
    learned: tuple[Endpoint, ...] = ()
    former: frozenset[Endpoint] = frozenset()
    cluster: str | None = None  # the own one
    version: str = NO_VERSION
    # Given endpoints: direct ones with the member that they last led to, others with a version.
    direct: Mapping[Endpoint, Address | None] = field(default_factory=dict)
    indirect: Mapping[Endpoint, str] = field(default_factory=dict)
    adopted: MemberList | None = None  # the source of `learned`
    listed: tuple[Address, ...] = ()  # by the last own list, also from a proxy
    # The addresses of given endpoints, when these were last known to lead to the own cluster.
    familiar: Mapping[Endpoint, Collection[Address]] = field(default_factory=dict)

    @functools.cached_property
    def endpoints(self) -> tuple[Endpoint, ...]:
        return self.given + self.learned

    @functools.cached_property
    def doubtful(self) -> frozenset[Endpoint]:
        """The endpoints that may be out of reach."""
        return self.former.union(self.learned)

    @property
    def homes(self) -> tuple[Endpoint, ...]:
        """The endpoints that may be the home of sessions and watches. There is at least one."""
        return tuple(one for one in self.given if one not in self.former) or self.learned

    def rank(self, endpoint: Endpoint) -> Rank:
        if endpoint.cluster:
            return Rank.LEARNED
        return Rank.FORMER if endpoint in self.former else Rank.GIVEN

    def order_from(self, first: Endpoint) -> list[Endpoint]:
        """Returns all endpoints, beginning with `first` if that is still one of them."""
        endpoints = self.endpoints
        if first not in endpoints:
            return sorted(endpoints, key=self.rank)
        place = endpoints.index(first)
        others = endpoints[place + 1:] + endpoints[:place]
        return [endpoints[place], *sorted(others, key=self.rank)]

    def required_cluster(self, endpoint: Endpoint) -> str | None:
        """Returns the identity that the endpoint must confirm, if any."""
        return self.cluster if endpoint in self.former else endpoint.cluster

    def is_familiar(self, address: Address) -> bool:
        # An address that a name has lost may have been the only one of the own cluster.
        intact = (known for name, known in self.familiar.items() if name.aliases() >= set(known))
        return address in self.listed or any(address in known for known in intact)

    def is_retired(self, endpoint: Endpoint, address: Address, other: MemberList) -> bool:
        """Whether the cluster of the list `other` may only reuse the address of a former member."""
        if self.adopted is None or endpoint in self.indirect or self.has_only_new_addresses():
            return False
        if not {address, endpoint.address, other.sender}.isdisjoint(self.listed):
            return False
        led_to_member = self.direct.get(endpoint) in self.listed
        is_old_record = len(endpoint.resolved()) > 1 and self.is_familiar(address)
        return is_old_record or not led_to_member

    def has_only_new_addresses(self) -> bool:
        """Whether all given endpoints are host names, and none of their addresses is familiar."""
        addresses = (address for one in self.given for address in one.resolved())
        return all(one.host for one in self.given) and not any(map(self.is_familiar, addresses))

    def has_unfamiliar(self) -> bool:
        """Whether a given name may have left the own cluster."""
        addresses = (address for one in self.given for address in one.resolved())
        return self.cluster is not None and not all(map(self.is_familiar, addresses))

    def version_for(self, endpoint: Endpoint) -> str:
        """Returns the value of Callsign-Members for a request."""
        if endpoint.cluster or endpoint in self.direct:
            return self.version
        return self.indirect.get(endpoint, NO_VERSION)


class Members:
    """Keeps the `roster` of a client. If it is `fixed`, it learns nothing."""

    def __init__(self, urls: Sequence[str], *, has_token: bool, fixed: bool) -> None:
        given = tuple(Endpoint(number, url) for number, url in enumerate(urls))
        self.roster = Roster(given)
        self.fixed = fixed
        self.moved = -math.inf  # when the client last moved to another cluster
        self.former_guards: set[Guard] = set()  # of the holders that moves have stopped
        has_tls = any(url.startswith("https:") for url in urls)
        is_local = all(is_loopback(one.address.host) for one in given)
        self._scheme = "https" if has_tls else "http"
        self._only_loopback = has_token and is_local and not has_tls

    def learn(self, source: Endpoint, text: str, peer: str | None = None) -> bool:
        """Takes a list that `source` has sent from the IP address `peer`, unless it is malformed.

        Returns False if it is the list of another cluster.
        """
        roster, members = self.roster, read_list(text)
        if self.fixed or members is None:
            return True
        if roster.cluster is None:
            roster = replace(roster, familiar=_first_familiar(roster, source, peer))
        elif roster.cluster != members.cluster:
            return False
        if source in roster.given:
            self.roster = self._learn_from_given(roster, source, members)
        elif source in roster.learned:
            self.roster = self._adopt(replace(roster, listed=members.addresses), members)
        return True

    def follow_names(self) -> None:
        """Makes a member a learned endpoint if its given name leads elsewhere now."""
        roster = self.roster
        if roster.adopted is not None:
            updated = self._adopt(roster, roster.adopted)
            if updated != roster:
                self.roster = updated

    def note_familiar(self, endpoint: Endpoint, addresses: Collection[Address]) -> None:
        roster = self.roster
        self.roster = replace(roster, familiar={**roster.familiar, endpoint: addresses})

    def move(self, lists: Mapping[Endpoint, MemberList]) -> None:
        """Begins again with the lists of another cluster, which given endpoints have sent."""
        roster = Roster(self.roster.given)
        for source, members in lists.items():
            roster = self._learn_from_given(roster, source, members)
        self.roster, self.moved = roster, now()

    def is_foreign(self, guard: Guard) -> bool:
        """Whether the lock is of another cluster. Its token may be valid in the own one too."""
        if guard._cluster and self.roster.cluster:
            return guard._cluster != self.roster.cluster
        return guard in self.former_guards

    def _learn_from_given(self, roster: Roster, source: Endpoint, members: MemberList) -> Roster:
        roster = replace(roster, cluster=members.cluster, listed=members.addresses)
        is_listed = not source.aliases().isdisjoint([members.local, *members.addresses])
        # Behind address translation, only the earlier lists show that a removed member is direct.
        was_removed = source in roster.direct and members.sender is None
        if not is_listed and not was_removed:
            direct = {one: sender for one, sender in roster.direct.items() if one != source}
            return replace(roster, direct=direct, former=roster.former - {source},
                           indirect={**roster.indirect, source: members.version})
        roster = replace(roster, direct={**roster.direct, source: members.sender})
        return self._adopt(roster, members)

    def _adopt(self, roster: Roster, members: MemberList) -> Roster:
        direct, former = dict(roster.direct), set()
        covered = {one.address for one in roster.given}
        for one in roster.given:
            listed = one.aliases().intersection(members.addresses)
            if listed.intersection(roster.listed):  # unless it has become a proxy since
                direct[one] = min(listed)
            elif not listed and one in direct and direct[one] not in members.addresses:
                former.add(one)
            if len(listed) == 1:  # a name for several members reaches only one at a time
                covered |= listed
        known = {one.address: one for one in roster.learned}
        learned = []
        for address in members.addresses:
            is_exposed = self._only_loopback and not is_loopback(address.host)
            if address in covered or is_exposed:
                continue
            if address not in known:
                number = len(roster.given) + next(_numbers)
                known[address] = Endpoint(number, f"{self._scheme}://{address}", members.cluster)
            learned.append(known[address])
        if not learned and len(former) == len(roster.given):
            former.clear()  # there is nothing to prefer to them
        indirect = {one: version for one, version in roster.indirect.items() if one not in direct}
        return replace(roster, learned=tuple(learned), former=frozenset(former), adopted=members,
                       version=members.version, direct=direct, indirect=indirect)


def _first_familiar(
    roster: Roster, source: Endpoint, peer: str | None
) -> dict[Endpoint, set[Address]]:
    familiar = {one: one.resolved() for one in roster.given}
    if peer and source.host:
        address = _make_address(peer, source.address.port)
        if address not in familiar[source]:  # the names have changed since the connection began
            return {source: {address}}
    return familiar
