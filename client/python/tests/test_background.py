"""An election in the background calls the program in order, and frees its name afterwards."""

import asyncio
import dataclasses
import queue
import subprocess
import threading

import pytest
from support import LIMIT, command, holder, tickets_on, until

from callsign import Client, Closed, Refused


class Calls(queue.Queue):
    """Records the callbacks, and who has the name when the work stops."""

    def __init__(self, client):
        super().__init__()
        self.callbacks = {
            "on_elected": lambda leader: self.put(("elected", leader.token)),
            "on_ended": lambda leader: self.put(("ended", leader.leading, holder(client, "job"))),
        }

    def next(self):
        return self.get(timeout=LIMIT)


@pytest.fixture
def calls(client):
    return Calls(client)


def test_campaigns_again_after_a_loss_and_after_stepping_down(client, calls):
    with client.elect("job", ttl=600, **calls.callbacks) as election:
        _, first = calls.next()
        assert election.leading and election.token == first
        client.remove("job")
        assert calls.next() == ("ended", False, None)
        _, second = calls.next()
        entry = client.get("job")
        election.step_down()
        assert calls.next() == ("ended", False, entry)
        _, third = calls.next()
        assert first < second < third and not election.wait(0.01)
    assert calls.get_nowait()[0] == "ended" and calls.empty()
    assert election.token is None and holder(client, "job") is None


def test_worker_resigns_and_is_awaited_by_the_callback(client):
    seen = []

    def work():
        until(lambda: seen)[0].resign()
        seen.append(seen[0].leading)

    def on_ended(_):
        worker.join()
        seen.append(holder(client, "job") is not None)

    worker = threading.Thread(target=work)
    election = client.elect("job", ttl=600, on_elected=lambda _: worker.start(), on_ended=on_ended)
    seen.append(election)
    assert election.wait(LIMIT) and seen[1:] == [False, True] and holder(client, "job") is None


def test_candidate_resigns_without_a_callback(shared, env_id, client, calls):
    with client.lead("job", ttl=600):
        with client.elect("job", ttl=600, **calls.callbacks) as election:
            until(lambda: len(tickets_on(shared, "job", env_id)) == 2)
            election.step_down()
            assert not election.leading
        with client.elect("job", ttl=600, **calls.callbacks):
            pass
        until(lambda: len(tickets_on(shared, "job", env_id)) == 1)
    assert calls.empty()


def test_failed_callback_steps_down(client, calls, caplog):
    def fail(leader):
        calls.put(leader.token)
        raise ValueError("no database")

    with client.elect("job", on_elected=fail, on_ended=lambda _: calls.put("ended")):
        first, ended, second = calls.next(), calls.next(), calls.next()
    assert first < second and ended == "ended" and "no database" in caplog.text


def test_closing_the_client_frees_the_name_after_the_work(shared, env_id, client, calls):
    with shared.client(env_id=env_id, timeout=LIMIT) as own:
        election = own.elect("job", ttl=600, **calls.callbacks)
        calls.next()
        entry = client.get("job")
    assert calls.next() == ("ended", False, entry)
    assert election.wait(LIMIT) and holder(client, "job") is None
    with pytest.raises(Closed):
        own.elect("job")


def test_bad_arguments_are_raised(client):
    with pytest.raises(Refused):
        client.elect("job", ttl=0)


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_refused_candidate_reports_it_and_keeps_trying(sandbox, tmp_path):
    def write_token(name, role):
        token = subprocess.check_output(command("token", "create", name, role), text=True)
        (tmp_path / "token").write_text(token)

    write_token("reader", "read")
    settings, errors = dataclasses.replace(sandbox.settings, token_file=tmp_path / "token"), []
    with Client(settings, timeout=LIMIT) as client:
        with client.elect("job", on_error=errors.append) as election:
            assert until(lambda: election.error).code == until(lambda: errors)[0].code
            write_token("writer", "write")
            until(lambda: election.leading)
            assert election.error is None and [error.code for error in errors] == ["forbidden"]


def test_asyncio_cancels_the_work_before_it_frees_the_name(shared, env_id):
    async def main():
        async def work(leader):
            try:
                calls.put_nowait(leader.token)
                await asyncio.Event().wait()
            finally:
                calls.put_nowait("cancelled")

        async def on_ended(leader):
            calls.put_nowait([entry.revision == leader.token for entry in await client.list()])

        calls = asyncio.Queue()
        async with asyncio.timeout(LIMIT), shared.async_client(env_id=env_id) as client:
            election = client.elect("job", ttl=600, on_elected=work, on_ended=on_ended)
            first = await calls.get()
            await client.remove("job")
            assert [await calls.get(), await calls.get()] == ["cancelled", []]
            assert await calls.get() > first
            await asyncio.to_thread(election.resign)
            assert await election.wait() and await client.list() == []
            assert [await calls.get(), await calls.get()] == ["cancelled", [True]]
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())
