"""The tickets of one node: the client's side of docs/locks.md, for sessions and leaderships.

    _send_changes   sends the queued releases and acquires together, one request at a time
    _follow_news    the long poll for grants and losses
    _check_lists    lists the changes, or else all tickets, if a heartbeat does not prove them
    _expire         ends the locks whose time has run out, and watches the wall clock

The owner keeps the lease, and reports it with `renew`, `prove` and `end_lease`. The end of the last
poll that fits into the interval of heartbeats asks for the next one, so both use one connection.

Until its work has begun, a ticket survives every loss: it queues again with a new process id.
Afterwards a loss is final, and the ticket stays in the cluster until the program releases it.

Process ids are consecutive from a random start. So a late copy of any earlier acquire can be told
from the ticket of another client without a record of released tickets.
"""

import asyncio
import itertools
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from . import _lock_requests, _requests
from ._activity import CLOCK_POLL_INTERVAL, Scope, race, sleep_until
from ._errors import Cause, Error, Refused, Unavailable
from ._health import Health
from ._lock_requests import ITEMS_MAX, NO_LEASE, Key, Page, State, Summary, summarize
from ._system import backoff, now, random_id
from ._tasks import wait_at_most
from ._tenure import HEARTBEATS, History, Jumps, Tenure
from ._transport import LACKS_FEATURE, Request, Urgency

_CLAIMED_PAUSE = 0.25
_POLL_WAIT_MAX = 5  # a frozen replica is noticed only when its poll is overdue
_WAITER_POLL_MAX = 3  # so that a waiter has left such a replica after 5 s
_ALTERNATE_TTL_MIN = 4  # a quarter of it is the shortest poll
_YIELD_MAX = 0.5  # for which one kind of request waits for another
_CHANGE_LISTS = 3  # before all tickets are listed; news can overtake a list


class Ticket(Tenure):
    """The request of a program for a lock. `once`: it is refused instead of waiting."""

    def __init__(self, scope: Scope, name: str, margin: float, once: bool) -> None:
        super().__init__(scope, margin)
        self.key = Key(scope.env_id, name, 0)  # each attempt gets its own process id
        self.once = once
        self.sent = False  # the cluster may have it
        self.incarnation: int | None = None  # in which it was sent
        self.state: str | None = None  # in the cluster, as far as that is known
        self.decided = asyncio.Event()  # it has begun, or has `error`
        self.error: Error | None = None

    @property
    def record(self) -> State:
        return State(self.state or "unknown", self.token)


class _Release(NamedTuple):
    incarnation: int | None  # of the ticket, which can outlast it
    done: asyncio.Future[None]


