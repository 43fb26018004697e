"""Patroni runs two PostgreSQL servers with consul/examples/patroni.yml."""

import re

import pytest
from consul_host import CONTAINER, EXAMPLES, request, soon, throughout
from consul_recipes import commands, dig, start_dns, with_resolver

pytestmark = pytest.mark.slow

RECIPE = EXAMPLES / "patroni.yml"
TTL_S = 20  # of the recipe


class Member:
    def __init__(self, host, gateway, number):
        self.host = host
        self.name = f"pg{number}"
        self.address = f"127.0.1.{number}"
        self.api_port = 8000 + number
        self.env = {
            "PATRONI_SCOPE": "pg",
            "PATRONI_NAME": self.name,
            "PATRONI_CONSUL_HOST": gateway.address,
            "PATRONI_RESTAPI_LISTEN": f"127.0.0.1:{self.api_port}",
            "PATRONI_RESTAPI_CONNECT_ADDRESS": f"127.0.0.1:{self.api_port}",
            "PATRONI_RESTAPI_USERNAME": "admin",
            "PATRONI_RESTAPI_PASSWORD": "api",
            "PATRONI_POSTGRESQL_LISTEN": f"{self.address}:5432",
            "PATRONI_POSTGRESQL_CONNECT_ADDRESS": f"{self.address}:5432",
            "PATRONI_POSTGRESQL_DATA_DIR": str(host.directory / self.name),
            "PATRONI_POSTGRESQL_PGPASS": str(host.directory / f"{self.name}.pgpass"),
            "PATRONI_SUPERUSER_PASSWORD": "super",
            "PATRONI_REPLICATION_PASSWORD": "replication",
        }
        self.start()

    def start(self):
        self.process = self.host.start(self.name, *CONTAINER, "patroni", RECIPE, env=self.env)

    def control(self, *words):
        return self.host.run("patronictl", "-c", RECIPE, *words, env=self.env)

    def sql(self, statement):
        """The result, or None after an error."""
        address = f"postgresql://postgres:super@{self.address}"
        done = self.host.attempt("psql", "-At", "-c", statement, address)
        return done.stdout.strip() if done.returncode == 0 else None

    def is_primary(self):
        return self.sql("select pg_is_in_recovery()") == "f"

    def follows(self):
        status, cluster = request(self.api_port, "GET", "/cluster")
        if status != 200:
            return False
        states = {one["name"]: (one["role"], one.get("state")) for one in cluster["members"]}
        return states.get(self.name) == ("sync_standby", "streaming")


def primaries(gateway):
    status, instances = gateway.send("GET", "health/service/pg?passing&tag=primary")
    if status != 200:
        return None
    return [instance["Service"]["Address"] for instance in instances]


def wait(what, condition):
    soon(what, condition, interval=1)  # most conditions start two processes


@pytest.fixture
def pg1(host, first):
    member = Member(host, first, 1)
    wait("pg1 is primary", member.is_primary)
    return member


@pytest.fixture
def pg2(host, second, pg1):
    member = Member(host, second, 2)
    wait("pg2 follows", member.follows)
    return member


def test_failover_while_replicas_fail(sandbox, second, pg1, pg2):
    assert pg1.sql("create table t as select 7 as n") == "SELECT 1"
    wait("pg1 is registered", lambda: primaries(second) == [pg1.address])

    sandbox("kill", "leader")
    throughout(TTL_S + 2, "pg1 remains primary", pg1.is_primary)
    sandbox("heal")

    pg1.process.kill()
    sandbox("pause", "leader")
    wait("pg2 is primary", pg2.is_primary)
    assert pg2.sql("select n from t") == "7"
    wait("pg2 is registered", lambda: primaries(second) == [pg2.address])
    sandbox("heal")

    pg1.start()
    wait("pg1 follows", pg1.follows)


def test_a_primary_steps_down_without_its_gateway_or_a_majority(sandbox, first, pg1, pg2):
    first.freeze()
    wait("pg1 steps down", lambda: not pg1.is_primary())
    assert not pg2.is_primary()
    wait("pg2 is primary", pg2.is_primary)
    assert not pg1.is_primary()
    first.thaw()
    wait("pg1 follows", pg1.follows)

    sandbox("lose-quorum")
    wait("pg2 steps down", lambda: not pg2.is_primary())
    assert not pg1.is_primary()
    sandbox("heal")
    wait("there is a primary again", lambda: pg1.is_primary() or pg2.is_primary())


def test_patronictl_switches_over_and_edits_the_configuration(pg1, pg2):
    assert re.search("pg2 .* Sync Standby .* streaming", pg1.control("list"))
    assert "Successfully" in pg1.control("switchover", "--leader=pg1", "--candidate=pg2", "--force")
    wait("pg1 follows", pg1.follows)
    assert pg2.is_primary()

    pg1.control("edit-config", "--force", "--quiet", "--pg", "work_mem=8MB")
    wait("pg2 has the setting", lambda: pg2.sql("show work_mem") == "8MB")


def test_the_name_of_the_primary_follows_a_switchover(host, local, pg1, pg2):
    start_dns(host)
    [query] = commands("Patroni")
    psql = [*with_resolver(host), "sh", "-c", query]

    def reaches(member):
        return host.attempt(*psql, env={"PGPASSWORD": "super"}).stdout == f"{member.address}\n"

    wait("psql reaches pg1", lambda: reaches(pg1))
    wait("pg2 is the replica", lambda: dig(host, "replica.pg") == [pg2.address])

    assert "Successfully" in pg1.control("switchover", "--leader=pg1", "--candidate=pg2", "--force")
    wait("only pg2 has the name", lambda: dig(host, "master.pg") == [pg2.address])
    wait("psql reaches pg2", lambda: reaches(pg2))
    assert pg2.is_primary()
    wait("pg1 is the replica", lambda: dig(host, "replica.pg") == [pg1.address])
