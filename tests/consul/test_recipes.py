"""The recipes for definitions in files and for script checks."""

import signal

from consul_host import signal_group, soon
from consul_recipes import WEB_PORT, commands, copy_examples, start_web_server


def test_a_definition_is_registered_edited_and_removed(host, local):
    register, deregister = commands("Definitions in files")
    copy_examples(host)
    host.run("sh", "-c", register)
    soon("it is critical", lambda: local.statuses("web") == ["critical"])
    start_web_server(host)
    soon("it passes", lambda: local.passing_ports("web", "blue") == [WEB_PORT])

    host.write("web.hcl", host.read("web.hcl").replace("blue", "green"))
    host.run("sh", "-c", register)
    soon("it has the new tag", lambda: local.passing_ports("web", "green") == [WEB_PORT])
    assert local.passing_ports("web", "blue") == []

    host.run("sh", "-c", deregister)
    soon("it is gone", lambda: local.send("GET", "catalog/service/web") == (200, []))


def test_a_script_decides_the_status(host, local):
    def expect(script, status):
        host.write("next", f"#!/bin/sh\n{script}\n")
        host.run("sh", "-c", "chmod +x next && mv next check-queue")
        soon(f"'{script}' is {status}", lambda: local.statuses("queue") == [status])

    def has_expired():
        return "TTL" in local.send("GET", "agent/checks").body["queue-script"]["Output"]

    register, report = commands("Script checks")
    copy_examples(host)
    host.run("sh", "-c", register)
    reporter = host.start("script-check", "sh", "-c", report)
    expect("exit 0", "passing")
    expect("exit 2", "critical")
    assert not has_expired()
    expect("exit 1", "warning")
    expect("sleep 600", "critical")
    assert not has_expired()
    expect("exit 0", "passing")

    signal_group(reporter, signal.SIGKILL)
    soon("the TTL runs out", lambda: local.statuses("queue") == ["critical"])
    assert has_expired()
