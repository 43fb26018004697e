"""Two servers of Vault store their data, elect the active one, and register through gateways."""

import json
import secrets

import pytest
from consul_host import request, serves, soon

HEALTH = "/v1/sys/health"  # 200 only on the active server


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

    def is_active(self):
        return serves(self.port, HEALTH)


@pytest.mark.slow
def test_the_standby_takes_over_with_a_large_secret(host, sandbox, first, second):
    active = Vault(host, first, 8210)
    standby = Vault(host, second, 8220)
    keys = json.loads(
        active.run("operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"))
    host.env["VAULT_TOKEN"] = keys["root_token"]
    active.run("operator", "unseal", keys["unseal_keys_hex"][0])
    soon("the first server is active", active.is_active)
    standby.run("operator", "unseal", keys["unseal_keys_hex"][0])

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
