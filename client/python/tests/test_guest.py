"""The client does not disturb the program, and the program cannot starve the client."""

import asyncio
import resource
import signal
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import LIMIT, by_name, end_lease, run_python, spawn, tickets_on, until

from callsign import AsyncClient, Client, Conflict, Error, NotFound

GEVENT = "from gevent import monkey; monkey.patch_all(); import gevent\n"


@pytest.fixture
def program(shared, env_id):
    """Completes the source of a program with `connect`, which takes the class of a client."""
    return lambda source: f"""if True:
        import asyncio, atexit, gc, os, signal, sys, threading, time, callsign
        def connect(kind=callsign.Client):
            return kind({by_name(shared).endpoints!r}, env_id={env_id}, timeout={LIMIT})
{source}"""


def names(client):
    return [entry.name for entry in client.list()]


def test_plugin_imports_nothing_heavy():
    assert run_python("""if True:
        import sys, pytest
        before = set(sys.modules)
        import callsign.pytest_plugin
        print(*{"httptools", "msgspec", "yarl", "ssl", "asyncio"} & (set(sys.modules) - before))
        from callsign import *
    """) == "\n"


@pytest.mark.parametrize("block", [
    "client.session()",
    "client.session() as session, session.lock('a')",
    "client.lead('a')",
    "client.watch()",
    "client",
])
def test_exit_within_a_generator_with_lazy_imports(program, monkeypatch, block):
    monkeypatch.setenv("PYTHON_LAZY_IMPORTS", "all")
    run_python(program(f"""
        client = connect()
        def work():
            with {block}:
                yield
        steps = work()
        next(steps)
    """))


def test_gevent_with_several_clients(program, client):
    assert run_python(GEVENT + program("""
        with connect() as one, connect() as two, one.session(ttl=2) as session, two.lead("job"):
            waiting = gevent.spawn(two.get, "a", wait=30)
            gevent.joinall([gevent.spawn(session.put, name) for name in "abc"], raise_error=True)
            print(waiting.get().name)
            with gevent.Timeout(0.01, False):
                one.get("never", wait=30)
            while session.time_left > 1.5:  # this greenlet never yields
                pass
            while session.time_left < 1.6:
                pass
            print(*signal.pthread_sigmask(signal.SIG_BLOCK, ()))
            print(asyncio.run(asyncio.sleep(0, "ok")))
        files = len(os.listdir("/proc/self/fd"))
        for _ in range(20):
            with connect() as other:
                other.list()
        print(len(os.listdir("/proc/self/fd")) < files + 10)
    """)).split() == ["a", "ok", "True"]
    assert names(client) == []


def test_gevent_runs_callbacks_in_the_thread_of_the_program(program, shared):
    source = GEVENT + program("""
        import logging, queue
        logging.basicConfig(filename=os.devnull)
        lost = queue.Queue()
        def on_lost(name, error):
            lost.put((client.get(name).node_id, threading.get_native_id() == os.getpid()))
        with connect() as client, client.session(ttl=1, on_lost=on_lost) as session:
            session.put("a")
            client.put("a", 7, 1)
            print(session.node_id, flush=True)
            while lost.empty():
                time.sleep(0.02)
            print(*lost.get())
    """)
    with spawn(sys.executable, "-c", source) as process:
        end_lease(shared, int(process.stdout.readline()))
        assert process.stdout.read() == "7 True\n"


def test_gevent_signal_handler_can_close_the_client(program, client):
    source = GEVENT + program("""
        with connect() as client, client.session(ttl=600) as session, client.watch("w/") as watch:
            signal.signal(signal.SIGTERM, lambda *_: client.close())
            print(session.put("a").name, flush=True)
            try:
                list(watch)
            except callsign.Closed:
                pass
    """)
    with spawn(sys.executable, "-c", source) as process:
        assert process.stdout.readline() == "a\n"
        process.send_signal(signal.SIGTERM)
        assert process.wait(LIMIT) == 0
    assert names(client) == []


@pytest.mark.parametrize("prelude", ["", GEVENT], ids=["plain", "gevent"])
def test_a_signal_that_interrupts_no_wait_is_handled(program, client, shared, env_id, prelude):
    """Another thread receives the signal. One that arrives just before the wait does not
    interrupt it either."""
    source = prelude + program("""
        from callsign._green import original
        original("_thread", "start_new_thread")(original("time", "sleep"), (600,))
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
        with connect() as client, client.session(ttl=600) as session:
            session.lock("job")
    """)
    with client.lead("job"), spawn(sys.executable, "-c", source) as process:
        until(lambda: len(tickets_on(shared, "job", env_id)) == 2)
        process.send_signal(signal.SIGTERM)
        assert process.wait(LIMIT) == 7


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_gevent_after_a_fork_still_verifies_certificates(sandbox):
    assert run_python("""if True:
        import dataclasses, os, ssl, warnings, callsign
        warnings.simplefilter("ignore")
        settings = callsign.Settings.load()
        wrong = dataclasses.replace(settings, ca=ssl.get_default_verify_paths().cafile)
        client, other = callsign.Client(timeout=60), callsign.Client(wrong, timeout=60)
        client.put("a", 1, 1)
        if os.fork():
            raise SystemExit(os.wait()[1] != 0)
        from gevent import monkey
        monkey.patch_all()
        print(client.get("a").name)
        try:
            other.get("a")
        except callsign.Unavailable as error:
            print("certificate" in error.message)
    """).split() == ["a", "True"]


