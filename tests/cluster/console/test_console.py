"""The console page in a real browser: what it shows, that it updates itself, and that names with
HTML are shown as text."""

import re

import pytest

import api
import certs
import cluster as clusters
from helpers.browser import (
    CHROMIUM,
    DRIVER,
    HOSTILE,
    await_text,
    look_at,
    open_view,
    reloading,
    rows,
    screenshot,
    shown_names,
    sign_in,
    text,
)
from helpers.holders import acquire, lease
from helpers.upgrades import wait_switched

if CHROMIUM is None or DRIVER is None:
    pytest.skip("chromium and chromium-driver are not installed: tools/install-deps test",
                allow_module_level=True)


@pytest.fixture
def page(browser, shared):
    """The console of replica 2, without the state of the test before."""
    browser.get_log("browser")
    look_at(browser, shared[2])
    yield browser
    # The page of the test before may have tried to reach its stopped cluster until the last moment.
    ports = "|".join(str(replica.http_port) for replica in shared)
    from_before = re.compile(rf"https?://[^/:]+:(?!{ports})\d+/\S* - Failed to load")
    complaints = [e for e in browser.get_log("browser")
                  if e["level"] in ("SEVERE", "WARNING") and not from_before.match(e["message"])]
    assert complaints == [], "errors or violations of the policy in the browser"


def owners(page):
    """Returns the names with their node and process from the table of the registry."""
    return [[row[0], *row[2:4]] for row in rows(page, "entries")]


def marked(page):
    """Returns the names that are marked as changed."""
    return page.execute_script("return [...document.querySelectorAll('tr.fresh .name')]"
                               ".map(cell => cell.textContent)")


def search(page, env, prefix):
    for identifier, value in (("env", env), ("prefix", prefix)):
        field = page.find_element("id", identifier)
        field.clear()
        field.send_keys(str(value))
    page.find_element("css selector", "#search button").click()
    clusters.eventually("the page watches", lambda: text(page, "stream") == "watching")


def fill_env(replica, env, count):
    """Registers n/0000, n/0001 and so on."""
    names = [f"n/{i:04}" for i in range(count)]
    with replica.api() as a:
        for i in range(0, count, 100):
            ops = [{"op": "put", "name": name, "env_id": env, "node_id": 1, "process_id": 2}
                   for name in names[i:i + 100]]
            assert a.request("POST", "/api/batch", {"ops": ops}).status == 200
    return names


def test_the_replicas(page, shared):
    def find_leader(table):
        return any(row[2] == "leader" for row in table) and table

    open_view(page, "replicas")
    leader = shared.leader().id
    clusters.eventually("the page says ok", lambda: text(page, "health") == "ok")
    table = clusters.eventually("the leader is there", lambda: find_leader(rows(page, "members")))
    assert [row[0] for row in table] == ["1", "2", "3"]
    assert [row[0] for row in table if row[2] == "leader"] == [str(leader)]
    assert all(row[1] == "voter" for row in table)
    assert "replica 2 · ok" in page.title
    assert shared[2].state()["identity"] in text(page, "facts")
    links = page.execute_script("return [...document.querySelectorAll('#members a')]"
                                ".map(a => a.href)")
    assert links == [f"http://{api.HOST}:{shared[i].http_port}/#view=replicas" for i in (1, 3)]
    page.find_element("link text", "3").click()
    clusters.eventually("it is the console of the other one", lambda: "replica 3" in page.title)


