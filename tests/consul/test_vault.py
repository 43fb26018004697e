"""Two servers of Vault store their data, elect the active one, and register through gateways."""

import json
import secrets
from concurrent.futures import ThreadPoolExecutor

import pytest
from consul_host import request, serves, soon

HEALTH = "/v1/sys/health"  # 200 only on the active server
CLIENTS = 128  # as many requests as Vault sends to its storage at a time


class Vault:
    def __init__(self, host, gateway, port):
        self.host = host
        self.port = port
        host.write(f"vault-{port}.hcl", f"""
            disable_mlock = true
            api_addr = "http://127.0.0.1:{port}"
            storage "consul" {{ address = "{gateway.address}" }}
            listener "tcp" {{ address = "127.0.0.1:{port}" tls_disable = true }}
        """)
        self.process = host.start(f"vault-{port}", "vault", "server", f"-config=vault-{port}.hcl")
        soon("Vault listens", lambda: request(port, "GET", HEALTH).status)

    def run(self, *words):
        return self.host.run("vault", *words, env={"VAULT_ADDR": f"http://127.0.0.1:{self.port}"})

    def call(self, method, route, body=None):
        """Requires success at the first attempt."""
        headers = {"X-Vault-Token": self.host.env["VAULT_TOKEN"]}
        response = request(self.port, method, f"/v1/{route}", body, headers)
        assert response.status == 200, response
        return response.body

    def is_active(self):
        return serves(self.port, HEALTH)


def start_servers(host, first, second):
    """Returns the active server and its standby."""
    active = Vault(host, first, 8210)
    standby = Vault(host, second, 8220)
    keys = json.loads(
        active.run("operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"))
    host.env["VAULT_TOKEN"] = keys["root_token"]
    active.run("operator", "unseal", keys["unseal_keys_hex"][0])
    soon("the first server is active", active.is_active)
    standby.run("operator", "unseal", keys["unseal_keys_hex"][0])
    return active, standby


@pytest.mark.calm
def test_concurrent_clients_create_tokens_that_the_standby_knows(host, first, second):
    def create_token(_):
        return active.call("POST", "auth/token/create", {"ttl": "1h"})["auth"]["accessor"]

    def look_up(accessor):
        found = standby.call("POST", "auth/token/lookup-accessor", {"accessor": accessor})
        return found["data"]["accessor"]

    active, standby = start_servers(host, first, second)
    before = active.call("LIST", "auth/token/accessors")["data"]["keys"]
    with ThreadPoolExecutor(CLIENTS) as clients:
        created = list(clients.map(create_token, range(4 * CLIENTS)))
        active.process.terminate()
        soon("the standby is active", standby.is_active)
        assert list(clients.map(look_up, created)) == created
    listed = standby.call("LIST", "auth/token/accessors")["data"]["keys"]
    assert sorted(listed) == sorted(before + created)


@pytest.mark.slow
def test_the_standby_takes_over_with_a_large_secret(host, sandbox, first, second):
    active, standby = start_servers(host, first, second)
    secret = secrets.token_hex(130 * 1024)
    host.write("secret", secret)
    active.run("secrets", "enable", "kv")
    active.run("kv", "put", "kv/large", "text=@secret")
    soon("it is registered", lambda: second.passing_ports("vault", "active") == [active.port])
    assert not standby.is_active()

    active.process.kill()
    sandbox("kill", "leader")
    soon("the standby is active", standby.is_active)
    assert standby.run("kv", "get", "-field=text", "kv/large") == secret
