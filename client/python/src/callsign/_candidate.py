"""A candidate: the state of one call of `lead`, which outlasts the nodes that it tries."""

import asyncio
import itertools
import os
import re
from dataclasses import dataclass, field

from . import _requests
from ._activity import Scope
from ._errors import Error
from ._health import Health
from ._lock_requests import Summary, report_start
from ._model import Role
from ._system import backoff, now, random_id
from ._tenure import HEARTBEATS, History, Tenure, with_identity
from ._transport import LACKS_FEATURE, Request, Urgency

_LEAD_ATTRIBUTE = "callsign.lead"  # of a node whose lease ends with its leadership
_ROLE_ATTRIBUTE = "callsign.role"
_START_ATTRIBUTE = "callsign.start"
_PARENT_ATTRIBUTE = "callsign.parent"  # the lock that was inherited from `callsign run`
_PARENT_BYTES_MAX = 256  # the limit on the value of an attribute
_DECIMAL = re.compile("0|[1-9][0-9]{0,19}")
_RETRY = 0.5


def _inherited_lock() -> str:
    """Returns the value of `_PARENT_ATTRIBUTE`, or "" if a variable is missing or invalid."""
    env_id = os.environ.get("CALLSIGN_LOCK_ENV", "")
    token = os.environ.get("CALLSIGN_REVISION", "")
    name = os.environ.get("CALLSIGN_LOCK", "")
    if not (_DECIMAL.fullmatch(env_id) and _DECIMAL.fullmatch(token) and name):
        return ""
    parent = os.fsencode(f"{env_id}:{token}:{name}")
    try:
        parent.decode()
    except UnicodeDecodeError:
        return ""
    return parent[:_PARENT_BYTES_MAX].decode(errors="ignore")


@dataclass(eq=False)
class Candidate:
    scope: Scope
    health: Health
    elected: asyncio.Future[None]
    name: str
    ttl: float
    margin: float
    address: str | None
    once: bool  # it does not wait for the name
    reports_start: bool
    role: Role | None
    persistent: bool = False  # it keeps trying after a refusal
    node_id: int = 0
    leased: bool = False  # the node has to be removed
    obstacle: Error | None = None  # the last one of the campaign
    lease_ttl: float = field(init=False)  # less than `ttl` if another client has shortened it
    term: Tenure = field(init=False)
    history: History = field(init=False)

    def __post_init__(self) -> None:
        self.lease_ttl = self.ttl
        self.history = History(self.scope, self.ttl)
        self.term = Tenure(self.scope, self.margin)

    @property
    def heartbeat_timeout(self) -> float:
        return min(self.scope.timeout, self.lease_ttl / 2)

    @property
    def heartbeat_retry(self) -> float:
        return min(_RETRY, self.lease_ttl / HEARTBEATS) / 2

    async def take_lease(self) -> tuple[float, Request[int]]:
        """Begins a new node. Returns when its request was sent, and that request."""
        self.node_id, sent = random_id(), now()
        marks = {_LEAD_ATTRIBUTE: "1"}
        if self.role:
            marks[_ROLE_ATTRIBUTE] = self.role
        if self.reports_start:
            marks[_START_ATTRIBUTE] = "checked"
        if parent := _inherited_lock():
            marks[_PARENT_ATTRIBUTE] = parent
        request = _requests.take_lease(
            self.node_id, self.ttl, self.address, with_identity(marks), incarnate=False
        )
        await self.send("lease", request)
        self.leased, self.lease_ttl = True, self.ttl
        self.history.history_changed(request)
        return sent, request

    async def heartbeat(
        self, urgency: Urgency | None
    ) -> tuple[Summary, Request[_requests.Renewal]]:
        request = _requests.heartbeat(self.node_id, None, urgency)
        renewal = await self.send("lease", request, self.heartbeat_timeout)
        self.lease_ttl = min(renewal.ttl, self.ttl)
        self.health.recover("refusal")  # a refused node does not last until a heartbeat
        return renewal.summary, request

    def begin(self) -> None:
        self.health.recover("refusal")
        self.elected.set_result(None)

    async def send_start_report(self) -> None:
        """Retries until the cluster has the report, or turns out to take none."""
        for failures in itertools.count(1):
            request = report_start(self.scope.env_id, self.name, self.node_id, self.term.token)
            try:
                await self.scope.send(request)
                return
            except Error as error:
                if error.code == LACKS_FEATURE:
                    return
            await asyncio.sleep(backoff(failures))

    async def send[T](self, part: str, request: Request[T], timeout: float | None = None) -> T:
        """Sends a request, and notes whether a replica has decided it."""
        request.vital = True
        try:
            return await self.scope.send(request, timeout)
        except Error as error:
            if request.response is None:
                self.health.fail(part, error)
            raise
        finally:
            if request.response is not None:
                self.health.recover(part)
