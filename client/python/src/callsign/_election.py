"""An election: one lock, for a node of its own.

The lease is renewed until the work has ended, even if the lock is lost. Then the node is removed,
which releases the lock. If its lease ends during the campaign, the candidate begins again with
another one.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any, get_args

from . import _requests
from ._activity import Activity, Scope, race
from ._candidate import Candidate
from ._ending import Ending
from ._errors import Cause, Conflict, Error, LeadershipLost, OutcomeUnknown, Refused, Unavailable
from ._health import Health, OnError
from ._model import Guard, Role
from ._system import backoff, now
from ._tenure import CAUSES, check_margin, during, send_last, send_last_late
from ._tickets import Ticket, Tickets
from ._transport import LACKS_FEATURE, Request
from ._values import GuardedWrites

_WITHDRAW = 1.0  # to remove a node that has not led; otherwise that continues in the background


def _is_refusal(error: Error) -> bool:
    """Whether another attempt would fail in the same way, until someone removes the cause."""
    if isinstance(error, Refused):
        return not isinstance(error, Conflict)
    return error.code == LACKS_FEATURE


def check_options(name: str, ttl: float, margin: float | None, role: Role | None) -> float:
    """Validates the options of an election, and returns the margin."""
    _requests.check_name(name)
    _requests.check_ttl(ttl)
    if role is not None and role not in get_args(Role):
        raise ValueError('the role must be "job" or "service"')
    return check_margin(margin, ttl)


class AsyncLeadership(Activity, GuardedWrites):
    """The right to work as the only holder of a name, for a limited time that is renewed.

    A process can be suspended between a check and its next step. So pass `token` to everything
    that the leader changes, and refuse tokens there that are lower than one seen before.
    """

    _loss_type = LeadershipLost

    def __init__(
        self, scope: Scope, name: str, ttl: float, address: str | None, wait: float | None,
        margin: float | None, on_error: OnError | None, reports_start: bool, role: Role | None,
    ) -> None:
        super().__init__(scope)
        margin = check_options(name, ttl, margin, role)
        self.name, self._wait = name, wait
        self._candidate = Candidate(
            scope, Health(scope, str(self), on_error), self._started, name, ttl, margin, address,
            once=wait == 0, reports_start=reports_start, role=role,
        )
        self._heartbeat_due = asyncio.Event()
        self._work_started = asyncio.Event()
        self._tickets: Tickets | None = None  # of the present node
        self._ending = Ending()
        self._abandoned = False
        self._interrupted = False

    def __str__(self) -> str:
        return f"the candidate for {self.name!r}"

    @property
    def error(self) -> Error | None:
        """Why the leadership cannot be renewed at the moment, or None."""
        return self._candidate.health.error

    @property
    def token(self) -> int:
        """The fencing token. Each later leader has a higher one."""
        return self._candidate.term.token

    @property
    def guard(self) -> Guard:
        """The operation that guards a batch."""
        return self._candidate.term.guard(self.name)

    @property
    def node_id(self) -> int:
        """The node whose lease ends with this leadership."""
        return self._candidate.node_id

    @property
    def time_left(self) -> float:
        """How long the leadership lasts unless the name is taken away. 0 is final."""
        if self._stopping or self._interrupted or self._scope.transport.inherited:
            return 0.0
        return self._candidate.term.time_left()

    @property
    def leading(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self.time_left > 0

    @property
    def cause(self) -> Cause | None:
        """Why the leadership has ended, or None while it lasts."""
        if self.leading:
            return None
        if self._scope.transport.inherited:
            return "closed"
        return self._candidate.term.cause or self._own_cause()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the end of the leadership. Returns False if it lasts beyond `timeout`."""
        if self.leading:
            await asyncio.wait([self._candidate.term.ended], timeout=timeout)
        return not self.leading

    def report_start(self) -> None:
        """Tells the cluster that the work has started, if `reports_start` was given.

        It never waits: the report is sent in the background, and retried until the work ends. Any
        thread may call this, also repeatedly.
        """
        if self._candidate.reports_start:
            self._call_in_loop(self._work_started.set)

    def _call_in_loop(self, function: Callable[[], None]) -> None:
        if not self._scope.transport.inherited:
            with contextlib.suppress(RuntimeError):  # the loop has ended
                self._scope.transport.loop.call_soon_threadsafe(function)

    def _limit(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Cancels its body when the leadership ends."""
        return during([self._candidate.term], self._loss)

    @contextlib.contextmanager
    def _working(self) -> Iterator[None]:
        """Notes for the release how its body ends. Any thread may use this."""
        began, term = now(), self._candidate.term
        try:
            yield
        except BaseException as error:
            self._note_error(error)
            self._ending.finish(began, term.proven, self.cause or "released")
            raise
        self._ending.finish(began, term.proven, self.cause)

    def _note_error(self, error: BaseException) -> None:
        self._ending.note_error(error, self.cause)

    def _loss(self) -> LeadershipLost:
        cause = self.cause
        assert cause is not None
        error = LeadershipLost("leadership_lost", f"no longer leads {self.name!r}: {CAUSES[cause]}")
        error.cause = cause
        return error

    def _own_cause(self) -> Cause:
        """The cause of an end that does not come from the cluster."""
        return "closed" if self._abandoned or self._error else "released"

    def _interrupt(self) -> None:
        """Ends the campaign, or the leadership without releasing it. Any thread may call this."""

        def end() -> None:
            if self._started.done():
                self._candidate.term.lose("released")
            else:
                self._request_stop()

        self._interrupted = True
        self._call_in_loop(end)

    def _abandon(self) -> None:
        self._abandoned = self._started.done()

    def _on_move(self) -> None:
        if self._tickets is None:
            self._candidate.term.leave_cluster(self.name)
        else:
            self._tickets.leave_cluster()

    async def _start(self) -> None:
        timeout = self._scope.timeout if self._candidate.once else self._wait
        try:
            async with asyncio.timeout(timeout):
                await super()._start()
        except TimeoutError:
            failure = self.error or self._scope.transport.last_failure
            obstacle = self._candidate.obstacle
            why = failure or obstacle or "a holder may still work, or no replica responds"
            raise TimeoutError(f"not elected for {self.name!r} in time: {why}") from None

    async def _run(self) -> None:
        candidate, failures = self._candidate, 0
        while True:
            self._tickets = None
            try:
                await self._try_node()
            except (Refused, Unavailable, OutcomeUnknown) as error:
                if not _is_refusal(error):
                    candidate.obstacle = error
                elif candidate.persistent:
                    candidate.health.fail("refusal", error)
                else:
                    raise
            if self._started.done():
                candidate.term.lose("lease_ended")
                return
            if candidate.once:
                raise TimeoutError
            await self._release()
            failures = 0 if candidate.term.token else failures + 1
            await asyncio.sleep(backoff(failures))

    async def _try_node(self) -> None:
        """Returns when the lease has ended."""
        candidate = self._candidate
        sent, request = await candidate.take_lease()
        tickets = Tickets(self._scope, candidate.node_id, candidate.ttl, candidate.history,
                          candidate.health, self._heartbeat_due.set)
        self._tickets = tickets
        tickets.renew(None, sent, candidate.lease_ttl, request)
        await race(self._lead(tickets), tickets.run(), self._keep_lease(tickets))

    async def _lead(self, tickets: Tickets) -> None:
        candidate = self._candidate
        for failures in itertools.count(1):
            ticket = Ticket(self._scope, self.name, candidate.margin, candidate.once)
            candidate.term = ticket
            tickets.acquire(ticket)
            await ticket.decided.wait()
            if ticket.error is None:
                break
            if ticket.error.code != "too_many_locks":
                raise ticket.error
            candidate.obstacle = ticket.error
            if candidate.once:
                return
            await asyncio.sleep(backoff(failures))
        candidate.begin()
        await self._work_started.wait()
        await candidate.send_start_report()
        await asyncio.Event().wait()

    async def _keep_lease(self, tickets: Tickets) -> None:
        candidate = self._candidate
        retry = None
        while True:
            await race(tickets.await_heartbeat(retry), self._heartbeat_due.wait())
            self._heartbeat_due.clear()
            sent = now()
            try:
                summary, request = await candidate.heartbeat(tickets.begin_heartbeat())
            except (Refused, Unavailable) as error:
                if error.code == "node_not_found":
                    tickets.end_lease()
                    return
                tickets.note_failure(error)
                retry = sent + candidate.heartbeat_retry
                continue
            tickets.renew(None, sent, candidate.lease_ttl, request)
            tickets.prove(summary)
            retry = None

    async def _release(self) -> None:
        candidate, has_led = self._candidate, self._started.done()
        if has_led and not self._stopping and self._error is None:
            candidate.term.run_out()
            return
        requests = self._last_requests()
        candidate.term.lose(self._own_cause())
        # The work may continue unless the program itself has ended the leadership.
        may_work = has_led and (self._abandoned or not self._stopping)
        if candidate.leased and not may_work:
            timeout = self._scope.timeout
            if not has_led:
                timeout = min(timeout, _WITHDRAW)
            await send_last(self._scope, requests, timeout)
            candidate.leased = False

    def _last_requests(self) -> list[Request[Any]]:
        if self._tickets is None:
            return [_requests.drop_lease(self._candidate.node_id)]
        requests = self._tickets.last_requests()
        for request in requests:
            request.headers = self._ending.headers
        return requests

    @property
    def _outlives_client(self) -> bool:
        """Whether closing the client has left the lease, because the work had not ended."""
        return self._abandoned and self._candidate.leased and not self._scope.transport.inherited

    async def _release_late(self) -> None:
        await send_last_late(self._scope, self._last_requests())
        self._candidate.leased = False
