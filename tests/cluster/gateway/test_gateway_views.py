"""The console, and the command on a terminal, show keys and services instead of stored records."""

import base64
import json
import re

import pytest

import api
import certs
import cluster as clusters
import stored
from command import UNAVAILABLE, callsign
from helpers.browser import (
    HOSTILE,
    await_text,
    check_fits,
    look_at,
    rows,
    screenshot,
    sign_in,
    text,
)
from helpers.holders import acquire, lease, shown

RECORD = re.compile(r"[\x00-\x08\x0b-\x1f]|\\(x|u00)1[EF]|\b\d{19}\b")


@pytest.fixture
def replica(new_cluster):
    return new_cluster(1).start().wait_ready()[1]


@pytest.fixture
def gateway(replica, new_gateway):
    return new_gateway([replica], "--node-name", "db-17", "--advertise", "127.0.0.17")


def register(gateway, name, number, status="passing", **fields):
    check = {"Name": "ready", "TTL": "1h", "Status": status}
    body = {"Name": name, "ID": f"{name}-{number}", "Port": 80, "Check": check, **fields}
    assert gateway.ask("PUT", "agent/service/register", body).status == 200


def end_gateway(replica, gateway, host):
    gateway.kill()
    revoke_leases(replica, host)


def revoke_leases(replica, host):
    """Those of a dead gateway would take 20 s to expire."""
    for node in replica.ask("GET", "/api/nodes?state=up").json()["nodes"]:
        if node["attributes"].get("consul.node") == host:
            assert replica.ask("DELETE", f"/api/nodes/{node['node_id']}").status == 200


def set_operation(key, data):
    return {"op": "set", "key": key, "value": base64.b64encode(data.encode()).decode()}


def write(replica, operations):
    for i in range(0, len(operations), 100):
        response = replica.ask("POST", "/api/batch", {"ops": operations[i:i + 100]})
        assert response.status == 200, response


def wait_for_table(page, identifier, columns, expected):
    def has_rows():
        return [[row[c] for c in columns] for row in rows(page, identifier)] == expected

    try:
        clusters.eventually(f"the table {identifier} is {expected}", has_rows)
    except AssertionError as error:
        seen = page.execute_script("return document.body.innerText")
        pytest.fail(f"{error}\nbrowser's log: {page.get_log('browser')}\npage: {seen[:4000]}")


def assert_no_records(page, replica):
    assert RECORD.search(page.execute_script("return document.body.innerText")) is None
    for words in "list", "value list", "node list", "service list", "history leader":
        assert RECORD.search("\n".join(shown(replica, *words.split()))) is None


def test_a_hundred_instances_and_a_dead_host(browser, replica, gateway, new_gateway):
    other = new_gateway([replica], "--node-name", "db-18", "--advertise", "127.0.0.18")
    for number in range(97):
        register(gateway, "web", number)
    register(gateway, "cache", 1, "warning")
    register(gateway, "pg", 1, Tags=["primary"])
    register(other, "pg", 2, Tags=["replica"])
    assert gateway.put("app/bundle", b"x" * 100000)
    look_at(browser, replica)
    cache, web = ["cache", "1 warning"], ["web", "97 passing"]
    wait_for_table(browser, "services", (0, 2), [cache, ["pg", "2 passing"], web])
    clusters.eventually("the page watches", lambda: text(browser, "stream") == "watching")
    assert gateway.put(f"leader?acquire={gateway.session(Name='patroni')}", b"pg-1")

    end_gateway(replica, other, "db-18")
    clusters.eventually("only the kept copy is left", lambda: replica.ask(
        "GET", "/api/values?key=%1Eservice/pg/db-18/pg-2").status == 404)
    wait_for_table(browser, "services", (0, 2), [["pg", "1 critical, 1 passing"], cache, web])
    dead = ["pg", "pg-2", "critical", "db-18", "127.0.0.18:80", "replica", "gateway is down"]
    clusters.eventually(f"the first row is {dead}", lambda: rows(browser, "instances")[0] == dead)
    assert shown(replica, "service", "list", "PG")[1:] == [
        "pg pg-1 passing db-17 127.0.0.17 80 primary -",
        "pg pg-2 critical db-18 127.0.0.18 80 replica gateway is down"]
    piped = callsign("service", "list", "cache", "--json", endpoints=[replica]).stdout
    assert json.loads(piped).items() >= {"health": "warning", "failing": "ready"}.items()
    wait_for_table(browser, "values", (0,), [["app/bundle"], ["leader"]])
    wait_for_table(browser, "changes", (2, 3), [["leader", "registered: db-17 (session)"]])
    assert_no_records(browser, replica)
    check_fits(browser, "services")

    browser.find_element("id", "services-filter").send_keys("primary")
    wait_for_table(browser, "instances", (1,), [["pg-1"]])
    wait_for_table(browser, "services", (0, 1, 2), [["pg", "2", "1 critical, 1 passing"]])


