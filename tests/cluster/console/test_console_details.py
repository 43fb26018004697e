"""The console's values and histories, and its use by keyboard and on a phone."""

import base64
import datetime
import re

import pytest

from cluster import eventually
from helpers.browser import (
    HOSTILE,
    await_text,
    check_fits,
    look_at,
    open_view,
    rows,
    shown_names,
    text,
)
from helpers.holders import Runner, lease, piped, shown
from helpers.upgrades import wait_switched


@pytest.fixture
def replica(new_cluster):
    one = new_cluster(count=1).start().wait_ready()
    wait_switched(one)
    return one[1]


def write(replica, operations):
    for i in range(0, len(operations), 100):
        assert replica.ask("POST", "/api/batch", {"ops": operations[i:i + 100]}).status == 200


def put(name, node=1, process=1):
    return {"op": "put", "name": name, "node_id": node, "process_id": process}


def set_value(key, data=b""):
    return {"op": "set", "key": key, "value": base64.b64encode(data).decode()}


def focused(page):
    return page.execute_script("return document.activeElement.textContent")


def open_link(page, table, label):
    """By keyboard."""
    link = eventually(f"{table} has {label}", lambda: page.find_element("id", table)
                      .find_elements("link text", label))[0]
    link.send_keys("\n")


def test_a_value_is_text_or_hexadecimal(page, replica):
    values = {"html": (f"{HOSTILE[0]}\nü\u202e".encode(), f"{HOSTILE[0]}\nü\\u202E"),
              "a&b#c/../d": (b"\xff\xfe<b>", "ff fe 3c 62 3e"),
              "zeros": (bytes(300), " ".join(["00"] * 300))}
    write(replica, [set_value(key, data) for key, (data, _) in values.items()])
    look_at(page, replica)
    for key, (data, contents) in values.items():
        open_link(page, "values", key)
        await_text(page, "value-note", f" {len(data)} bytes")
        assert text(page, "value-contents") == contents
        assert focused(page).startswith(f"Value of {key}")
        assert page.find_elements("css selector", "#value-contents *") == []
    check_fits(page, "value")
    assert replica.ask("DELETE", "/api/values/zeros").status == 200
    await_text(page, "value-note", "has no value with this key")
    assert text(page, "value-contents") == ""


def test_more_than_200_values(page, replica):
    keys = [f"key/{i:03}" for i in range(250)]
    write(replica, [set_value(key) for key in keys])
    look_at(page, replica)
    await_text(page, "values-more", "the first 200")
    page.find_element("id", "values-more").send_keys("\n")
    eventually("all are listed", lambda: [row[0] for row in rows(page, "values")] == keys)
    assert text(page, "values-more") == ""
    open_link(page, "values", keys[-1])
    await_text(page, "value-note", "0 bytes")
    page.find_element("id", "value-close").send_keys("\n")
    eventually("its row has the focus", lambda: focused(page) == keys[-1])


def test_an_outage_has_one_length_and_only_a_fault_is_red(page, replica):
    def seconds(words):
        number, unit = re.search(r"(\d+)(ms|s|m) (ago|so far)", words).group(1, 2)
        return int(number) * {"ms": 0.001, "s": 1, "m": 60}[unit]

    def get_end():
        listed = replica.ask("GET", "/api/singletons").json()["singletons"]
        return listed and listed[0]["condition"] == "down" and listed[0]

    write(replica, [put("mailer")])
    assert replica.ask("DELETE", "/api/registry/mailer").status == 200
    holder = Runner(replica, 1, "host-a", ttl_ms=5000, role="service")
    holder.send("acquire", "mailer")
    look_at(page, replica, "#view=singletons&name=mailer")
    singleton = eventually("the lease expires", get_end)
    end = singleton["last_end"]
    assert singleton["since"] == end["end"] and end["end"] in piped(replica, "ps")[0]

    now = replica.ask("GET", "/api/singletons").json()["now"]
    silence = datetime.datetime.fromisoformat(now) - datetime.datetime.fromisoformat(
        end["last_alive"])
    assert seconds(shown(replica, "ps")[1]) >= silence.seconds >= 4

    def agree():
        row, timeline = rows(page, "singletons")[0][3], rows(page, "holders")[0][4]
        return abs(seconds(row) - seconds(timeline)) <= 1

    await_text(page, "holders", "no holder")
    await_text(page, "singletons", "runs nowhere")
    eventually("the row and the timeline agree", agree)

    page.find_element("id", "to-lock").click()
    # Until the history is drawn, the table shows the recent changes, which have the expiry too.
    await_text(page, "changes", "removed: 1 / 1")
    await_text(page, "changes", "lease expired")
    red = page.execute_script("""return [...document.querySelectorAll("#changes .bad")]
        .map((cell) => cell.nextElementSibling.textContent)""")
    assert set(red) == {"lease expired"}
    check_fits(page, "history")


