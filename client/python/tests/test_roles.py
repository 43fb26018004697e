"""A leader says whether its work is a job or a service."""

import asyncio
import contextlib
import queue
import subprocess

import pytest
from support import LIMIT, command, http_json, spawn, until


def read_singleton(sandbox, env_id):
    [singleton] = http_json(sandbox, f"/api/singletons?name=work&env_id={env_id}")["singletons"]
    return singleton


def lead(sandbox, env_id, role):
    with sandbox.client(env_id=env_id, timeout=LIMIT) as client, client.lead("work", role=role):
        pass


def elect(sandbox, env_id, role):
    terms = queue.Queue()
    with sandbox.client(env_id=env_id, timeout=LIMIT) as client:
        with client.elect("work", role=role, on_elected=terms.put):
            terms.get(timeout=LIMIT)


def lead_async(sandbox, env_id, role):
    async def main():
        async with sandbox.async_client(env_id=env_id, timeout=LIMIT) as client:
            async with client.lead("work", role=role):
                pass

    asyncio.run(main())


def elect_async(sandbox, env_id, role):
    async def main():
        terms = asyncio.Queue()
        async with sandbox.async_client(env_id=env_id, timeout=LIMIT) as client:
            async with client.elect("work", role=role, on_elected=terms.put):
                await asyncio.wait_for(terms.get(), LIMIT)

    asyncio.run(main())


@pytest.mark.parametrize("work", [lead, elect, lead_async, elect_async])
def test_the_role_decides_how_a_name_without_a_leader_reads(shared, env_id, work):
    for role, condition in (None, "free"), ("service", "down"), ("job", "free"):
        work(shared, env_id, role)
        singleton = read_singleton(shared, env_id)
        assert (singleton.get("kind"), singleton["condition"]) == (role, condition)
    with pytest.raises(ValueError, match='"job" or "service"'):
        work(shared, env_id, "daemon")


@pytest.mark.callsign_sandbox(replicas=1)
def test_a_drain_moves_a_service_and_waits_for_a_job(sandbox, own_client, monkeypatch):
    def has_standby(name):
        return http_json(sandbox, f"/api/singletons?name={name}")["singletons"][0]["standby_count"]

    with contextlib.ExitStack() as stack:
        monkeypatch.setenv("CALLSIGN_HOLDER_HOST", "host-a")
        work = stack.enter_context(contextlib.ExitStack())
        job = work.enter_context(own_client.lead("invoices", ttl=600, role="job"))
        service = stack.enter_context(own_client.elect("mailer", ttl=600, role="service"))
        until(lambda: service.leading)
        monkeypatch.setenv("CALLSIGN_HOLDER_HOST", "host-b")
        stack.enter_context(own_client.elect("invoices", ttl=600, role="job"))
        successor = stack.enter_context(own_client.elect("mailer", ttl=600, role="service"))
        until(lambda: has_standby("invoices") and has_standby("mailer"))
        monkeypatch.setenv("CALLSIGN_HOLDER_HOST", "host-a")  # for the next term of `service`
        with spawn(*command("drain", "host-a"), stderr=subprocess.DEVNULL) as drain:
            until(lambda: successor.leading)
            assert job.leading and drain.poll() is None
            work.close()
            assert drain.wait(LIMIT) == 0