def test_each_key_is_shown_once_with_its_holder(browser, replica, gateway):
    session = gateway.session(Name="patroni", LockDelay="60s")
    assert gateway.put(f"leader?acquire={session}", b"primary")
    assert gateway.put("large?flags=7", b"x" * 100000)
    look_at(browser, replica)
    large = ["large", "100000", ""]
    wait_for_table(browser, "values", (0, 1, 3), [large, ["leader", "7", "db-17"]])
    for key, element, says in ("large", "value-note", "in several parts"), (
            "leader", "value-contents", "primary"):
        browser.find_element("css selector", f"#values a[href$='key={key}']").click()
        await_text(browser, element, says)
    wait_for_table(browser, "entries", (0, 2, 1), [["leader", "session", "db-17"]])
    wait_for_table(browser, "nodes", (1, 0), [["session patroni", "db-17"]])
    assert re.fullmatch(r"100000 \d+ 1 - large,7 \d+ 1 db-17 leader",
                        ",".join(shown(replica, "value", "list")[1:]))
    assert shown(replica, "list")[1].startswith("db-17 session ")
    assert "a session named patroni (host db-17)" in shown(replica, "get", "leader")[-1]
    assert re.fullmatch("session patroni up .* db-17", shown(replica, "node", "list")[1])
    for words in "list", "get leader", "node list", "history leader", "list --json":
        assert re.search(r"\d{19}", callsign(*words.split(), endpoints=[replica]).stdout)
    assert "\\x1Esession/" in callsign("list", endpoints=[replica]).stdout
    assert callsign("value", "list", "leader", endpoints=[replica]).stdout.count("\t") == 3

    lease(replica, 5, "waiter")
    acquire(replica, "leader", 5)
    browser.find_element("link text", "leader").click()
    wait_for_table(browser, "tickets", (2,), [["session"], ["5"]])
    wait_for_table(browser, "changes", (3,), [["registered: db-17 (session)"]])
    assert gateway.call("PUT", f"session/destroy/{session}")
    wait_for_table(browser, "values", (0, 3), [["leader", ""]])
    assert shown(replica, "list")[1].startswith("db-17 lock delay ")
    assert_no_records(browser, replica)

    holder = replica.ask("GET", "/api/registry/leader").json()["node_id"]
    assert replica.ask("DELETE", f"/api/nodes/{holder}").status == 200
    clusters.eventually("the end is shown", lambda: "session ended" in text(browser, "changes"))
    assert_no_records(browser, replica)


def test_the_history_has_the_sizes_of_large_keys(replica, gateway):
    sizes = [40000, 5, 100000, 65536]
    for size in sizes:
        assert gateway.put("key", b"x" * size)
    assert gateway.call("DELETE", "kv/key")
    changes = [line.split()[2:4] for line in shown(replica, "history", "key", "--values")[1:-1]]
    assert changes == [*(["set", str(size)] for size in sizes), ["unset", "-"]]
    assert "may be missing" in " ".join(shown(replica, "history", "key", "--consistency", "stale"))
    assert callsign("history", "key", "--values", endpoints=[replica]).stdout.count("\n") == 2


def test_users_text_stays_text(browser, replica, gateway):
    register(gateway, "web", 1, Tags=[HOSTILE[0], "ü\x1b[2J"])
    own_node = 2**62 + 5
    lease(replica, own_node, "mine")
    write(replica, [*(set_operation(key, "mine") for key in ("\x1eown", "a", "a\x1f", "a\x1fb")),
                    set_operation("\x1eservice/bad/host/1", "{"),
                    {"op": "put", "name": "\x1eown", "node_id": own_node, "process_id": 1}])
    look_at(browser, replica)
    wait_for_table(browser, "values", (0,), [["\\u001Eown"], ["a"], ["a\\u001F"], ["a\\u001Fb"]])
    wait_for_table(browser, "entries", (0, 2), [["\\u001Eown", str(own_node)]])
    wait_for_table(browser, "instances", (2, 5),
                   [["unknown", ""], ["passing", f"{HOSTILE[0]}, ü\\u001B[2J"]])
    assert browser.find_elements("css selector", "td img") == []
    keys = [line.split()[-1] for line in shown(replica, "value", "list")[1:]]
    assert keys == ["\\x1Eown", "a", "a\\x1F", "a\\x1Fb"]
    assert re.fullmatch(rf"{own_node} 1 \d+ 1 mine \\x1Eown", shown(replica, "list")[1])
    _, malformed, tagged = shown(replica, "service", "list")
    assert " unknown " in malformed
    assert "ü\\x1B[2J" in tagged
    lines = callsign("service", "list", "--json", endpoints=[replica]).stdout.splitlines()
    assert [json.loads(line)["tags"] for line in lines] == [[], [HOSTILE[0], "ü\x1b[2J"]]


