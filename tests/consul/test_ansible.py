"""Ansible's modules for services and checks, from the collection community.general."""

import json

from consul_host import PARTS, soon
from consul_recipes import WEB_PORT, start_web_server

URL = f"http://127.0.0.1:{WEB_PORT}/"


def changes(host, module, **arguments):
    """Runs a module, which must succeed. Returns whether it reports a change."""
    env = {"LC_ALL": "C.UTF-8", "ANSIBLE_REMOTE_TMP": str(host.directory)}
    output = host.run(PARTS["ansible"] / "ansible", "localhost", "-m",
                      f"community.general.{module}", "-a", json.dumps(arguments), env=env)
    return json.loads(output.partition("=>")[2])["changed"]


def test_the_modules_for_the_agent(host, local):
    start_web_server(host)
    service = {"name": "web", "id": "web1", "address": "127.0.0.1", "service_port": WEB_PORT,
               "meta": {"version": "1"}, "weights": {"passing": 3, "warning": 1}}
    assert changes(host, "consul_agent_service", **service, tags=["blue"])
    assert not changes(host, "consul_agent_service", **service, tags=["blue"])
    assert changes(host, "consul_agent_service", **service, tags=["green"])
    assert changes(host, "consul_agent_check", name="responds", id="http", service_id="web1",
                   http=URL, interval="1s", notes="the front page")
    soon("the check passes", lambda: local.statuses("web") == ["passing"])
    assert local.passing_ports("web", "green") == [WEB_PORT]

    assert changes(host, "consul_agent_check", id="http", state="absent")
    soon("the check is gone", lambda: local.statuses("web") == [])
    assert changes(host, "consul_agent_service", id="web1", state="absent")
    assert not changes(host, "consul_agent_service", id="web1", state="absent")
    soon("the service is gone", lambda: local.passing_ports("web", "green") == [])


def test_the_module_consul(host, local):
    start_web_server(host)
    service = {"service_name": "web", "service_port": WEB_PORT, "tags": ["blue"]}
    assert changes(host, "consul", **service)
    assert not changes(host, "consul", **service)
    assert changes(host, "consul", **service, http=URL, interval="1s")
    soon("the check passes", lambda: local.statuses("web") == ["passing"])
    assert changes(host, "consul", service_name="web", state="absent")
    soon("the service is gone", lambda: local.passing_ports("web", "blue") == [])