def test_gevent_patches_a_process_with_a_running_client(program, client):
    """As the worker of gunicorn does after the hook post_fork."""
    assert run_python(program("""
        import warnings
        warnings.simplefilter("ignore")
        with connect() as client, client.session(ttl=600) as session:
            from gevent import monkey, spawn
            monkey.patch_all()
            waiting = spawn(client.get, "a", wait=30)
            time.sleep(0)
            session.put("a")
            print(waiting.get().name)
        time.sleep(0.1)  # an error at the end of the thread would be printed
    """)) == "a\n"
    assert names(client) == []


def test_worker_thread_after_the_main_thread(program, client):
    assert run_python(program("""
        def work():
            threading.main_thread().join()
            with client.session() as session:
                print(session.put("a").name)
        client = connect()
        threading.Thread(target=work).start()
    """)) == "a\n"


def test_busy_default_executor(shared, env_id):
    async def main():
        loop, done = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        loop.run_in_executor(None, done.wait)
        try:
            async with AsyncClient(by_name(shared), env_id=env_id, timeout=LIMIT) as client:
                async with client.lead("job", wait=LIMIT) as leader:
                    assert leader.leading
        finally:
            done.set()

    asyncio.run(main())


@pytest.mark.callsign_sandbox(replicas=1)
def test_last_addresses_serve_while_dns_hangs(sandbox, own_client, monkeypatch):
    entry, done = own_client.put("a", 1, 1), threading.Event()
    monkeypatch.setattr("callsign._resolver._FRESH", 0)
    with Client(by_name(sandbox), timeout=LIMIT) as client:
        client.get("a")
        sandbox.restart(1)
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: done.wait(LIMIT) and [])
        assert client.get("a") == entry
        done.set()


def test_finalizers_in_the_thread_of_the_client(program, client):
    assert run_python(program("""
        def hold():
            try:
                with connect() as own, client.session(ttl=600) as session, client.watch():
                    session.put("dropped"), own.list()
                    yield
            finally:
                try:
                    client.list()
                except callsign.Error as error:
                    print(error.code)
        gc.disable()
        with connect() as client, client.watch() as watch:
            watch.next()
            cycle = [hold()]
            cycle.append(cycle)
            next(cycle[0])
            del cycle
            client._runner().post(gc.collect)
            print(watch.next().kind, watch.next().kind)
    """)).split() == ["own_thread", "put", "remove"]


def test_exit_ends_sessions_but_no_leadership_that_may_work(program, client):
    assert run_python("import atexit; atexit.register(lambda: print(len(client.list())))\n"
                      + program("""
        def hold():
            with client.session(ttl=600) as session, client.watch():
                yield session.put("session")
        def lead():
            with client.lead("job", ttl=600):
                threading.Event().wait()
        client = connect()
        held = hold()
        next(held)
        threading.Thread(target=lead, daemon=True).start()
        client.get("job", wait=30)
    """)) == "1\n"
    assert names(client) == ["job"]


@pytest.mark.parametrize("ended", [False, True])
def test_exit_keeps_the_node_of_a_lock_that_may_work(program, client, ended):
    run_python(program(f"""
        def hold():
            with client.session(ttl=600) as session:
                session.put("name")
                locks.append(session.lock("lock"))
                threading.Event().wait()
        client, locks = connect(), []
        threading.Thread(target=hold, daemon=True).start()
        while not locks:
            time.sleep(0.02)
        if {ended}:
            locks[0].release()
    """))
    assert names(client) == ([] if ended else ["lock", "name"])


def test_collector_releases_a_block_but_no_lock_that_may_work(program, client):
    assert run_python(program("""
        def hold():
            with client.session(ttl=600) as session, session.lock("block"):
                yield session.lock("kept")
        gc.disable()
        with connect() as client:
            cycle = [hold()]
            cycle.append(cycle)
            lock = next(cycle[0])
            del cycle
            client._runner().post(gc.collect)
            print(lock.wait_lost(60))
        """)) == "True\n"
    assert names(client) == ["kept"]


def test_gevent_with_locks_and_an_election(program, client):
    assert run_python(GEVENT + program("""
        def count():
            with session.lock("a"):
                value = counter[0]
                gevent.sleep(0.001)
                counter[0] = value + 1
        def on_elected(leader):
            print(threading.get_native_id() == os.getpid())
            election.resign()
        counter = [0]
        with connect() as client, client.session(ttl=600) as session:
            with session.lock("a"), gevent.Timeout(0.05, False):
                session.lock("a")
            gevent.joinall([gevent.spawn(count) for _ in range(20)], raise_error=True)
            election = client.elect("job", on_elected=on_elected)
            print(election.wait(), *counter)
    """)).split() == ["True", "True", "20"]
    assert names(client) == []


