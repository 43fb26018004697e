"""Checks where the given endpoints lead, and moves the client to another cluster (rule 35).

A *check* resolves the given names, and then makes a survey if one is due. One runs at a time. A
timer begins it, so a program that cancels all tasks interrupts only one check.
"""

import asyncio
import logging
import math
import ssl
from collections.abc import Callable, Sequence
from typing import Protocol

from ._http import Reply, encode_request
from ._members import NO_VERSION, Address, Endpoint, read_list
from ._pool import Pools, is_shortage
from ._resolver import Host
from ._survey import GONE_AFTER, Finding, Kind, Move, Survey, classify, has_own
from ._system import between, now
from ._target import Target
from ._tasks import cancel_all, wait_at_most

_INTERVAL = 15.0
_OUTAGE_INTERVAL = 2.0  # while the own cluster does not respond
_OUTAGE = 6.0  # without a response; longer than a poll for tickets
_OUTDATED = 30.0  # this long after the last check, a call waits for the next
_SPREAD = 0.25  # many clients meet another cluster at the same moment
_LOOKUP_MAX = 1.0
_RESPONSE_MAX = 3.0


class Owner(Protocol):
    @property
    def is_idle(self) -> bool:
        """Whether checks can wait for the next call."""

    def log(self, level: int, message: str) -> None: ...

    def on_move(self) -> None: ...