def test_it_shows_changes(page, shared):
    with shared[1].api() as a, shared[3].api() as other:
        for i in range(3):
            assert a.put(f"live/{i}", 5, 100 + i, env_id=9).status == 201
        assert a.put("elsewhere", 5, 1, env_id=9).status == 201
        search(page, 9, "live/")
        shown = [[f"live/{i}", "5", str(100 + i)] for i in range(3)]
        clusters.eventually("the names are there", lambda: owners(page) == shown)
        assert marked(page) == [], "what was there before is no change"
        assert other.put("live/1", 6, 18446744073709551615, env_id=9).status == 200
        assert other.put("live/3", 7, 1, env_id=9).status == 201
        assert other.remove("live/0", "env_id=9").status == 200
        shown = [["live/1", "6", "18446744073709551615"], ["live/2", "5", "102"],
                 ["live/3", "7", "1"]]
        clusters.eventually("the table keeps up", lambda: owners(page) == shown)
        told = [row[2:4] for row in rows(page, "changes")]
        assert told == [["live/0", "removed: 5 / 100"], ["live/3", "registered: 7 / 1"],
                        ["live/1", "5 / 101 → 6 / 18446744073709551615"]]
    screenshot(page, "console-names.png")


def test_values_are_shown_without_contents(page, shared):
    written = shared[1].ask("PUT", "/api/values/shard/7?env_id=51", b"a secret")
    search(page, 51, "shard/")
    expected = [["shard/7", "8", str(written.json()["revision"]), ""]]
    clusters.eventually("the key is shown", lambda: rows(page, "values") == expected)
    assert "a secret" not in page.page_source


@pytest.mark.parametrize("where", ["tab", "window", None])
def test_it_is_live_at_the_seventh_visit(browser, shared, where):
    """A browser has six connections to a replica."""
    first = browser.current_window_handle
    try:
        for visit in range(7):
            if where is not None:
                browser.switch_to.new_window(where)
            search(look_at(browser, shared[2]), 52, f"{where}/{visit}")
        shared[1].ask("PUT", f"/api/registry/{where}/6?env_id=52", {"node_id": 1, "process_id": 1})
        clusters.eventually("the name is shown", lambda: shown_names(browser) == [f"{where}/6"])
    finally:
        for handle in set(browser.window_handles) - {first}:
            browser.switch_to.window(handle)
            browser.close()
        browser.switch_to.window(first)


def test_stalled_requests_are_not_shown_as_ok(page):
    clusters.eventually("the page says ok", lambda: text(page, "health") == "ok")
    clusters.eventually("the parts have come", lambda: rows(page, "log"))
    page.execute_script("window.fetch = () => new Promise(() => {})")
    clusters.eventually("it says so", lambda: text(page, "health") == "out of date")
    clusters.eventually("the age is shown", lambda: "may have changed" in text(page, "nodes-age"))


