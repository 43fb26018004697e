"""Forks, signals, threads, and the programs."""

import gc
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support import DRIVER, LIMIT, command, holder, run_python, spawn, until

from callsign import Closed, OutcomeUnknown, Unavailable

EXAMPLE = Path(__file__).parents[1] / "example.py"


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_child_leaves_everything_of_the_parent_alone(sandbox):
    assert run_python("""if True:
        import gc, os, sys, warnings, callsign
        warnings.simplefilter("ignore", DeprecationWarning)
        with (callsign.Client(timeout=60) as client, client.session(ttl=600) as session,
              client.lead("job", ttl=600) as leader, client.watch("w/") as watch):
            watch.next()
            session.put("parent")
            lock = session.lock("lock")
            if os.fork() == 0:
                assert not lock.held and lock.wait_lost()
                lock.release()
                assert not leader.leading and leader.wait_lost() and session.time_left == 0
                for call in watch.next, lambda: session.put("x"), lambda: session.lock("x"):
                    try:
                        call()
                    except callsign.Closed as error:
                        print(error.code)
                with client.session() as own:
                    own.put("w/child")
                gc.collect()
                sys.exit()
            assert os.wait()[1] == 0 and leader.leading and lock.held
            print(watch.next().kind, watch.next().kind, *(e.name for e in client.list()))
    """).split() == ["forked", "forked", "forked", "put", "remove", "job", "lock", "parent"]


@pytest.mark.callsign_sandbox(replicas=1)
def test_child_of_an_event_loop(sandbox):
    assert run_python("""if True:
        import asyncio, gc, multiprocessing, callsign
        client = callsign.AsyncClient(timeout=60)

        async def child():
            async with client:
                await client.put("child", 1, 1)
            gc.collect()

        async def parent():
            async with client, client.session(ttl=600) as session:
                await session.put("parent")
                context = multiprocessing.get_context("fork")
                process = context.Process(target=lambda: asyncio.run(child()))
                process.start()
                process.join()
                print(*(entry.name for entry in await client.list()))

        asyncio.run(parent())
    """).split() == ["child", "parent"]


@pytest.mark.callsign_sandbox(replicas=1)
def test_example_and_ctrl_c(sandbox, own_client):
    def start(name):
        return spawn(sys.executable, EXAMPLE, name, f"{name}:1", stderr=subprocess.DEVNULL,
                     preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))

    def await_line(process, end):
        return next(int(line.split()[0]) for line in process.stdout if line.endswith(end + "\n"))

    def interrupt(process):
        process.send_signal(signal.SIGINT)
        assert process.wait(LIMIT) == -signal.SIGINT

    with start("a") as first:
        token = await_line(first, "synced ['workers/a']")
        with start("b") as second, start("c") as third:
            await_line(first, "put ['workers/a', 'workers/b', 'workers/c']")
            interrupt(third)  # while it campaigns
            await_line(first, "remove ['workers/a', 'workers/b']")
            interrupt(first)  # while it waits for an event
            assert await_line(second, "['workers/b']") > token
            assert own_client.get("workers/b", address=True).address == "b:1"


def test_example_is_short_and_in_the_readme():
    assert len(EXAMPLE.read_text().splitlines()) <= 25
    assert EXAMPLE.read_text() in EXAMPLE.with_name("README.md").read_text()


@pytest.mark.callsign_sandbox(replicas=1)
def test_counter_of_the_readme_continues_after_a_move(sandbox, own_client):
    readme = EXAMPLE.with_name("README.md").read_text()
    program = re.search(r'```python\n("""Counts .*?)```', readme, re.S)[1]

    def run_command(*words):
        return subprocess.check_output(command(*words, "--timeout", LIMIT), text=True)

    with spawn(sys.executable, "-c", program) as first:
        assert first.stdout.readline() == "1\n"
        with spawn(sys.executable, "-c", program) as second:
            until(lambda: '"standby_count":1' in run_command("ps", "--json"))
            run_command("move", "counter")
            first.terminate()
            steps = [1, *map(int, first.stdout), int(second.stdout.readline())]
    assert steps == list(range(1, len(steps) + 1))
    assert int(own_client.get_value("count").data) >= steps[-2]


@pytest.mark.callsign_sandbox(replicas=1)
def test_driver(sandbox, own_client):
    def drive(*arguments):
        return subprocess.check_output([sys.executable, DRIVER, *arguments], text=True).strip()

    assert drive("put", "a", "1", "2") == f"ok 1 2 {own_client.get('a').revision}"
    assert drive("put", "a", "1", "3", "if-absent") == "refused name_taken"
    assert drive("get", "b") == "not_found"


def test_close_ends_the_calls_of_other_threads(shared, env_id, client):
    def follow():
        with other.session() as session, other.watch("none/") as watch:
            session.put("ready")
            return list(watch)

    with ThreadPoolExecutor() as pool, shared.client(env_id=env_id, timeout=LIMIT) as other:
        waiting, following = pool.submit(other.get, "never", wait=30), pool.submit(follow)
        until(lambda: holder(client, "ready"))
    assert isinstance(waiting.exception(), Unavailable | Closed)
    assert isinstance(following.exception(), None | Closed | OutcomeUnknown)
    assert holder(client, "ready") is None
    with pytest.raises(Closed):
        other.get("a")


def test_forgotten_client_ends_its_thread(shared):
    shared.client(timeout=LIMIT).list("none/")
    gc.collect()  # the fixture `isolation` waits for the end of the thread
