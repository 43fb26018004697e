"""The console's sign-in, and the console behind a proxy and in a partition."""

import contextlib
import re
import socket
import subprocess

import pytest

import api
import cluster as clusters
import links
import teams
from cluster import eventually
from helpers.browser import (
    await_text,
    check_fits,
    look_at,
    open_view,
    reloading,
    rows,
    shown_names,
    sign_in,
    text,
)
from helpers.holders import Runner
from helpers.servers import find_server
from helpers.tokens import new_token
from helpers.upgrades import wait_switched

pytestmark = pytest.mark.manual

NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c;
    uwsgi_temp_path d; scgi_temp_path e;
    server {
        listen ADDRESS;
        set $login $http_cookie$arg_login;
        if ($login !~ secret) { return 403; }
        location = /login { add_header Set-Cookie login=secret; return 302 /callsign/; }
        LOCATION
    }
}
"""


def has_focus(page, identifier):
    return page.execute_script("return document.activeElement.id") == identifier


def test_signing_in_without_a_majority(page, new_cluster):
    three = new_cluster()
    (operator,) = teams.start(three, {"operator": "admin"})
    wait_switched(three)
    operator.create("tenant", "env=7")  # with a replicated token, an unknown one may be new
    eventually("replica 1 has it", lambda: "tenant" in str(three[1].ask("GET", "/api/tokens").body))
    three[2].kill()
    three[3].kill()
    look_at(page, three[1])
    await_text(page, "notice", "needs a token")
    assert has_focus(page, "token")
    eventually("it is out of date", lambda: three[1].metric("callsign_is_stale") == 1)
    sign_in(page, "wrong")
    await_text(page, "notice", "Token not accepted yet")
    page.refresh()
    await_text(page, "notice", "Token not accepted yet")
    assert text(page, "health") == "no access" and has_focus(page, "token")
    check_fits(page, "sign-in")
    sign_in(page, operator.access.token)
    await_text(page, "names-age", "may not be up to date")
    assert text(page, "token-form") == text(page, "notice") == ""


def test_nothing_of_a_former_token_remains(page, folder):
    writer = new_token(folder / "tokens", "writer", "write")
    tenant = new_token(folder / "tokens", "tenant", "read", "env=7")
    with clusters.Cluster(folder, count=1, flags=["--tokens", str(folder / "tokens")]) as one:
        one.start()[1].wait_ready()
        for name, env in ("classified", 1), ("ours", 7):
            answer = one[1].ask("PUT", f"/api/registry/{name}?env_id={env}",
                                {"node_id": 1, "process_id": 1},
                                {"Authorization": f"Bearer {writer}"})
            assert answer.status == 201
        look_at(page, one[1], "#env=1&prefix=classified")
        sign_in(page, writer)
        eventually("all is read", lambda: shown_names(page) == ["classified"]
                   and rows(page, "log") and rows(page, "usage-environments"))
        with reloading(page):
            page.find_element("id", "sign-out").click()
        assert page.execute_script("return sessionStorage.length") == 0
        sign_in(page, tenant)
        open_view(page, "names")
        eventually("its environment is open", lambda: shown_names(page) == ["ours"])
        assert rows(page, "log") == rows(page, "usage-environments") == []
        assert "classified" not in page.page_source


@contextlib.contextmanager
def nginx(folder, replica):
    """Serves the manual's location after a login by cookie. Yields its URL."""
    manual = (clusters.TOP / "docs/operations/monitoring.md").read_text()
    location = re.search(r"```nginx\n(.*?)```", manual, re.DOTALL)[1]
    location = location.replace("127.0.0.1:8101", f"{api.HOST}:{replica.http_port}")
    port = clusters.free_port()
    (folder / "nginx.conf").write_text(
        NGINX.replace("ADDRESS", f"{api.HOST}:{port}").replace("LOCATION", location))

    def is_listening():
        with socket.socket() as client:
            return client.connect_ex((api.HOST, port)) == 0

    command = [find_server("usr/sbin/nginx"), "-e", "stderr", "-p", folder, "-c", "nginx.conf"]
    with subprocess.Popen(command) as server:
        try:
            eventually("nginx listens", is_listening)
            yield f"http://{api.HOST}:{port}"
        finally:
            server.kill()


def test_behind_nginx_with_a_prefix_and_a_cookie(page, new_cluster, folder):
    replica = new_cluster(count=1).start().wait_ready()[1]
    assert replica.ask("PUT", "/api/values/a//b", b"through the proxy").status == 201
    with nginx(folder, replica) as url:
        page.get(f"{url}/callsign/")
        assert "403" in page.title
        page.get(f"{url}/login?login=secret")
        await_text(page, "first", f"{url}/callsign/api/registry")
        await_text(page, "stream", "watching")
        replica.ask("PUT", "/api/registry/printer", {"node_id": 1, "process_id": 1})
        await_text(page, "changes", "printer")
        await_text(page, "values", "a//b")
        page.find_element("link text", "a//b").click()
        await_text(page, "value-contents", "through the proxy")
        eventually("the log is read", lambda: rows(page, "log"))
        page.delete_all_cookies()


def test_a_partition_is_never_nothing_found(page, new_cluster):
    def is_green():
        holder.renew()
        holder.send("acquire", "mailer")
        return all(page.find_elements("css selector", f"#{table} .good")
                   for table in ("tickets", "nodes"))

    three = new_cluster()
    with links.interposed(three) as link:
        wait_switched(three.start().wait_ready())
        leader, deaf = three.leader(), three.followers()[0]
        holder = Runner(leader, 1, "host-a", ttl_ms=5000)
        look_at(page, deaf, "#env=1&prefix=&name=mailer")
        await_text(page, "values-note", "No value matches")
        eventually("the lock and its node are green", is_green)

        link[deaf.id].cut()
        assert leader.ask("PUT", "/api/values/mailer/offset", b"7").status == 201
        await_text(page, "values-note", "cannot tell")
        await_text(page, "tickets", "was held")
        await_text(page, "nodes", "was up")
        await_text(page, "values-age", "old and may have changed")
        assert shown_names(page) == ["mailer"]
        assert text(page, "leader") == f"This is replica {deaf.id}."
        check_fits(page, "partition")

        link[deaf.id].mend()
        await_text(page, "values", "mailer/offset")
        eventually("nothing is old", lambda: text(page, "values-age") == "")


def test_a_replica_that_restarts_alone_counts_no_names(page, new_cluster):
    def facts():
        return " ".join(text(page, "facts").split())

    three = new_cluster().start().wait_ready()
    three[1].ask("PUT", "/api/registry/printer", {"node_id": 1, "process_id": 1})
    look_at(page, three[1], "#view=replicas")
    eventually("it counts the name", lambda: "Names 1" in facts()
               and rows(page, "usage-environments"))
    for replica in three:
        replica.kill()
    three[1].start()
    await_text(page, "health", "no quorum")
    eventually("the old count stays", lambda: "Names was 1" in facts())
    assert rows(page, "usage-environments")
    page.refresh()
    eventually("a new page has no count", lambda: "Names unknown" in facts())
    check_fits(page, "alone")