class Tickets:
    """`on_doubt` asks the owner for a heartbeat."""

    def __init__(
        self, scope: Scope, node_id: int, ttl: float, history: History, health: Health,
        on_doubt: Callable[[], None],
    ) -> None:
        self.working: set[Ticket] = set()  # begun and not released, even if lost
        self.ttl = ttl  # less than `_full_ttl` if another client has shortened the lease
        self._scope, self._node_id, self._full_ttl = scope, node_id, ttl
        self._first_id = self._next_id = random_id() // 2 + 1
        self._history, self._health, self._on_doubt = history, health, on_doubt
        self._incarnation: int | None = None
        self._renewed = 0.0  # when the last successful heartbeat or lease request was sent
        self._jumps = Jumps()
        self._leased = asyncio.Event()
        self._leases_ended = 0  # tells responses about an earlier lease from current ones
        self._tickets: dict[Key, Ticket] = {}  # those that should exist in the present lease
        self._acquires: dict[Key, Ticket] = {}  # queued or in flight
        self._releases: dict[Key, _Release] = {}  # queued or in flight
        self._lost: dict[Key, int | None] = {}  # incarnations of lost locks, until their release
        self._relisted: set[Key] = set()  # seen since their release was sent
        self._foreign: dict[Key, State] = {}  # tickets of this node that other clients have made
        self._leaving: dict[Key, State] = {}  # withdrawn, until their release is answered
        self._undecided: set[Key] = set()  # releases that were sent and not answered
        self._cursor: int | None = None  # the record has all changes up to here
        self._poll_end = 0.0
        self._poll_check: asyncio.TimerHandle | None = None
        self._renewal = asyncio.Event()  # clear from the start of a heartbeat until one succeeds
        self._not_sending = asyncio.Event()
        self._not_sending.set()
        self._not_listing = asyncio.Event()
        self._not_listing.set()
        self._shortened = asyncio.Event()
        self._changes_due = asyncio.Event()
        self._supported = asyncio.Event()  # the cluster has accepted a request for locks
        self._list_due = asyncio.Event()

    def acquire(self, ticket: Ticket) -> None:
        """The ticket needs a `release` in any case."""
        self._scope.overtake(ticket.key.name)
        ticket.key = ticket.key._replace(process_id=self._next_id)
        self._next_id += 1
        self._tickets[ticket.key] = ticket
        self._queue_acquire(ticket.key)

    def release(self, ticket: Ticket) -> asyncio.Future[None] | None:
        """States that the work has ended. The result is done when the cluster knows that."""
        ticket.lose("released")
        self.working.discard(ticket)
        return self._withdraw(ticket)

    async def await_heartbeat(self, retry: float | None) -> None:
        """Sleeps until `retry`, or else until a heartbeat is due even without `on_doubt`."""
        if retry is not None:
            await sleep_until(retry)
            return
        due = self._heartbeat_time()
        await sleep_until(due)
        if due - _YIELD_MAX <= self._poll_end <= due + self._grace():
            await sleep_until(due + self._grace())

    def begin_heartbeat(self) -> Urgency:
        self._renewal.clear()
        margin = max((ticket.margin for ticket in self.working), default=self.ttl / 10)
        return Urgency(self.ttl, self._renewed + self.ttl - margin)

    def renew(
        self, incarnation: int | None, sent: float, ttl: float, request: Request[Any]
    ) -> None:
        """Takes note of a successful heartbeat or lease request, and of the `ttl` that it gave."""
        if ttl < self.ttl:
            for ticket in self._tickets.values():
                ticket.shorten(sent, ttl)
            self._shortened.set()
        self.ttl = min(ttl, self._full_ttl)
        self._incarnation, self._renewed = incarnation, sent
        self._history.history_changed(request)
        self._leased.set()
        self._renewal.set()
        self._changes_due.set()

    def prove(self, summary: Summary) -> None:
        """Takes the result of the heartbeat that `renew` has just got."""
        if self._matches(summary):
            self._health.recover("proof")
            self._extend_all(self._renewed, self.ttl)
        else:
            self._list_due.set()

    def end_lease(self) -> None:
        """Ends the locks. The other tickets wait for the next lease."""
        if not self._leased.is_set():
            return
        self._leased.clear()
        self._leases_ended += 1
        self._foreign.clear()
        for ticket in list(self._tickets.values()):
            self._on_missing(ticket, "lease_ended")
        self._leaving.clear()
        self._cursor = None

    def leave_cluster(self) -> None:
        """Ends the locks before a move. The other tickets queue again.

        The new cluster may have the tickets from a backup, so they are released there as usual.
        """
        for ticket in self.working:
            ticket.leave_cluster(ticket.key.name)
        for ticket in list(self._tickets.values()):
            if not ticket.begun:
                self._on_lost(ticket, "no_proof")
        self._leases_ended += 1
        self._cursor = None
        self._on_doubt()

    async def run(self) -> None:
        """Works until it is cancelled."""
        await race(self._send_changes(), self._follow_news(), self._check_lists(), self._expire())

    def note_failure(self, error: Error) -> None:
        """Takes a failed heartbeat or lease request. Waiters outlast an outage, not a refusal."""
        if isinstance(error, Refused) and error.code not in NO_LEASE:
            self.refuse_waiters(error)

    def refuse_waiters(self, error: Error) -> None:
        for ticket in list(self._tickets.values()):
            self._refuse(ticket, error)

    async def flush(self) -> None:
        """After `run` and `refuse_waiters`: sends the queued releases until a request fails."""
        try:
            while self._releases:
                await self._send(*self._next_releases(), [])
        except Error:
            self.drop_releases()

    def drop_releases(self) -> None:
        """For an owner that leaves the tickets to the end of the node."""
        self._finish_releases(list(self._releases))

    def last_requests(self) -> list[Request[Any]]:
        """Returns the requests that end all own tickets. Send them only after all work.

        Removing the node does not end the tickets of an earlier lease. It would end those of other
        clients, so a node that has any is left to expire.
        """
        own = {key: ticket.incarnation for key, ticket in self._tickets.items() if ticket.sent}
        own.update((key, release.incarnation) for key, release in self._releases.items())
        if not self._foreign:
            own = {key: its for key, its in own.items() if its != self._incarnation}
        own.update(self._lost)
        for ticket in self._tickets.values():
            if ticket.cause == "no_proof":  # it may have outlasted its node, as after a restore
                own[ticket.key] = ticket.incarnation
        requests: list[Request[Any]] = []
        for incarnation in set(own.values()):
            keys = [key for key, its in own.items() if its == incarnation]
            for first in range(0, len(keys), ITEMS_MAX):
                part = keys[first:first + ITEMS_MAX]
                requests.append(_lock_requests.change(self._node_id, incarnation, part, []))
        if not self._foreign:
            requests.append(_requests.drop_lease(self._node_id, self._incarnation))
        return requests

    def _heartbeat_time(self) -> float:
        if self.ttl < _ALTERNATE_TTL_MIN:
            return self._renewed + self.ttl / HEARTBEATS
        return self._renewed + self.ttl / 4

    def _grace(self) -> float:
        """How long a heartbeat waits for a poll that is about to end."""
        if self.ttl < _ALTERNATE_TTL_MIN:
            return 0.0
        return min(self.ttl / 40, _YIELD_MAX)

    def _matches(self, summary: Summary) -> bool:
        """Whether the record explains a summary, with or without the unanswered releases."""
        own = [ticket.record for ticket in self._tickets.values()]
        queued = [state for key, state in self._leaving.items() if key not in self._undecided]
        sent = [state for key, state in self._leaving.items() if key in self._undecided]
        certain = [*own, *queued, *self._foreign.values()]
        if summary == summarize(certain + sent):
            return True
        # Locks that were granted together have one token, so either could be the missing one.
        released = {state for state in sent if state.state == "held"}
        return released.isdisjoint(own) and summary == summarize(certain)

    def _extend_all(self, renewed: float, ttl: float) -> None:
        for ticket in self._tickets.values():
            if ticket.state in ("held", "waiting"):
                self._extend(ticket, renewed, ttl)

    def _queue_acquire(self, key: Key) -> None:
        if key in self._tickets:
            self._acquires[key] = self._tickets[key]
            self._changes_due.set()

    def _queue_release(self, key: Key, incarnation: int | None) -> asyncio.Future[None]:
        if key not in self._releases:
            self._releases[key] = _Release(incarnation, self._scope.transport.loop.create_future())
            self._changes_due.set()
        return self._releases[key].done

    def _next_releases(self) -> tuple[int | None, list[Key]]:
        """Returns the releases for the next request, and the incarnation that they share."""
        first = list(itertools.islice(self._releases.items(), ITEMS_MAX))
        incarnation = first[0][1].incarnation if first else self._incarnation
        return incarnation, [key for key, release in first if release.incarnation == incarnation]

    def _finish_releases(self, keys: Sequence[Key]) -> None:
        for key in keys:
            self._leaving.pop(key, None)
            self._undecided.discard(key)
            release = self._releases.pop(key, None)
            if release:
                release.done.set_result(None)

    def _withdraw(self, ticket: Ticket) -> asyncio.Future[None] | None:
        exists = self._tickets.pop(ticket.key, None) is not None
        self._acquires.pop(ticket.key, None)
        if not ticket.sent:
            return None
        ticket.sent = False
        if exists:
            self._leaving[ticket.key] = ticket.record
        return self._queue_release(ticket.key, ticket.incarnation)

    def _refuse(self, ticket: Ticket, error: Error) -> None:
        if not ticket.begun:
            self._withdraw(ticket)
            ticket.error = error
            ticket.decided.set()

    def _on_lost(self, ticket: Ticket, cause: Cause) -> None:
        if ticket.begun:
            self._acquires.pop(ticket.key, None)  # a poll may have reported the grant
            ticket.state, self._lost[ticket.key] = "lost", ticket.incarnation
            ticket.lose(cause)
            return
        self._withdraw(ticket)
        ticket.state, ticket.token = None, 0
        self.acquire(ticket)

    def _on_missing(self, ticket: Ticket, cause: Cause) -> None:
        del self._tickets[ticket.key]
        self._on_lost(ticket, cause)

    def _on_unexpected(self, key: Key, news: State) -> None:
        """Releases what a late copy of an acquire may have made, and nothing else."""
        if not self._first_id <= key.process_id < self._next_id:
            self._foreign[key] = news
        elif key in self._releases:
            self._relisted.add(key)
            if key in self._leaving:
                self._leaving[key] = news
        elif key not in self._lost:  # otherwise its work still runs
            self._queue_release(key, self._incarnation)

    def _update(self, key: Key, news: State) -> None:
        """Responses can overtake each other, so a ticket never returns to an earlier state."""
        ticket = self._tickets.get(key)
        if ticket is None:
            self._on_unexpected(key, news)
        elif news.state == "waiting":
            ticket.state = ticket.state or "waiting"
            self._check_long_poll()
        elif news.state != "held" or ticket.token not in (0, news.token):
            self._on_lost(ticket, "removed")
        elif not ticket.token:
            ticket.state, ticket.token = "held", news.token
            self._history.note_grant(news.token)
            self._begin_if_safe(ticket)
            if not ticket.begun:
                self._on_doubt()

    def _extend(self, ticket: Ticket, renewed: float, ttl: float) -> None:
        if renewed < self._jumps.last:
            return
        ticket.extend(renewed, ttl)
        if ticket.state == "held" and not ticket.begun:
            self._begin_if_safe(ticket)

    def _begin_if_safe(self, ticket: Ticket) -> None:
        self._notice_jump()
        proven = ticket.deadline - self.ttl
        if proven < self._jumps.last:
            return
        if self._history.others_end <= now() <= ticket.deadline - self.ttl / 2:
            ticket.begin(ticket.key.name)
            self.working.add(ticket)
            ticket.decided.set()

    def _notice_jump(self) -> None:
        jump = self._jumps.measure()
        if not jump:
            return
        for ticket in self.working:
            ticket.deduct(jump)
        self._shortened.set()
        self._on_doubt()

    def _on_no_lease(self, leases_ended: int) -> None:
        if leases_ended == self._leases_ended:
            self.end_lease()
            self._on_doubt()

    async def _send_changes(self) -> None:
        failures = 0
        while True:
            await wait_at_most(self._not_listing, self._hold_time())
            self._changes_due.clear()
            incarnation, releases = self._next_releases()
            may_acquire = self._leased.is_set() and incarnation == self._incarnation
            places = ITEMS_MAX - len(releases) if may_acquire else 0
            acquires = list(itertools.islice(self._acquires, places))
            if not releases and not acquires:
                self._health.recover("locks")
                await self._changes_due.wait()
                continue
            try:
                await self._send(incarnation, releases, acquires)
            except Unavailable as error:
                self._health.fail("locks", error)
                for ticket in [ticket for ticket in self._acquires.values() if ticket.once]:
                    self._refuse(ticket, error)
                failures += 1
                await asyncio.sleep(backoff(failures))
            else:
                self._health.recover("locks")
                failures = 0

    async def _send(
        self, incarnation: int | None, releases: list[Key], acquires: list[Key]
    ) -> None:
        """Takes the items out of their queues, unless it raises `Unavailable`."""
        tickets = {key: self._acquires[key] for key in acquires if key in self._acquires}
        if not releases and not tickets:
            return
        for ticket in tickets.values():
            if not ticket.sent:
                ticket.sent, ticket.incarnation = True, incarnation
                ticket.deadline = 0.0
                ticket.extend(self._renewed, self.ttl)
        self._relisted.difference_update(releases)
        items = [(key, ticket.once) for key, ticket in tickets.items()]
        request = _lock_requests.change(self._node_id, incarnation, releases, items)
        outcomes: Sequence[State | Error]
        self._undecided.update(releases)
        self._not_sending.clear()
        try:
            outcomes = await self._scope.send(request)
            self._supported.set()
        except Unavailable as error:
            if error.code != LACKS_FEATURE:
                raise
            outcomes = [error] * len(items)
        except Refused as error:
            if len(releases) + len(items) > 1:  # one item must not fail the others
                await self._send_halves(incarnation, releases, list(tickets))
                return
            else:  # if a ticket remains, the next heartbeat shows it
                outcomes = [error] * len(items)
        finally:
            self._not_sending.set()
        self._finish_releases(releases)
        for key in releases:
            self._lost.pop(key, None)
            if key in self._relisted:  # the copy may have arrived after the release
                self._queue_release(key, incarnation)
        for key, outcome in zip(tickets, outcomes, strict=True):
            if self._acquires.pop(key, None) is not None:
                self._on_outcome(tickets[key], outcome)

    async def _send_halves(
        self, incarnation: int | None, releases: list[Key], acquires: list[Key]
    ) -> None:
        half = (len(releases) + len(acquires)) // 2
        rest = max(half - len(releases), 0)
        await self._send(incarnation, releases[:half], acquires[:rest])
        await self._send(incarnation, releases[half:], acquires[rest:])

    def _on_outcome(self, ticket: Ticket, outcome: State | Error) -> None:
        if isinstance(outcome, State):
            self._update(ticket.key, outcome)
        elif outcome.code in NO_LEASE:  # the end of an earlier lease has changed the key
            self._on_no_lease(self._leases_ended)
        elif outcome.code == "name_claimed" and not ticket.once:
            self._scope.transport.loop.call_later(_CLAIMED_PAUSE, self._queue_acquire, ticket.key)
        else:
            ticket.sent = ticket.state is not None  # a refusal makes no ticket
            self._refuse(ticket, outcome)

    def _poll_time(self) -> int:
        """The whole seconds that are left until the next heartbeat."""
        return int(self._heartbeat_time() + self._grace() / 2 - now())

    def _poll_wait(self) -> int:
        has_waiter = any(not ticket.token for ticket in self._tickets.values())
        limit = _WAITER_POLL_MAX if has_waiter else _POLL_WAIT_MAX
        return min(max(self._poll_time(), 1), limit)

    def _check_long_poll(self) -> None:
        """Lets a heartbeat test the replica if the running poll is too long for a new waiter."""
        if self._poll_check is None and self._poll_end > now() + _WAITER_POLL_MAX:
            loop = self._scope.transport.loop
            self._poll_check = loop.call_later(_WAITER_POLL_MAX, self._on_doubt)

    def _begin_poll(self, wait: int) -> None:
        self._poll_end = now() + wait
        if self._poll_check is not None:
            self._poll_check.cancel()
            self._poll_check = None

    def _hold_time(self) -> float:
        return max(min(_YIELD_MAX, self.ttl / 10), self._scope.transport.patience)

    def _list_timeout(self) -> float:
        return min(self._scope.timeout, self.ttl / 3)

    async def _follow_news(self) -> None:
        await self._supported.wait()
        failures = 0
        while True:
            await self._leased.wait()
            leases_ended, after, more = self._leases_ended, None, False
            while leases_ended == self._leases_ended:
                wait = 0 if more else self._poll_wait()
                self._begin_poll(wait)
                request = _lock_requests.page(self._node_id, self._incarnation, after, wait)
                try:
                    page = await self._scope.send(request, self._list_timeout())
                except (Refused, Unavailable) as error:
                    if error.code in NO_LEASE:
                        self._on_no_lease(leases_ended)
                    self.note_failure(error)
                    failures += 1
                    await asyncio.sleep(backoff(failures))
                    continue
                failures, after, more = 0, page.after, page.more
                self._apply(page, leases_ended)
                if not page.tickets:
                    await self._yield_to_heartbeat()

    async def _yield_to_heartbeat(self) -> None:
        if self.ttl < _ALTERNATE_TTL_MIN or self._poll_time() >= 1:
            return
        if self._renewal.is_set():
            self._renewal.clear()
            self._on_doubt()
        await wait_at_most(self._renewal, _YIELD_MAX)

    def _apply(self, page: Page, leases_ended: int) -> None:
        for key, state in page.tickets.items():
            self._update(key, state)
        if leases_ended == self._leases_ended:
            self._cursor = page.after

    async def _check_lists(self) -> None:
        while True:
            await self._list_due.wait()
            self._list_due.clear()
            leases_ended = self._leases_ended
            try:
                if not await self._check_changes():
                    await self._check_list()
            except (Refused, Unavailable) as error:  # the next heartbeat leads to another attempt
                if error.code in NO_LEASE:
                    self._on_no_lease(leases_ended)
                else:
                    self._health.fail("proof", error)
            else:
                self._health.recover("proof")

    async def _check_changes(self) -> bool:
        """Returns whether the changes since the cursor have proved the tickets."""
        for _ in range(_CHANGE_LISTS):
            if self._cursor is None:
                break
            renewed, ttl, leases_ended = self._renewed, self.ttl, self._leases_ended
            self._not_listing.clear()
            try:
                await wait_at_most(self._not_sending, self._hold_time())
                page = await self._list(self._cursor)
            finally:
                self._not_listing.set()
            self._apply(page, leases_ended)
            if page.summary is None or leases_ended != self._leases_ended:
                break
            if self._matches(page.summary):
                self._extend_all(renewed, min(ttl, self.ttl))
                return True
            await asyncio.sleep(0)  # lets the next batch begin
        return False

    async def _check_list(self) -> None:
        leases_ended = self._leases_ended
        renewed, ttl, foreign = self._renewed, self.ttl, set(self._foreign)
        known = {key: ticket.state for key, ticket in self._tickets.items() if ticket.state}
        page = await self._list(None)
        found = page.tickets
        for key in foreign:
            self._foreign.pop(key, None)
        self._apply(page, leases_ended)
        for key, ticket in list(self._tickets.items()):
            if key not in found:
                if key in known:
                    self._on_missing(ticket, "removed")
            elif found[key].state == "waiting" and known.get(key) == "held":
                self._on_lost(ticket, "removed")
            else:
                self._extend(ticket, renewed, min(ttl, self.ttl))

    async def _list(self, after: int | None) -> Page:
        """Returns the last page, with the tickets of all pages."""
        found: dict[Key, State] = {}
        incarnation = self._incarnation
        while True:
            request = _lock_requests.page(self._node_id, incarnation, after, 0)
            page = await self._scope.send(request, self._list_timeout())
            found.update(page.tickets)
            if not page.more:
                return page._replace(tickets=found)
            after = page.after

    async def _expire(self) -> None:
        while True:
            self._shortened.clear()
            # A lock begins with half of the ttl, less a margin of up to a third.
            begun, pause = now(), self.ttl / 6
            for ticket in self.working:
                left = ticket.time_left()
                if left:
                    pause = min(pause, left)
                else:
                    ticket.lose("no_proof")
            await race(self._watch_clocks(begun + pause), self._shortened.wait())

    async def _watch_clocks(self, until: float) -> None:
        while now() < until:
            await asyncio.sleep(min(until - now(), CLOCK_POLL_INTERVAL))
            self._notice_jump()