class Surveyor:
    """Does nothing until `start`. It calls `on_roster` when it may have changed the roster."""

    def __init__(self, target: Target, pools: Pools, on_roster: Callable[[], object]) -> None:
        self._target, self._members = target, target.members
        self._pools, self._on_roster = pools, on_roster
        self._hosts = [one.host for one in self._members.roster.given if one.host]
        self._loop = asyncio.get_running_loop()
        self._owner: Owner | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._decided = asyncio.Event()  # calls need not wait for the rest of the running check
        self._doubted = False  # a given endpoint may lead to another cluster
        self._warned = False
        self._surveyed = -math.inf  # when the last survey began
        self._responded = -math.inf  # when the own cluster last did
        self._successor: str | None = None
        self._absence_since = 0.0
        # The addresses may come from an earlier client or a parent process.
        self._checked = min((one.looked_up for one in self._hosts if one.addresses), default=now())
        if self._members.roster.has_unfamiliar():
            self._checked = -math.inf

    def start(self, owner: Owner) -> None:
        if not self._members.fixed:
            self._owner = owner

    async def close(self) -> None:
        self._owner = None
        self._cancel_timer()
        if self._task is not None:
            await cancel_all(self._task)

    def note_response(self) -> None:
        """Takes a response or event of the own cluster."""
        self._responded = now()

    def note_doubt(self) -> None:
        """Makes a survey due."""
        self._doubted = True
        is_outage = now() - self._responded > _OUTAGE
        self._plan(self._surveyed, _OUTAGE_INTERVAL if is_outage else _INTERVAL)

    async def catch_up(self, timeout: float) -> None:
        """Resumes the checks before a call, and uses up to half of its timeout for a late one."""
        if self._owner is None or not self._hosts:
            return
        age = now() - self._checked
        if age >= _OUTDATED:
            self._begin(self._owner)
            await wait_at_most(self._decided, timeout / 2)
        elif self._timer is None and age >= _INTERVAL:
            self._begin(self._owner)
        elif self._timer is None:
            self._plan(self._checked, _INTERVAL)

    def _plan(self, last: float, interval: float) -> None:
        """Sets the timer, unless a check begins sooner. A running one sets it at its end."""
        if self._owner is None or self._task is not None:
            return
        delay = max(last + interval * between(0.9, 1.1) - now(), between(0, _SPREAD))
        when = self._loop.time() + delay
        if self._timer is None or when < self._timer.when():
            self._cancel_timer()
            self._timer = self._loop.call_at(when, self._on_timer, self._owner)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_timer(self, owner: Owner) -> None:
        self._timer = None
        if self._doubted or not owner.is_idle:
            self._begin(owner)

    def _begin(self, owner: Owner) -> None:
        if self._task is None:
            self._cancel_timer()
            self._decided.clear()
            self._task = asyncio.create_task(self._check(owner), name="callsign.survey")
            self._task.add_done_callback(self._on_checked)

    def _on_checked(self, _: object) -> None:
        self._task = None
        self._decided.set()
        is_due = self._doubted or self._members.roster.has_unfamiliar()
        if is_due and self._responded < self._surveyed:
            self._plan(now(), _OUTAGE_INTERVAL)
        elif is_due or self._hosts:
            self._plan(now(), _INTERVAL)

    async def _check(self, owner: Owner) -> None:
        for host in self._hosts:
            host.refresh()
        for host in self._hosts:
            await host.await_refresh(_LOOKUP_MAX)
        self._members.follow_names()
        self._on_roster()
        if self._doubted or self._members.roster.has_unfamiliar():
            try:
                self._conclude(owner, await self._survey())
            except* OSError:  # without file descriptors, the own cluster would seem silent
                self._successor = None
        self._checked = now()

    async def _survey(self) -> Survey:
        self._surveyed = now()
        given = await self._ask_all(self._members.roster.given)
        survey = Survey(self._members.roster, given)
        if not has_own(given) and not survey.names_have_moved:
            survey.learned = await self._ask_all(survey.roster.learned)
        return survey

    async def _ask_all(self, endpoints: Sequence[Endpoint]) -> list[Finding]:
        tasks = []
        async with asyncio.TaskGroup() as group:
            for endpoint in endpoints:
                for address, host in endpoint.split().items():
                    tasks.append(group.create_task(self._ask(endpoint, address, host)))
        return [task.result() for task in tasks]

    async def _ask(self, endpoint: Endpoint, address: Address, host: Host | None) -> Finding:
        try:
            async with asyncio.timeout(_RESPONSE_MAX):
                response = await self._request(endpoint, host, self._target.token)
                if response.status == 401:  # the file may already have one for the other cluster
                    token = self._target.peek_token()
                    if token != self._target.token:
                        response = await self._request(endpoint, host, token)
        except OSError as error:
            if is_shortage(error):
                raise
            is_refused = isinstance(error.__cause__ or error, ssl.SSLError)
            return Finding(endpoint, address, Kind.UNUSABLE if is_refused else Kind.SILENT)
        members = read_list(response.headers.get("Callsign-Members", ""))
        named = response.headers.get("Callsign-Cluster")
        kind = classify(self._members.roster.cluster, named, members)
        if kind is Kind.OWN:
            self.note_response()
            self._decided.set()
        elif members and self._members.roster.is_retired(endpoint, address, members):
            return Finding(endpoint, address, Kind.UNUSABLE)
        return Finding(endpoint, address, kind, members)

    async def _request(self, endpoint: Endpoint, host: Host | None, token: str | None) -> Reply:
        """Returns a response that is closed, and has only its status and headers."""
        headers = {"Host": endpoint.authority, "Callsign-Members": NO_VERSION}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        target = "/api/registry?limit=1"
        if endpoint.cluster:  # as in all requests to a learned address
            target += f"&cluster={endpoint.cluster}"
        else:
            headers["Callsign-Cluster"] = "*"
        tls = self._target.load_tls()
        with self._pools.separate(endpoint, host) as pool:
            response = await pool.request(encode_request("GET", target, headers, b""), tls)
            response.close()
        return response

    def _conclude(self, owner: Owner, survey: Survey) -> None:
        agreed = survey.agreed
        cluster = agreed.cluster if agreed else None
        was_paused = now() - self._checked >= GONE_AFTER
        if was_paused or cluster != self._successor:
            self._successor, self._absence_since = cluster, now()
        reason = survey.decide(now() - max(self._absence_since, self._responded))
        if reason is None:
            self._stay(owner, survey)
        else:
            self._move(owner, survey, reason)

    def _stay(self, owner: Owner, survey: Survey) -> None:
        self._note_familiar(survey, Kind.OWN)
        self._on_roster()
        foreign = survey.foreign
        for one in foreign:
            if one.endpoint.host:
                one.endpoint.host.try_last(one.address.host)
        if foreign and not self._warned:
            places = "; ".join(map(_describe, foreign))
            owner.log(logging.WARNING,
                      f"the client stays with the cluster {survey.roster.cluster}, but {places}")
        self._doubted = self._warned = bool(foreign)

    def _move(self, owner: Owner, survey: Survey, reason: Move) -> None:
        owner.on_move()
        self._members.move({one.endpoint: one.members for one in survey.given if one.members})
        self._note_familiar(survey, Kind.OTHER)
        self._on_roster()
        self._doubted = self._warned = False
        self._successor = None
        owner.log(logging.WARNING,
                  f"the client moves from {survey.roster.cluster} to another cluster, "
                  f"{self._members.roster.cluster}, and loses its locks: {reason}")

    def _note_familiar(self, survey: Survey, kind: Kind) -> None:
        """Takes the addresses of each endpoint that has one of this kind, except new ones of other
        clusters. Otherwise a name whose records are replaced one by one would never have moved."""
        roster = self._members.roster
        kept = [one for one in survey.given
                if one.kind in (kind, Kind.SILENT) or roster.is_familiar(one.address)]
        for endpoint in {one.endpoint for one in survey.given if one.kind is kind}:
            addresses = {one.address for one in kept if one.endpoint == endpoint}
            self._members.note_familiar(endpoint, addresses)


def _describe(finding: Finding) -> str:
    place = finding.endpoint.url
    if finding.endpoint.host:
        place += f" ({finding.address.host})"
    if finding.members:
        return f"{place} leads to another cluster, {finding.members.cluster}"
    return f"{place} leads to another cluster that it cannot use, or fails the TLS handshake"
