"""A leader reports that its work has started. tests/conformance covers the blocking `lead`."""

import asyncio
import queue

from support import LIMIT, http_json, until


def read_work(sandbox, env_id):
    [singleton] = http_json(sandbox, f"/api/singletons?name=job&env_id={env_id}")["singletons"]
    return singleton["holder"]["work"]


def start_work(sandbox, env_id, leader):
    assert read_work(sandbox, env_id) == "pending"
    leader.report_start()
    until(lambda: read_work(sandbox, env_id) == "worked")


def test_an_async_leader_reports_from_another_thread(shared, env_id):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as client:
            async with client.lead("job", ttl=600, reports_start=True) as leader:
                await asyncio.to_thread(start_work, shared, env_id, leader)
        return leader

    asyncio.run(main()).report_start()  # its loop is closed


def test_each_term_of_an_election_reports_its_own_start(shared, env_id, client):
    terms = queue.Queue()
    with client.elect("job", on_elected=terms.put, ttl=600, reports_start=True):
        first = terms.get(timeout=LIMIT)
        start_work(shared, env_id, first)
        client.remove("job")
        second = terms.get(timeout=LIMIT)
        first.report_start()
        start_work(shared, env_id, second)


def test_each_term_of_an_async_election_reports_its_own_start(shared, env_id):
    async def main():
        terms = asyncio.Queue()
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as client:
            async with client.elect("job", on_elected=terms.put, ttl=600, reports_start=True):
                first = await terms.get()
                await asyncio.to_thread(start_work, shared, env_id, first)
                await client.remove("job")
                second = await terms.get()
                first.report_start()
                await asyncio.to_thread(start_work, shared, env_id, second)

    asyncio.run(asyncio.wait_for(main(), LIMIT))
