"""The blocking client. It has no protocol logic: a thread runs an `AsyncClient` for it."""

import contextlib
import functools
import weakref
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import Any, Concatenate, Self

from . import _system, _threads
from ._activity import Activity, Scope
from ._background import Election, OnCandidate
from ._client import AsyncClient
from ._election import AsyncLeadership, check_options
from ._errors import Cause, Closed, Error
from ._health import OnError
from ._lock import AsyncGuard, AsyncLock, AsyncLockSet
from ._model import Entry, Event, Guard, Role, Value
from ._runner import Runner, run_once
from ._session import AsyncSession, OnLost
from ._settings import Settings
from ._watch import AsyncWatch


class _Facade[C]:
    _core: C

    def _runner(self) -> Runner:
        raise NotImplementedError


def _blocking[C, **P, T](
    method: Callable[Concatenate[C, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[_Facade[C], P], T]:
    """Makes a blocking method with the signature and documentation of an asynchronous one."""

    @functools.wraps(method)
    def call(self: _Facade[C], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._runner().call(lambda: method(self._core, *args, **kwargs))

    return call


class _Handle[C](_Facade[C]):
    """An object that stays with the process that has started it."""

    def __init__(self, runner: Runner, core: C) -> None:
        self._own_runner, self._core = runner, core

    def _runner(self) -> Runner:
        return self._own_runner


class _Guard[G: AsyncGuard](_Handle[G]):
    """The blocking form of `AsyncGuard`.

    A signal handler can raise at any point, so each way out requests the release again.
    """

    def __init__(self, runner: Runner, core: G, session: AsyncSession) -> None:
        super().__init__(runner, core)
        self._session = session

    def __enter__(self) -> Self:
        block: list[None] = []  # only its identity matters; a call could be interrupted
        try:
            if self._core._enter(block) and self.held:
                return self
            raise self._core._entry_error()
        except BaseException:
            if self._core._enter(block):
                self.release()
            raise

    def __exit__(self, *_: object) -> None:
        try:
            self.release()
        except BaseException:
            self._request_release()
            raise

    @property
    def time_left(self) -> float:
        """How long the lock lasts unless the name is taken away. 0 is final."""
        return self._core.time_left

    @property
    def held(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self._core.held

    @property
    def cause(self) -> Cause | None:
        """Why the lock has ended, or None while it is held."""
        return self._core.cause

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the loss or the release. Returns False if the lock lasts beyond `timeout`."""
        try:
            return self._runner().call(lambda: self._core.wait_lost(timeout))
        except Closed:
            return True

    def release(self) -> None:
        """States that the work has stopped, and waits until the cluster has freed the name.

        It never fails, and any thread may call it, also again. If it is interrupted, or the
        client's timeout passes, the session completes it in the background.
        """
        try:
            self._request_release()
            if _threads.may_wait():  # the garbage collector can close a generator anywhere
                self._runner().call(self._core.release)
        except Closed as error:
            if error.code != "forked":
                self._release_late()
        except BaseException:
            self._request_release()
            raise

    def _request_release(self) -> None:
        for ticket in self._core._tickets:
            ticket.stop("released")
        self._runner().post(self._core._request_release)

    def _release_late(self) -> None:
        for ticket in self._core._tickets:
            if self._session._was_last_lock(ticket):
                run_once(self._session._drop_late)


class Lock(_Guard[AsyncLock]):
    """The blocking form of `AsyncLock`. Nothing interrupts the work: check `held`.

    The object is one grant, and serves one `with` block. That raises `LockLost` instead of
    beginning without the lock.
    """

    set_value = _blocking(AsyncLock.set_value)
    remove_value = _blocking(AsyncLock.remove_value)

    @property
    def guard(self) -> Guard:
        """The operation that guards a batch."""
        return self._core.guard

    @property
    def name(self) -> str:
        """The name that is locked."""
        return self._core.name

    @property
    def token(self) -> int:
        """The fencing token. Each later holder has a higher one."""
        return self._core.token


class LockSet(_Guard[AsyncLockSet]):
    """Several locks that are used like one `Lock`. It is held while all of them are."""

    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token of each name."""
        return self._core.tokens


class Session(_Handle[AsyncSession]):
    """The blocking form of `AsyncSession`."""

    put = _blocking(AsyncSession.put)
    remove = _blocking(AsyncSession.remove)
    set_attributes = _blocking(AsyncSession.set_attributes)
    claim = _blocking(AsyncSession.claim)
    confirm = _blocking(AsyncSession.confirm)

    def lock(self, name: str, wait: float | None = None, *, margin: float | None = None) -> Lock:
        """Waits for the lock on a name, in the order of arrival. Release it, or use `with`.

        Work only while `held` is true. It turns false `margin` (by default ttl / 10) before the
        lease can expire, which is the time that one step of the work may take. An outage prolongs
        the wait; TimeoutError is raised after `wait`, and 0 tries once. A failed or interrupted
        call leaves nothing held. A lock is not reentrant: a second call waits like any other.
        """
        core = self._core._new_lock(AsyncLock, [name], margin)
        return self._acquire(Lock, core, lambda: self._core._lock(core, wait))

    def try_lock(self, name: str, *, margin: float | None = None) -> Lock:
        """As `lock`, but raises `Conflict` unless the name is free, or `Unavailable`."""
        core = self._core._new_lock(AsyncLock, [name], margin)
        return self._acquire(Lock, core, lambda: self._core._try_lock(core))

    def lock_all(
        self, names: Iterable[str], wait: float | None = None, *, margin: float | None = None
    ) -> LockSet:
        """As `lock`, for all of the names or none. `wait` limits the whole call.

        It takes the names in sorted order, so two such calls cannot deadlock.
        """
        core = self._core._new_lock(AsyncLockSet, names, margin)
        return self._acquire(LockSet, core, lambda: self._core._lock(core, wait))

    def _acquire[L: _Guard[Any], G: AsyncGuard](
        self, kind: type[L], core: G, call: Callable[[], Coroutine[Any, Any, G]]
    ) -> L:
        lock = kind(self._runner(), core, self._core)
        try:
            self._runner().call(call)
        except BaseException:  # an interruption can come after the grant
            self._runner().post(core._request_release)
            raise
        return lock

    @property
    def node_id(self) -> int:
        """The random id of the node."""
        return self._core.node_id

    @property
    def incarnation(self) -> int:
        """The current incarnation. It grows each time that the lease is taken again."""
        return self._core.incarnation

    @property
    def time_left(self) -> float:
        """How long the lease lasts at least. It can grow again after it was 0."""
        return self._core.time_left

    @property
    def error(self) -> Error | None:
        """Why the session cannot keep its lease or its names at the moment, or None."""
        return self._core.error

    @property
    def names(self) -> frozenset[str]:
        """The names that the session keeps."""
        return self._core.names


class Leadership(_Handle[AsyncLeadership]):
    """The blocking form of `AsyncLeadership`. Nothing interrupts the work: check `leading`."""

    set_value = _blocking(AsyncLeadership.set_value)
    remove_value = _blocking(AsyncLeadership.remove_value)

    @property
    def guard(self) -> Guard:
        """The operation that guards a batch."""
        return self._core.guard

    @property
    def token(self) -> int:
        """The fencing token. Each later leader has a higher one."""
        return self._core.token

    @property
    def node_id(self) -> int:
        """The node whose lease ends with this leadership."""
        return self._core.node_id

    @property
    def time_left(self) -> float:
        """How long the leadership lasts unless the name is taken away. 0 is final."""
        return self._core.time_left

    @property
    def leading(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self._core.leading

    @property
    def cause(self) -> Cause | None:
        """Why the leadership has ended, or None while it lasts."""
        return self._core.cause

    @property
    def error(self) -> Error | None:
        """Why the leadership cannot be renewed at the moment, or None."""
        return self._core.error

    def report_start(self) -> None:
        """Tells the cluster that the work has started, if `reports_start` was given.

        It never waits. Any thread may call this, also repeatedly.
        """
        self._core.report_start()

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the end of the leadership. Returns False if it lasts beyond `timeout`."""
        try:
            return self._runner().call(lambda: self._core.wait_lost(timeout))
        except Closed:
            return True


class Watch(_Handle[AsyncWatch]):
    """The blocking form of `AsyncWatch`, for one thread."""

    @property
    def entries(self) -> Mapping[str, Entry]:
        """The names, as of the last event that the program has received."""
        return self._core.entries

    @property
    def values(self) -> Mapping[str, Value]:
        """The values, as of the last event that the program has received."""
        return self._core.values

    @property
    def connected(self) -> bool:
        """Whether a replica serves the watch at the moment."""
        return self._core.connected

    @property
    def error(self) -> Error | None:
        """Why no endpoint serves the watch, or None. Meanwhile, `entries` may be outdated."""
        return self._core.error

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        event = self.next()
        if event:
            return event
        raise StopIteration

    def next(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, or None if the watch has ended. May raise TimeoutError."""
        while not self._core._is_over():
            event = self._core._take()
            if event:
                return event
            self._runner().call(lambda: self._core._await_event(timeout))
        return None


class Client(_Facade[AsyncClient]):
    """The blocking form of `AsyncClient`, with the same arguments, for any number of threads.

    After fork(), the child can use the client, and gets its own connections. Sessions,
    leaderships and watches stay with the parent.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | Settings | None = None, *, env_id: int = 1,
        timeout: float = 5.0, separate_writes: bool = False,
    ) -> None:
        self._core = AsyncClient(endpoints, env_id=env_id, timeout=timeout,
                                 separate_writes=separate_writes)
        self._runners: dict[tuple[int, int], Runner] = {}  # by process
        weakref.finalize(self, _close_forgotten, self._core, self._runners).atexit = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends all sessions, watches and connections of this process, and the thread.

        A leadership or lock that is still in use is lost, and is freed when its work has ended.
        """
        self._core._closed = True
        runner = self._runners.get(_system.process())
        if runner:
            runner.close(self._core.close)
            runner.join()

    put = _blocking(AsyncClient.put)
    get = _blocking(AsyncClient.get)
    remove = _blocking(AsyncClient.remove)
    list = _blocking(AsyncClient.list)
    get_value = _blocking(AsyncClient.get_value)
    set_value = _blocking(AsyncClient.set_value)
    remove_value = _blocking(AsyncClient.remove_value)
    list_values = _blocking(AsyncClient.list_values)
    list_values_page = _blocking(AsyncClient.list_values_page)
    batch = _blocking(AsyncClient.batch)
    node = _blocking(AsyncClient.node)
    claim = _blocking(AsyncClient.claim)
    confirm = _blocking(AsyncClient.confirm)
    abort = _blocking(AsyncClient.abort)

    @contextlib.contextmanager
    def session(
        self, *, ttl: float = 10.0, address: str | None = None,
        attributes: Mapping[str, str] | None = None, on_lost: OnLost | None = None,
        on_error: OnError | None = None,
    ) -> Iterator[Session]:
        """Takes a lease of `ttl` for a new node, and removes the node and its names at the end.

        `on_lost(name, error)` is called within `ttl` if another client has replaced or removed a
        name, and if the session cannot register a name again, or complete a put. It then no longer
        keeps that name. `on_error(error)` is called when it stops working, once for each cause.
        Both run in another thread, one call at a time, and may use the session.
        """
        on_lost, on_error = _in_background(on_lost, on_error)
        with self._running(
            lambda scope: AsyncSession(scope, ttl, address, attributes, on_lost, on_error)
        ) as core:
            yield Session(self._runner(), core)

    @contextlib.contextmanager
    def watch(
        self, prefix: str = "", *, name: str | None = None,
        during: Leadership | Lock | LockSet | None = None, exact: bool = False,
        addresses: bool = False, outages: bool = False, values: bool = False,
    ) -> Iterator[Watch]:
        """Follows the names with a prefix, until the leadership or lock `during` ends.

        `exact` or `name` selects one name instead. With `addresses`, entries have the address and
        attributes of their node, and a change of these is a "put" for each of its names. `outages`
        adds the events "disconnected" and "reconnected", and `values` the values with such keys.
        """
        limit = during._core if during else None
        with self._running(
            lambda scope: AsyncWatch(scope, prefix, name, limit, exact=exact,
                                     addresses=addresses, outages=outages, values=values)
        ) as core:
            yield Watch(self._runner(), core)

    @contextlib.contextmanager
    def lead(
        self, name: str, *, ttl: float = 10.0, address: str | None = None,
        wait: float | None = None, margin: float | None = None, on_error: OnError | None = None,
        reports_start: bool = False, role: Role | None = None,
    ) -> Iterator[Leadership]:
        """Waits until this candidate is elected, and resigns at the end.

        Work only while `leading` is true. It turns false `margin` (by default ttl / 10) before
        the lease can expire, which is the time that one step of the work may take. After a crash,
        the name has no leader for `ttl`. An outage prolongs the campaign; TimeoutError is raised
        after `wait`, and 0 tries once. `on_error` is as for a session.

        With `reports_start`, the leader counts as starting until it calls `report_start()`, and
        `callsign move` waits for that.

        With `role="job"`, `callsign drain` waits for the work instead of ending the leadership.
        With `role="service"`, the name reads `down` in `callsign ps` while it has no leader.
        """
        [on_error] = _in_background(on_error)
        with self._leading(lambda scope: AsyncLeadership(
            scope, name, ttl, address, wait, margin, on_error, reports_start, role
        )) as leadership:
            yield leadership

    def elect(
        self, name: str, *, on_elected: Callable[[Leadership], object] | None = None,
        on_ended: Callable[[Leadership], object] | None = None, ttl: float = 10.0,
        address: str | None = None, margin: float | None = None, on_error: OnError | None = None,
        reports_start: bool = False, role: Role | None = None,
    ) -> Election:
        """Campaigns in the background, also after each loss, until it resigns or the client closes.

        `on_elected(leadership)` may start the work and return, or work while `leading` is true.
        When it has returned and the leadership is over for any reason, `on_ended(leadership)` must
        stop the work. Only then is the name freed. Both run in a thread or greenlet of the
        election. If `on_elected` raises, the candidate steps down. The rest is as for `lead`.
        """
        check_options(name, ttl, margin, role)
        if self._core._closed:
            raise Closed("closed", "the client is closed")
        [on_error] = _in_background(on_error)

        def lead(on_candidate: OnCandidate) -> contextlib.AbstractContextManager[Leadership]:
            return self._leading(lambda scope: on_candidate(AsyncLeadership(
                scope, name, ttl, address, None, margin, on_error, reports_start, role
            )))

        return Election(name, lead, on_elected, on_ended)

    @contextlib.contextmanager
    def _leading(self, make: Callable[[Scope], AsyncLeadership]) -> Iterator[Leadership]:
        core = None
        try:
            with self._running(make) as core, core._working():
                yield Leadership(self._runner(), core)
        finally:
            if core is not None and core._outlives_client:
                run_once(core._release_late)

    def _runner(self) -> Runner:
        process = _system.process()
        if process not in self._runners:
            if self._core._closed:
                raise Closed("closed", "the client is closed")
            runner = Runner(self._core._end_sessions)
            self._core._post_log = runner.logs.post
            if self._runners.setdefault(process, runner) is not runner:
                runner.close()  # another thread was faster
            elif self._core._closed:
                runner.close(self._core.close)
        return self._runners[process]

    @contextlib.contextmanager
    def _running[A: Activity](self, make: Callable[[Scope], A]) -> Iterator[A]:
        async def create() -> A:
            return make(self._core._open())

        runner = self._runner()
        activity = runner.call(create)
        try:
            runner.call(activity._start)
            yield activity
        finally:
            try:
                runner.post(activity._request_stop)
            except BaseException:  # of a signal handler
                runner.post(activity._request_stop)
                raise
            if not _threads.is_own():  # the garbage collector can close a generator anywhere
                with contextlib.suppress(Closed):
                    runner.call(activity._stop)


def _in_background(*callbacks: Callable[..., object] | None) -> list[Callable[..., None] | None]:
    """Wraps callbacks so that they run in order, and outside of the client's thread."""
    courier = _threads.Courier()
    return [None if c is None else functools.partial(courier.post, c) for c in callbacks]


def _close_forgotten(core: AsyncClient, runners: Mapping[tuple[int, int], Runner]) -> None:
    runner = runners.get(_system.process())
    if runner:
        runner.close(core.close)