def test_thousands_of_instances(browser, replica):
    """The last one has no name, so its gateway is dead."""
    operations = [set_operation(f"key/{i:03}", "") for i in range(201)]
    operations.append({"op": "put", "name": "printer", "node_id": 1, "process_id": 1})
    for i in range(3000):
        key = f"\x1eservice/web/host/{i:04}"
        entry = {"Node": "host", "Address": api.HOST, "Checks": [],
                 "Service": {"Name": "web", "ID": f"{i:04}"}}
        operations.append(set_operation(key, json.dumps(entry)))
        operations.append({"op": "put", "name": key, "node_id": 1, "process_id": 1})
    write(replica, operations[:-1])
    look_at(browser, replica)
    wait_for_table(browser, "services", (1, 2), [["3000", "1 critical, 2999 passing"]])
    assert rows(browser, "instances")[0][1] == "2999"
    clusters.eventually("it names the limit",
                        lambda: "Only 500 of 3000" in text(browser, "services-note"))
    wait_for_table(browser, "entries", (0,), [["printer"]])
    wait_for_table(browser, "values", (0,), [[f"key/{i:03}"] for i in range(200)])
    assert "the first 200" in text(browser, "values-more")
    lines = callsign("service", "list", "--headers", endpoints=[replica]).stdout.splitlines()
    assert [line.split("\t")[2] for line in lines] == ["HEALTH", *["passing"] * 2999, "critical"]


def test_health_is_unknown_without_a_majority(browser, new_cluster, new_gateway):
    three = new_cluster().start().wait_ready()
    gateway = new_gateway(three)
    register(gateway, "web", 1)
    look_at(browser, three[1])
    wait_for_table(browser, "instances", (2,), [["passing"]])
    for process in three[2], three[3], gateway:
        process.kill()
    wait_for_table(browser, "instances", (2,), [["unknown (was passing)"]])
    screenshot(browser, "console-services-outage.png")
    lines = shown(three[1], "service", "list", "--timeout", "1s", status=UNAVAILABLE)
    assert "unavailable" in lines[0]
    three[1].kill()
    clusters.eventually("it says why", lambda: "Unavailable" in text(browser, "services-note"))
    assert rows(browser, "services") == [["web", "1", "unknown (was 1 passing)"]]


@pytest.mark.parametrize("version", ["0.6.0", stored.releases()[-1]])
def test_the_records_of_a_released_gateway(browser, version, folder, new_cluster):
    scene = stored.Scene(version, "gateway", folder)
    replica = stored.wait_upgraded(scene.adopt(new_cluster(1)).start())[1]
    look_at(browser, replica)
    wait_for_table(browser, "instances", (1, 2, 3),
                   [["web-2", "critical", "db-17"], ["web-1", "passing", "db-17"]])
    wait_for_table(browser, "values", (0, 3),
                   [["app/flags", ""], ["app/large", ""], ["app/plain", ""], ["leader", "db-17"]])
    assert "(host db-17)" in shown(replica, "get", "leader")[-1]
    revoke_leases(replica, "db-17")
    wait_for_table(browser, "instances", (2,), [["critical"], ["critical"]])
    assert " critical " in shown(replica, "service", "list")[1]
    assert_no_records(browser, replica)


def test_a_token_that_only_reads_is_enough(browser, folder, new_gateway):
    for role in "read", "write":
        token = certs.new_token(clusters.DAEMON, folder / "tokens", role, role)
        (folder / role).touch(0o600)
        (folder / role).write_text(token)
    with clusters.Cluster(folder, count=1, flags=["--tokens", str(folder / "tokens")]) as one:
        one.start()[1].wait_ready()
        gateway = new_gateway(one, "--node-name", "db-17", "--token-file", folder / "write")
        register(gateway, "web", 1)
        assert gateway.put(f"leader?acquire={gateway.session()}")
        look_at(browser, one[1])
        clusters.eventually("it asks", lambda: "needs a token" in text(browser, "notice"))
        sign_in(browser, (folder / "read").read_text().strip())
        wait_for_table(browser, "instances", (2,), [["passing"]])
        wait_for_table(browser, "values", (3,), [["db-17"]])
        for noun in "service", "value":
            assert " db-17 " in shown(one[1], noun, "list", "--token-file", folder / "read")[1]
        gateway.stop()