def test_the_focus_follows_its_row(page, replica):
    write(replica, [put(f"n/{i:03}") for i in range(600)])
    look_at(page, replica, "#env=1&prefix=n/")
    await_text(page, "more", "Show more")
    page.find_element("id", "more").send_keys("\n")
    open_link(page, "entries", "n/550")
    await_text(page, "changes-title", "History of n/550")
    page.back()
    eventually("its row has the focus", lambda: focused(page) == "n/550")
    assert page.execute_script("""const {x, y} = document.activeElement.getBoundingClientRect();
        return document.elementFromPoint(x + 2, y + 5) === document.activeElement""")
    write(replica, [put("n/")])
    eventually("the rows have moved", lambda: shown_names(page)[0] == "n/")
    assert focused(page) == "n/550"


def test_going_back_keeps_the_filter_of_singletons(page, replica):
    Runner(replica, 1, "host-a").send("acquire", "job/a", "job/b", "other")
    look_at(page, replica, "#view=singletons&prefix=job/")
    open_link(page, "singletons", "job/b")
    await_text(page, "holders", "host-a")
    page.find_element("id", "to-list").send_keys("\n")
    eventually("its row has the focus", lambda: focused(page) == "job/b"
               and [row[0] for row in rows(page, "singletons")] == ["job/a", "job/b"])
    assert page.find_element("name", "prefix").get_attribute("value") == "job/"


def test_the_start_page_and_a_phone(page, replica):
    largest = 2**64 - 1
    lease(replica, largest, "web-17.eu-central.example.org")
    write(replica, [put("billing/invoices/worker-with-a-long-name", largest, largest),
                    put("printer"), set_value("billing/offset", b"7")])
    look_at(page, replica, "")
    await_text(page, "leader", "The leader is replica 1.")
    await_text(page, "entries", "web-17")
    assert page.find_element("id", "prefix").accessible_name == "Prefix of names and keys"
    assert page.find_element("css selector", "#search button").text == "Search"
    page.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
        "width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": True})
    try:
        assert page.execute_script("""return [...document.querySelectorAll("#entries td")]
            .every((cell) => cell.getBoundingClientRect().right <= 390)""")
    finally:
        page.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    eventually("the usage is read", lambda: rows(page, "usage-environments"))
    for view in "names", "replicas", "usage":
        open_view(page, view)
        check_fits(page, f"view-{view}")


def is_outdated(page):
    return page.execute_script("return !document.getElementById('names-age').hidden")


def test_each_response_shows_that_the_data_is_current(page, replica):
    """On a slow link, a whole turn of the page's requests takes longer than its data is current."""
    look_at(page, replica)
    page.execute_script("""const real = fetch;
        window.fetch = (url, ...rest) =>
            url.includes("/api/drains") ? real(url, ...rest) : new Promise(() => {});""")
    eventually("the turn hangs", lambda: is_outdated(page))
    eventually("another response counts", lambda: page.execute_async_script("""
        const done = arguments[0];
        Promise.all([import("./console/api.js"), import("./console/freshness.js")])
            .then(([api, freshness]) => api.getStale("/api/drains", {}).then(freshness.isCurrent))
            .then(done);"""))


def test_a_clock_that_is_set_back_hides_no_outage(page, replica):
    look_at(page, replica)
    await_text(page, "values-note", "No value")
    page.execute_script("const real = Date.now; Date.now = () => real() - 600000;")
    replica.kill()
    await_text(page, "values-age", "may have changed")


def test_a_refusal_by_a_proxy_is_not_blamed_on_the_token(page, replica):
    look_at(page, replica)
    page.execute_script("window.fetch = async () => new Response('Forbidden', {status: 403});")
    await_text(page, "notice", "A proxy has refused")