def test_no_age_is_shown_before_the_first_response(page):
    script = page.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": """
        window.fetch = () => new Promise(() => {});
        window.timers = [];
        window.setInterval = (run) => timers.push(run);"""})
    try:
        page.refresh()
    finally:
        page.execute_cdp_cmd("Page.removeScriptToEvaluateOnNewDocument", script)
    assert page.execute_script("timers.forEach((run) => run()); return timers.length") > 0
    assert text(page, "nodes-age") == ""
    assert text(page, "health") != "ok"


def test_a_name_and_its_history(page, shared):
    """Includes changes from before the page was opened."""
    with shared[1].api() as a:
        assert a.put("of/one", 51, 1, env_id=12).status == 201
        assert a.put("of/one", 61, 2, env_id=12).status == 200
        assert a.put("of/one more", 61, 2, env_id=12).status == 201
        assert a.request("PUT", "/api/nodes/61", {"ttl_ms": 600000}).status == 200
        assert a.request("DELETE", "/api/nodes/61").status == 200
        assert a.request("PUT", "/api/nodes/51", {"ttl_ms": 600000}).status == 200
        assert a.request("DELETE", "/api/nodes/51").status == 200
        assert a.put("of/one", 71, 3, env_id=12).status == 201
        search(page, 12, "of/")
        clusters.eventually("the name is there", lambda: shown_names(page) == ["of/one"])
        page.find_element("link text", "of/one").click()
        old = ["registered: 71 / 3", "node 61 down: 2 names removed", "51 / 1 → 61 / 2",
               "registered: 51 / 1"]

        def history():
            return [row[3] for row in rows(page, "changes")][:len(old) + 1]

        clusters.eventually("its history is there", lambda: history()[:len(old)] == old)
        assert "History of of/one" in text(page, "changes-title")
        assert re.search(r"\d\d:\d\d:\d\d", rows(page, "changes")[0][0])
        assert rows(page, "changes")[0][4] == "request"
        assert "reaches back to the start of the cluster" in text(page, "reach")
        assert a.remove("of/one", "env_id=12").status == 200
        clusters.eventually("it goes on", lambda: history() == ["removed: 71 / 3", *old])
    clusters.eventually("the name is free", lambda: "“of/one” is not registered in environment 12"
                        in text(page, "none"))
    screenshot(page, "console-history.png")
    page.refresh()
    clusters.eventually("the address has the name", lambda: history() == ["removed: 71 / 3", *old])
    page.find_element("id", "all").click()
    clusters.eventually("there are all names again", lambda: text(page, "changes-title")
                        == "Recent changes" and page.find_element("id", "prefix")
                        .get_attribute("value") == "of/")


def test_many_names(page, shared):
    names = fill_env(shared[1], 13, 5000)
    search(page, 13, "n/")
    clusters.eventually("the first ones are there", lambda: shown_names(page) == names[:500])
    assert text(page, "more") == "These are the first 500. Show more"
    screenshot(page, "console-many.png")
    place = page.find_element("id", "nodes-title").location["y"]
    assert place < 2000, "the nodes are out of reach"
    page.find_element("id", "more").click()
    clusters.eventually("and more", lambda: shown_names(page) == names[:1000])
    with shared[3].api() as a:
        assert a.put("n/0000/new", 1, 1, env_id=13).status == 201
        assert a.put("n/4000/new", 1, 1, env_id=13).status == 201
        assert a.remove("n/0002", "env_id=13").status == 200
    shown = [names[0], "n/0000/new", names[1], *names[3:1000]]
    clusters.eventually("it keeps up", lambda: shown_names(page) == shown)


def test_events_and_charts(page, shared):
    def moment():
        with shared[2].api() as a:
            for i in range(20):
                assert a.put("chart", 1, i).status in (200, 201)
                assert a.get("chart").status == 200
        return all(text(page, i)[0].isdigit() for i in ("read", "write", "readTime", "writeTime"))

    open_view(page, "replicas")
    clusters.eventually("there are rates and latencies", moment)
    drawn = page.execute_script("return [...document.querySelectorAll('svg path')]"
                                ".map(path => path.getAttribute('d'))")
    assert len(drawn) == 5 and not any("NaN" in line for line in drawn)
    screenshot(page, "console-charts.png")
    events = [row[1] for row in rows(page, "log")]
    assert {"started", "leader_known", "peer_connected"} <= set(events)
    assert events.index("leader_known") < events.index("started"), "the newest is on top"


def test_a_node_goes_with_its_names(page, shared):
    with shared[1].api() as a:
        assert a.request("PUT", "/api/nodes/77", {"ttl_ms": 600000, "address": "h:1"}).status == 200
        assert a.put("of/77", 77, 1, env_id=11).status == 201
        assert a.put("of/78", 78, 1, env_id=11).status == 201
        search(page, 11, "of/")
        clusters.eventually("the node is there", lambda: ["77", "up", "1", "h:1"] in [
            row[1:3] + row[4:6] for row in rows(page, "nodes")])
        clusters.eventually("the names are there", lambda: owners(page)
                            == [["of/77", "77", "1"], ["of/78", "78", "1"]])
        assert a.request("DELETE", "/api/nodes/77").status == 200
    clusters.eventually("its names are gone", lambda: owners(page) == [["of/78", "78", "1"]])
    clusters.eventually("it is down", lambda: ["77", "down"] in [
        row[1:3] for row in rows(page, "nodes")])
    assert "node 77 down: 1 name removed" in text(page, "changes")
    assert not page.find_element("id", "token-form").is_displayed()


def test_hostile_names_stay_text(page, shared):
    with shared[1].api() as a:
        for name in HOSTILE:
            assert a.put(name, 1, 1, env_id=10).status in (200, 201)
    search(page, 10, "")
    clusters.eventually("all names are there", lambda: sorted(r[0] for r in rows(page, "entries"))
                        == sorted([*HOSTILE[:2], "a\\u202Eb\\u000A\\u0009c", HOSTILE[3]]))
    for i in range(len(HOSTILE)):
        name = shown_names(page)[i]
        page.find_elements("css selector", "#entries a")[i].click()
        clusters.eventually("only that name is there", lambda: shown_names(page)
                            == [name])  # noqa: B023
        clusters.eventually("with its history", lambda: [row[3] for row in rows(page, "changes")]
                            == ["registered: 1 / 1"])
        page.back()
        clusters.eventually("all are there again", lambda: len(shown_names(page)) == len(HOSTILE))
    assert "owned" not in page.title
    assert page.execute_script("return document.querySelectorAll('td img, td script').length") == 0


def test_live_nodes_come_first(browser, new_cluster):
    only = new_cluster(count=1).start().wait_ready()[1]
    with only.api() as a:
        for node in range(1, 106):
            assert a.request("PUT", f"/api/nodes/{node}", {"ttl_ms": 600000}).status == 200
            assert a.request("DELETE", f"/api/nodes/{node}").status == 200
    lease(only, 900, "web")
    look_at(browser, only)
    table = clusters.eventually("the nodes are there", lambda: rows(browser, "nodes"))
    assert [row[2] for row in table] == ["up"] + ["down"] * 100
    assert table[0][:2] == ["web, pid 9000", "900"]
    assert "the first 100 ended nodes" in text(browser, "nodes-note")
    browser.get("about:blank")
    browser.get_log("browser")


def test_usage_is_shown(browser, new_cluster):
    cluster = new_cluster(count=1).start().wait_ready()
    wait_switched(cluster)
    lease(cluster[1], 900, "web")
    assert cluster[1].ask("PUT", f"/api/values/offset?env_id={2**64 - 1}", b"9").status == 201
    look_at(browser, cluster[1], "#view=usage")
    (client,) = clusters.eventually("the client is there", lambda: rows(browser, "usage-clients"))
    assert (client[0], client[-1]) == ("127.0.0.1", "1")
    assert rows(browser, "usage-environments") == [[str(2**64 - 1), "0", "0", "1", "135", "0", "0"]]
    browser.get("about:blank")
    browser.get_log("browser")


def test_a_lock_with_its_waiters(page, shared):
    wait_switched(shared)
    for node, host in (81, "one"), (82, HOSTILE[0]), (83, "three"):
        lease(shared[1], node, host)
        acquire(shared[1], "locked", node)
    search(page, 1, "locked")
    clusters.eventually("the holder has its host", lambda: [row[1] for row in rows(page, "entries")]
                        == ["one, pid 810"])
    page.find_element("link text", "locked").click()
    waiters = [["waiter 1", f"{HOSTILE[0]}, pid 820", "82", "1"],
               ["waiter 2", "three, pid 830", "83", "1"]]
    clusters.eventually("the queue is there", lambda: rows(page, "tickets")
                        == [["held", "one, pid 810", "81", "1"], *waiters])
    assert text(page, "lock-why") == ""
    assert shared[1].ask("DELETE", "/api/registry/locked").status == 200
    clusters.eventually("it says why", lambda: "Node 81 has lost the" in text(page, "lock-why"))
    screenshot(page, "console-lock.png")
    assert shared[1].ask("DELETE", "/api/nodes/81").status == 200
    lease(shared[1], 81, "another")
    page.refresh()
    clusters.eventually("the history has the host of that time", lambda: [
        row[3] for row in rows(page, "changes")][-1:] == ["registered: one, pid 810 (81 / 1)"])
    clusters.eventually("the next one holds", lambda: [row[::2] for row in rows(page, "tickets")]
                        == [["held", "82"], ["waiter 1", "83"]])
    assert "owned" not in page.title
    page.find_element("id", "all").click()
    clusters.eventually("the lock is not shown", lambda: text(page, "lock") == "")


def test_an_empty_registry(browser, new_cluster):
    """The page then explains how to register the first name."""
    one = new_cluster(count=1)
    one.start().wait_ready()
    look_at(browser, one[1])
    clusters.eventually("it says so", lambda: "No names are registered yet"
                        in text(browser, "none"))
    clusters.eventually("also of nodes", lambda: text(browser, "nodes-note")
                        == "No node has taken a lease.")
    screenshot(browser, "console-empty.png")
    done = clusters.run("bash", "-c", text(browser, "first"))
    assert done.returncode == 0, done
    clusters.eventually("the name is there", lambda: owners(browser) == [["my/name", "1", "42"]])
    assert text(browser, "none") == text(browser, "first") == ""
    search(browser, 2, "")
    clusters.eventually("the other environment is empty", lambda: text(browser, "none")
                        == "No names are registered in environment 2. Other environments have 1.")
    assert text(browser, "first") == ""


def test_the_example_over_https(browser, folder, monkeypatch):
    """The command names the authority: it is run beside ca.crt."""
    certs.make(folder, "http", api.HOST)
    with clusters.Cluster(folder, count=1, flags=certs.http_flags(folder)) as one:
        one[1].access = certs.access(folder)
        one.start()[1].wait_ready()
        browser.get(f"https://{api.HOST}:{one[1].http_port}/")
        clusters.eventually("the example is there", lambda: text(browser, "first") != "")
        monkeypatch.chdir(folder)
        done = clusters.run("bash", "-c", text(browser, "first"))
        assert done.returncode == 0, done
        clusters.eventually("the name is there",
                            lambda: owners(browser) == [["my/name", "1", "42"]])
        browser.get("about:blank")
    browser.get_log("browser")  # drops the warnings about the certificate


def test_it_recovers_after_an_outage(browser, new_cluster):
    one = new_cluster(count=1)
    one.start().wait_ready()
    with one[1].api() as a:
        assert a.put("before", 1, 1).status == 201
    look_at(browser, one[1])
    clusters.eventually("the name is there", lambda: owners(browser) == [["before", "1", "1"]])
    one[1].kill()
    clusters.eventually("the page says so", lambda: text(browser, "health") == "no response")
    clusters.eventually("and how old the names are", lambda: "This replica does not answer. "
                        "The data below is" in text(browser, "names-age"))
    assert owners(browser) == [["before", "1", "1"]]
    screenshot(browser, "console-replica-lost.png")
    one[1].start()
    one[1].wait_ready()
    with one[1].api() as a:
        assert a.put("after", 1, 1).status == 201
    clusters.eventually("the page is back", lambda: text(browser, "health") == "ok")
    clusters.eventually("and watches", lambda: shown_names(browser) == ["after", "before"])
    clusters.eventually("nothing is old", lambda: text(browser, "names-age") == "")
    browser.get_log("browser")  # drops the errors that the outage caused


def test_from_a_lost_replica_to_another(browser, new_cluster):
    """With the links of the page, also if the other replicas listen on all addresses."""
    three = new_cluster()
    for replica in three:
        replica.flags += ["--http", f"0.0.0.0:{replica.http_port}", "--insecure"]
    three.start().wait_ready()
    with three[1].api() as a:
        assert a.put("moved", 1, 1, env_id=3).status == 201
    three.wait_same()
    look_at(browser, three[2])
    search(browser, 3, "mo")
    clusters.eventually("the name is there", lambda: shown_names(browser) == ["moved"])
    clusters.eventually("the links lead there", lambda: browser.execute_script(
        "return [...document.querySelectorAll('#members a')].every(a => a.hash.includes('mo'))"))
    three[2].kill()
    clusters.eventually("the page says so", lambda: text(browser, "health") == "no response")
    browser.find_element("link text", "3").click()
    clusters.eventually("it is the other one", lambda: "replica 3" in browser.title)
    clusters.eventually("with the same name", lambda: shown_names(browser) == ["moved"])
    browser.get_log("browser")  # drops the errors that the outage caused


def test_a_restored_backup(page, shared):
    """The stream of changes ends there, and the page reads the names again."""
    with shared[1].api() as a:
        assert a.put("old", 1, 1, env_id=14).status == 201
        backup = a.request("GET", "/api/snapshot").body
        assert a.remove("old", "env_id=14").status == 200
        assert a.put("new", 1, 1, env_id=14).status == 201
        search(page, 14, "")
        clusters.eventually("the name is there", lambda: shown_names(page) == ["new"])
        assert a.request("PUT", "/api/snapshot?replace=true", backup).status == 200
        clusters.eventually("the backup is there", lambda: shown_names(page) == ["old"])
        assert a.put("newer", 1, 1, env_id=14).status == 201
        clusters.eventually("and it goes on", lambda: shown_names(page) == ["newer", "old"])


def test_without_a_quorum(browser, new_cluster):
    """The page still shows names and leases, with their age, also if it is opened only now."""
    three = new_cluster()
    three.start().wait_ready()
    with three[1].api() as a:
        assert a.request("PUT", "/api/nodes/5", {"ttl_ms": 600000}).status == 200
        assert a.put("known", 5, 1).status == 201
    three.wait_same()
    three[2].kill()
    three[3].kill()
    for _ in range(2):
        look_at(browser, three[1])
        clusters.eventually("the page says so", lambda: text(browser, "health") == "no quorum")
        for part in ("names-age", "nodes-age"):
            clusters.eventually("and how old all is", lambda: "This replica may not be up to date. "
                                "The data below is" in text(browser, part))  # noqa: B023
        clusters.eventually("the name is there", lambda: owners(browser) == [["known", "5", "1"]])
        assert [r[1:3] for r in rows(browser, "nodes")] == [["5", "up"]]
    screenshot(browser, "console-no-quorum.png")
    three[1].restart()
    clusters.eventually("it does not know", lambda: "not watching: this replica does not have"
                        in text(browser, "stream"))
    assert owners(browser) == [["known", "5", "1"]]
    look_at(browser, three[1])
    clusters.eventually("it says why", lambda: "has not heard from a leader since it started"
                        in text(browser, "names-age"))
    clusters.eventually("it claims nothing", lambda: "cannot tell" in text(browser, "none"))
    browser.get_log("browser")  # drops the errors that the outage caused


def test_tokens_that_are_refused(browser, folder):
    """The page shows the reason for each token, and continues with a valid one."""
    tokens = {role: certs.new_token(clusters.DAEMON, folder / "tokens", role, role, *bound)
              for role, *bound in (["read"], ["metrics"], ["write", "env=7"])}
    with clusters.Cluster(folder, count=1, flags=["--tokens", str(folder / "tokens")]) as one:
        one.start()[1].wait_ready()
        look_at(browser, one[1])

        def enter(token, element, says):
            sign_in(browser, token)
            clusters.eventually(says, lambda: says in text(browser, element))

        clusters.eventually("it asks", lambda: "needs a token" in text(browser, "notice"))
        enter("wrong", "notice", "Token refused: the token is not known to this replica")
        screenshot(browser, "console-wrong-token.png")
        browser.find_element("id", "token").send_keys("wröng\n")
        assert "Invalid token" in text(browser, "notice")
        enter(tokens["metrics"], "notice", "the role of this token does not allow this")
        enter(f"Bearer {tokens['read']}", "health", "ok")
        assert not browser.find_element("id", "token-form").is_displayed()
        clusters.eventually("it watches", lambda: text(browser, "stream") == "watching")
        clusters.eventually("it has events", lambda: rows(browser, "log"))
        browser.execute_script("sessionStorage.clear()")
        browser.refresh()
        clusters.eventually("it asks", lambda: "needs a token" in text(browser, "notice"))
        # A bound token shows only its environment, and no events.
        enter(tokens["write"], "none", "No names are registered")
        open_view(browser, "replicas")
        clusters.eventually("no events", lambda: "Unavailable" in text(browser, "log-note"))
        open_view(browser, "names")
        search(browser, 7, "")
        look_at(browser, one[1], "#env=1")
        await_text(browser, "stream", "this is outside of the environments")
        browser.get("about:blank")
    browser.get_log("browser")  # drops the errors about 401


def test_a_token_over_http_needs_consent(browser, folder):
    token = certs.new_token(clusters.DAEMON, folder / "tokens", "reader", "read")
    with clusters.Cluster(folder, count=1, flags=["--tokens", str(folder / "tokens")]) as one:
        one.start()[1].wait_ready()

        def enter(host):
            browser.get(f"http://{host}:{one[1].http_port}/")
            clusters.eventually("the page asks", lambda: text(browser, "notice") != "")
            browser.find_element("id", "token").send_keys(token)
            browser.find_element("css selector", "#token-form button").click()

        def kept():
            return browser.execute_script("return sessionStorage.length")

        enter("replica.example")
        browser.switch_to.alert.dismiss()
        assert kept() == 0
        with reloading(browser):
            browser.find_element("css selector", "#token-form button").click()
            browser.switch_to.alert.accept()
        clusters.eventually("the page says ok", lambda: text(browser, "health") == "ok")
        assert kept() == 1
        look_at(browser, one[1])
        sign_in(browser, token)
        clusters.eventually("the page says ok", lambda: text(browser, "health") == "ok")
        browser.get("about:blank")
    browser.get_log("browser")  # drops the errors about 401


def test_in_the_dark(page):
    page.execute_cdp_cmd("Emulation.setEmulatedMedia", {
        "features": [{"name": "prefers-color-scheme", "value": "dark"}]})
    try:
        clusters.eventually("the replicas are there", lambda: rows(page, "members"))
        screenshot(page, "console-dark.png")
        colours = page.execute_script("const s = getComputedStyle(document.body);"
                                      "return [s.color, s.backgroundColor]")
    finally:
        page.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": []})
    ink, paper = [sum(map(int, re.findall(r"\d+", colour)[:3])) for colour in colours]
    assert ink > 600 and paper < 150


def test_on_a_telephone(page):
    clusters.eventually("the replicas are there", lambda: rows(page, "members"))
    page.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
        "width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": True})
    try:
        width = page.execute_script("return document.documentElement.scrollWidth")
        screenshot(page, "console-telephone.png")
    finally:
        page.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    assert width == 390, "the page is wider than the screen"


def test_what_the_page_may_do(shared):
    """Checks the headers of the page and of each of its files, and that other paths do not exist.
    """
    files = sorted(p.name for p in (clusters.TOP / "http/console").iterdir())
    assert len(files) > 5
    for target in ["/", *(f"/console/{f}" for f in files)]:
        answer = shared[1].ask("GET", target)
        assert answer.status == 200, target
        policy = answer.headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "unsafe" not in policy
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
        assert answer.headers["Cache-Control"] == "no-cache"
        assert answer.headers["Content-Type"].split(";")[0] in (
            "text/html", "text/css", "text/javascript")
    for target in ("/console/x.js", "/console/..%2fopenapi.json", "/console"):
        assert shared[1].ask("GET", target).status == 404, target
    assert shared[1].ask("GET", "/console/").status == 400