def test_asyncio_run_releases_a_lock_after_its_work(shared, env_id, client):
    seen, tasks = [], []

    async def serve(own, locked):
        async with own, own.session(ttl=600) as session, session.lock("a") as lock:
            try:
                locked.set()
                await asyncio.Event().wait()
            finally:
                seen.append((await own.get("a")).revision == lock.token and lock.held)

    async def main():
        own, locked = shared.async_client(env_id=env_id, timeout=LIMIT), asyncio.Event()
        tasks.append(asyncio.create_task(serve(own, locked)))
        await locked.wait()

    asyncio.run(main())
    assert seen == [True] and names(client) == []


def test_asyncio_run_releases_names_after_the_work(shared, env_id, client):
    seen, tasks = [], []

    async def serve(own):
        async with own, own.session(ttl=600) as session, own.lead("job", ttl=600) as leader:
            try:
                await session.put("a")
                await asyncio.Event().wait()
            finally:
                await session.remove("a")
                seen.append(leader.leading and (await own.get("job")).revision == leader.token)

    async def forget(own):
        async with own.session(ttl=600) as session:
            await session.put("b")
            await asyncio.Event().wait()

    async def main():
        own = shared.async_client(env_id=env_id, timeout=LIMIT)
        tasks.extend(map(asyncio.create_task, (serve(own), forget(own))))
        await asyncio.gather(own.get("a", wait=30), own.get("b", wait=30))

    asyncio.run(main())
    assert seen == [True] and names(client) == []


def test_leader_that_outlives_its_client_is_released_after_its_work(shared, env_id, client):
    seen, tasks = [], []

    async def serve(own, elected):
        async with own.lead("job", ttl=600):
            try:
                elected.set()
                await asyncio.Event().wait()
            finally:
                seen.append(names(client))

    async def main():
        elected = asyncio.Event()
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
            tasks.append(asyncio.create_task(serve(own, elected)))
            await elected.wait()

    asyncio.run(main())
    assert seen == [["job"]] and names(client) == []


def test_cancelling_all_tasks_does_not_interrupt_a_release(shared, env_id, client):
    async def main(iterations):
        async def serve():
            async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
                async with own.session(ttl=600) as session, own.lead("job", ttl=600):
                    await session.put("a")
                    leaving.set()

        leaving = asyncio.Event()
        task = asyncio.create_task(serve())
        await leaving.wait()
        for _ in range(iterations):
            await asyncio.sleep(0)
        return task

    for iterations in range(16):
        asyncio.run(main(iterations))
        assert names(client) == []


def test_close_gives_waiting_calls_an_error_of_the_package(shared, env_id):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
            calls = [asyncio.create_task(own.get("never", wait=30)) for _ in range(3)]
            await own.list()
        return await asyncio.gather(*calls, return_exceptions=True)

    assert all(isinstance(result, Error) for result in asyncio.run(main()))


def test_waits_beyond_the_limit_get_their_results(shared, env_id, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (8, 8))

    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
            entry = await own.put("present", 1, 1)
            held = [asyncio.create_task(own.get("last", wait=30)) for _ in range(2)]
            later = asyncio.create_task(own.get("later", wait=30))
            claim = await own.claim("later", 1, ttl=600)
            assert await own.get("present", wait=1) == entry
            assert await own.claim("present", 1, wait=1) == entry
            with pytest.raises(NotFound):
                await own.get("absent", wait=0.1)
            with pytest.raises(Conflict, match="name_claimed"):
                await own.claim("later", 2, wait=0.1)
            assert await own.confirm(claim, 1) == await later
            assert [await own.put("last", 1, 1)] * 2 == await asyncio.gather(*held)

    asyncio.run(main())


@pytest.mark.timeout(9 * LIMIT)
def test_many_requests_need_few_descriptors_and_delay_no_heartbeat(program):
    """The program needs several seconds of CPU time, which takes minutes on a busy machine."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert run_python(program(f"""
        import resource
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, {hard}))
        async def await_name(client):
            while True:
                try:
                    return await client.get("late", wait=30)
                except callsign.NotFound:
                    pass
        async def renew(session):
            renewed = session._renewed
            session._heartbeat_due.set()  # asks for a heartbeat
            while session._renewed == renewed:
                await asyncio.sleep(0.02)
        async def main():
            async with connect(callsign.AsyncClient) as client, client.session(ttl=600) as session:
                waits = asyncio.gather(*(await_name(client) for _ in range(1100)))
                await session.put("a")
                print(len(await asyncio.gather(*(client.get("a") for _ in range(1500)))))
                await renew(session)  # its connection closes if the lookups take 15 s
                files = []
                try:
                    while True:
                        files.append(os.dup(0))
                except OSError:
                    await renew(session)
                for file in files:
                    os.close(file)
                await session.put("late")
                print(len(await waits))
        asyncio.run(main())
    """), timeout=8 * LIMIT).split() == ["1500", "1100"]
