"""The recipe for DNS, with consul-template and dnsmasq."""

import ipaddress
import re

from cluster import WAIT_S
from consul_host import soon, throughout
from consul_recipes import commands, dig, start_dns, start_web_server

LINE = "\ntxt-record=added.consul,yes"
BAD_LABELS = ["a" + LINE, "a" + LINE + "\n#", "a\n", "\na", "a\rb", "a,b", "a,10.6.6.6", "a b",
              "a\tb", "a#b", 'a"b', "a\\", "a=b", "a.b", "a..b", ".", "*", "-a", "a@dc2", "a|any",
              "a?b", "{{.}}", "ä", "\N{KELVIN SIGN}", "a" * 63, "a" * 64, "a" * 2000]
BAD_ADDRESSES = ["10.6.6.6" + LINE, "10.6.6.6\n", "::6\n", "10.6.6.6,60", "x.consul,10.6.6.6",
                 " 10.6.6.6", "db.example", "localhost", "256.6.6.6", "10.6.6", "10.6.6.6.6",
                 "010.6.6.6", "10x6x6x6", "10.6.6.6:80", "10.6.6.0/24", "6", ":", ":::", "6::6::6",
                 "[::6]", "fe80::6%lo", "12345::6", "::g", "1:2:3:4:5:6:7", "1:2:3:4:5:6:7:8:9",
                 "1:2:3:4::5:6:7:8", "::1:2:3:4:5:6:7:8", ":6::", "::ffff:10.6.6.6"]
ODD_LABELS = ["a" * 62, "Upper", "a_b", "a-", "ab--c", "xn--0", "XN--1", "7", "tcp"]
IPV6 = ["::1", "fd00::", "FD00::A", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7::", "fd00:1111:2222::3333"]


def register(agent, name, address, **fields):
    agent.put("agent/service/register",
              {"ID": f"{name}-{address}", "Name": name, "Address": address, "Port": 80, **fields})


def expect(host, name, records, kind="A"):
    soon(f"{name} has {records}", lambda: dig(host, name, kind) == sorted(records))


def test_the_name_of_the_manual_follows_its_check(host, local):
    start_dns(host)
    expect(host, "web", [])
    server = start_web_server(host)
    host.run("sh", "-c", commands("Definitions in files")[0])
    query = commands("DNS")[1]
    soon("it resolves", lambda: host.attempt("sh", "-c", query).stdout == "127.0.0.1\n")
    server.kill()
    expect(host, "blue.web", [])


def test_records_of_tags_ports_and_statuses(host, local):
    register(local, "db", "10.0.0.1", Tags=["main"], Port=81)
    register(local, "db", "10.0.0.2", Tags=["tcp"], Check={"TTL": "1h", "Status": "warning"})
    register(local, "db", "10.0.0.3", Tags=["main"], Check={"TTL": "1h"})
    start_dns(host)
    expect(host, "db", ["10.0.0.1", "10.0.0.2"])
    assert dig(host, "main.db") == ["10.0.0.1"]

    def targets(name):
        records = map(str.split, dig(host, name, "SRV"))
        return [(*dig(host, target), int(port)) for _, _, port, target in records]

    assert targets("db") == targets("_db._tcp") == [("10.0.0.2", 80), ("10.0.0.1", 81)]
    assert targets("main.db") == targets("_db._main") == [("10.0.0.1", 81)]


def test_dnsmasq_accepts_all_that_the_template_admits(host, local):
    for label in ODD_LABELS:
        register(local, label, "255.249.199.0", Tags=[label], Port=65535)
    for address in IPV6:
        register(local, "six", address, Port=0)
    start_dns(host)
    for label in ODD_LABELS:
        expect(host, f"{label}.{label}", ["255.249.199.0"])
    expect(host, "six", [str(ipaddress.ip_address(address)) for address in IPV6], "AAAA")


def test_invalid_text_never_reaches_the_configuration(host, local):
    register(local, "db", "10.0.0.1")
    dns = start_dns(host)
    expect(host, "db", ["10.0.0.1"])
    before = host.read("dnsmasq.conf")

    register(local, "db", "10.0.0.1", Tags=["", *BAD_LABELS])
    for number, address in enumerate(BAD_ADDRESSES):
        register(local, "db", address, ID=f"address-{number}")
    # The gateway itself refuses some of these.
    others = [{"Name": name} for name in BAD_LABELS] + [{"Port": -1}, {"Port": 65536}]
    for number, fields in enumerate(others):
        service = {"ID": f"other-{number}", "Name": "db", "Address": "10.6.6.6", **fields}
        assert local.send("PUT", "agent/service/register", service).status in (200, 400)
    services = local.send("GET", "agent/services").body
    assert "a,b" in [service["Service"] for service in services.values()]
    node = local.send("GET", "agent/self").body["Config"]["NodeName"]

    def all_are_published():
        status, body = local.send("GET", f"catalog/node/{node}")
        return status == 200 and body["Services"].keys() >= services.keys()

    soon("the catalog has them", all_are_published)
    register(local, "db", "10.0.0.1", Tags=["", *BAD_LABELS, "last"])
    expect(host, "last.db", ["10.0.0.1"])
    assert re.subn(r".*last\..*\n", "", host.read("dnsmasq.conf")) == (before, 3)
    assert dns.poll() is None


def test_names_resolve_during_outages(sandbox, host, local):
    def resolves():
        return dig(host, "db") == ["10.0.0.1"]

    register(local, "db", "10.0.0.1")
    dns = start_dns(host)
    soon("it resolves", resolves)
    sandbox("lose-quorum")
    throughout(10, "it resolves without a majority", resolves)

    dns.terminate()
    dns.wait(WAIT_S)
    soon("dnsmasq has stopped", lambda: dig(host, "db") is None)
    (host.directory / "dnsmasq.conf").unlink()
    start_dns(host)
    soon("it starts without a majority", resolves)

    local.kill()
    throughout(5, "it resolves without a gateway", resolves)
    sandbox("heal")
    local.start()
    register(local, "db", "10.0.0.2")
    expect(host, "db", ["10.0.0.1", "10.0.0.2"])
