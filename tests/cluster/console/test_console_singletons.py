"""The console's singletons, their timelines, and the links between its views."""

import re
import time

import pytest

import certs
import cluster as clusters
from cluster import eventually
from helpers.browser import (
    HOSTILE,
    await_text,
    check_fits,
    look_at,
    open_view,
    rows,
    screenshot,
    shown_names,
    sign_in,
    text,
)
from helpers.catchup import FREQUENT_SNAPSHOTS
from helpers.holders import FAILED, SUCCEEDED, Runner
from helpers.singletons import drain, serve
from helpers.upgrades import wait_switched


@pytest.fixture
def replica(new_cluster):
    one = new_cluster(count=1).start().wait_ready()
    wait_switched(one)
    return one[1]


def await_names(page, names):
    eventually(f"the table has {len(names)} names: {names[:5]}",
               lambda: [row[0] for row in rows(page, "singletons")] == names)


def is_green(page):
    return "good" in page.find_element("id", "health").get_attribute("class")


def lanes(page):
    """The texts of the bars in each lane, by their place on the screen."""
    return page.execute_script("""
        const all = (kind) => [...document.querySelectorAll(kind)];
        return all(".lane").map((lane) => [lane.textContent, ...all(".bar")
            .filter((bar) => bar.offsetTop === lane.offsetTop).map((bar) => bar.textContent)])""")


def test_bad_ends_come_first_and_have_a_timeline(page, replica):
    a, b, c = (Runner(replica, i + 1, f"host-{letter}") for i, letter in enumerate("abc"))
    c.run("backup", SUCCEEDED | {"Callsign-Duration-Ms": "754000"})
    a.run("report", FAILED | {"Callsign-Duration-Ms": "41000"}, env=2)
    a.run("scheduler", SUCCEEDED)
    c.run("scheduler", FAILED)
    silent = Runner(replica, 4, "host-a", ttl_ms=5000)
    silent.renew()
    for runner in silent, b, a, c:
        runner.send("acquire", "scheduler")
    for runner in c, b:
        runner.send("acquire", "mailer")
    look_at(page, replica, "")
    eventually("host-b takes over", lambda: len(rows(page, "singletons")) == 4
               and rows(page, "singletons")[1][2] == "host-b")
    assert [row[:3] for row in rows(page, "singletons")] == [
        ["report", "failed", ""], ["scheduler", "running", "host-b"],
        ["backup", "free", ""], ["mailer", "running", "host-c"]]
    report, scheduler, *_ = rows(page, "singletons")
    assert "failed on host-a after 41s: exit status 9" in report[5]
    assert scheduler[4] == "host-a, host-c"
    await_text(page, "attention", "1 singleton has failed")
    assert not is_green(page)
    assert text(page, "registry-title") == ""
    check_fits(page, "singletons")

    page.find_element("link text", "scheduler").click()
    page.refresh()
    await_text(page, "holders", "host-a went silent")
    *hosts, gaps = lanes(page)
    assert hosts == [["host-a", "1", "3"], ["host-c", "2"], ["host-b", "4"]]
    assert gaps[:2] == ["gaps", ""]
    assert rows(page, "holders")[1][1] == "no work"
    assert "exit status 9" in text(page, "holders")
    await_text(page, "attention", "1 singleton has failed")
    check_fits(page, "timeline")
    page.find_element("id", "to-lock").click()
    await_text(page, "tickets", "host-b")
    check_fits(page, "names")

    open_view(page, "singletons")
    page.find_element("name", "host").send_keys("host-b\n")
    await_names(page, ["scheduler", "mailer"])
    page.refresh()
    await_names(page, ["scheduler", "mailer"])
    a.run("report", SUCCEEDED, env=2)
    eventually("the header is green", lambda: is_green(page))
    assert text(page, "attention") == ""


def await_state(page, state, colour):
    eventually(f"it is {state} and {colour}", lambda: page.execute_script("""
        const cell = document.querySelector("#singletons .state");
        return [cell?.textContent, cell?.classList[0]]""") == [state, colour])


def test_a_service_needs_a_holder(page, replica):
    Runner(replica, 2, "host-b").run("unknown", {"Callsign-Outcome": "stopped"})
    runner = Runner(replica, 1, "host-a", role="service", start="checked")
    runner.send("acquire", "mailer")
    look_at(page, replica, "")
    await_state(page, "starting", "warn")
    runner.report("mailer")
    await_state(page, "running", "good")
    runner.send("release", "mailer", outcome={"Callsign-Outcome": "stopped"})
    await_state(page, "runs nowhere", "bad")
    await_text(page, "attention", "1 service runs nowhere")
    assert rows(page, "singletons")[1][:2] == ["unknown", "free"]
    replica.ask("DELETE", "/api/singletons?name=mailer")
    eventually("the header is green", lambda: is_green(page))


def test_a_holder_that_starts_or_stops_is_green_nowhere(page, replica):
    def check_views(condition, ticket, colour):
        look_at(page, replica, "#view=singletons&name=mailer")
        await_state(page, condition, colour)
        if colour == "good":
            eventually("the header is green",
                       lambda: page.find_elements("css selector", "#health.good"))
        else:
            await_text(page, "attention", f"1 singleton is {condition}")
            assert page.find_elements("css selector", "#attention.mild")
            assert not page.find_elements("css selector", "#health.good")
        eventually("the bar has that colour",
                   lambda: page.find_elements("css selector", f"#lanes .{colour}"))
        assert bool(page.find_elements("css selector", "#timeline .good")) == (colour == "good")
        screenshot(page, f"{condition}-timeline.png")
        page.find_element("id", "to-lock").click()
        eventually(f"the ticket is {ticket}", lambda: page.execute_script("""
            const cell = document.querySelector("#tickets td");
            return [cell?.textContent, cell?.className]""") == [ticket, colour])
        screenshot(page, f"{condition}-lock.png")

    a, b = (Runner(replica, i, f"host-{i}", role="service", start="checked") for i in (1, 2))
    for runner in a, b:
        runner.send("acquire", "mailer")
    check_views("starting", "held, starting", "warn")
    a.report("mailer")
    check_views("running", "held", "good")
    assert replica.ask("POST", "/api/singletons/pause", {"name": "mailer"}).status == 200
    check_views("stopping", "lost", "warn")


def test_a_holder_that_never_began_ends_no_gap(page, replica):
    a, b, c = (Runner(replica, i, f"host-{i}") for i in (1, 2, 3))
    a.run("mailer", FAILED)
    b.run("mailer", {"Callsign-Outcome": "stopped", "Callsign-Duration-Ms": "0"})
    c.send("acquire", "mailer")
    look_at(page, replica, "#view=singletons&name=mailer")
    await_text(page, "holders", "with the failed starts")
    assert [row[1] for row in rows(page, "holders")] == ["host-3", "no work", "host-2", "host-1"]


def test_a_hold_has_the_result_of_its_job(page, replica):
    runner = Runner(replica, 1, "host-a", role="job")
    runner.send("acquire", "report")
    runner.report("report", FAILED)
    look_at(page, replica, "")
    await_state(page, "failed", "bad")
    await_text(page, "attention", "1 singleton has failed")
    assert "exit status 9" in text(page, "singletons")
    runner.send("release", "report", outcome=FAILED)
    runner.send("acquire", "report")
    runner.report("report", SUCCEEDED)
    await_state(page, "holding", "quiet")
    eventually("the header is green", lambda: is_green(page))


def test_a_crash_loop_is_folded_and_unstable(page, replica):
    a, b = (Runner(replica, i, f"host-{i}", role="service", start="checked") for i in (1, 2))
    for runner in [a, b] * 4:
        runner.run("mailer", FAILED)
    a.send("acquire", "mailer")
    look_at(page, replica, "#view=singletons&name=mailer")
    await_state(page, "unstable", "bad")
    await_text(page, "attention", "1 singleton is unstable")
    await_text(page, "holders", "several hosts")
    assert lanes(page) == [["host-1", "1", "9"], ["several hosts", "2\N{EN DASH}8"], ["gaps"]]
    check_fits(page, "folded")


def test_data_older_than_the_ttl_is_not_green(page, replica):
    def is_running():
        Runner(replica, 1, "host-a", ttl_ms=6000).send("acquire", "mailer")
        return page.find_elements("css selector", "#lanes .good")

    look_at(page, replica, "#view=singletons&name=mailer")
    eventually("it runs", is_running)
    replica.kill()
    await_state(page, "was running", "warn")
    assert page.find_elements("css selector", "#timeline .good") == []


def test_a_pause_shows_its_reason_and_raises_no_alarm(page, replica):
    Runner(replica, 1, "host-a").run("report", FAILED)
    look_at(page, replica, "")
    await_text(page, "attention", "1 singleton has failed")
    replica.ask("POST", "/api/singletons/pause", {"name": "report", "reason": "<b>migration"})
    await_text(page, "singletons", "<b>migration")
    assert rows(page, "singletons")[0][1] == "paused"
    eventually("the header is green", lambda: is_green(page))
    page.find_element("link text", "report").click()
    await_text(page, "operations", "<b>migration")
    check_fits(page, "paused")
    page.find_element("id", "to-lock").click()
    await_text(page, "lock-why", "<b>migration")


def test_a_service_by_its_ticket_shows_its_restarts_and_its_absence(page, replica):
    replica.ask("PUT", "/api/nodes/1", {"ttl_ms": 600000})
    item = {"name": "counter"}
    for process in range(1, 5):
        body = {"node_id": 1, "acquire": [item | {"process_id": process}]}
        answer = replica.ask("POST", "/api/locks", body, {"Callsign-Role": "service"})
        item["replaces"] = answer.json()["acquire"][0]["token"]
    look_at(page, replica, "")
    await_text(page, "singletons", "restarted at least once; running on node 1")
    replica.ask("DELETE", "/api/nodes/1")
    await_text(page, "attention", "runs nowhere")


def test_foreign_text_stays_text(page, replica):
    name = HOSTILE[1] + "&view=usage#" + "x" * 100
    runner = Runner(replica, 1, HOSTILE[0] + "\u202e")
    for _ in range(23):
        runner.run(name, SUCCEEDED | {"Callsign-Reason": HOSTILE[1]}, env=2**64 - 1)
    look_at(page, replica, "")
    await_names(page, [name])
    page.find_element("css selector", "#singletons a").click()
    await_text(page, "holders", HOSTILE[1])
    assert lanes(page)[0][0].startswith(HOSTILE[0])
    assert "no longer kept: 3" in text(page, "timeline-note")
    assert "\u202e" not in page.page_source
    assert page.find_elements("css selector", "main img, main script") == []
    check_fits(page, "foreign")


def test_ten_thousand_singletons(page, replica):
    """pytest -s prints the times."""
    def timed(what, address, attention, first):
        began = time.monotonic()
        look_at(page, replica, address)
        await_text(page, "attention", attention)
        eventually(what, lambda: any(first in row for row in rows(page, "singletons")))
        print(f"{what}: {time.monotonic() - began:.2f} s")

    names = [f"job/{i:04}" for i in range(10000)]
    runner = Runner(replica, 1, "host-a")
    runner.send("acquire", *names)
    runner.send("release", names[-1], outcome=FAILED)
    timed("one has failed", "", "1 singleton has", names[-1])
    await_names(page, [names[-1], *names[:199]])
    page.find_element("id", "singletons-more").click()
    await_names(page, [names[-1], *names[:399]])
    timed("a prefix", "#view=singletons&prefix=job/777", "1 singleton has", "job/7770")
    runner.send("release", *names[:-1], outcome=FAILED)
    timed("all have failed", "", "10000 singletons have", "failed")
    assert len(rows(page, "singletons")) == 200


def test_each_view_keeps_its_state_during_an_outage(page, new_cluster):
    three = new_cluster().start().wait_ready()
    wait_switched(three)
    runner = Runner(three[1], 1, "host-a")
    runner.run("report", FAILED)
    runner.send("acquire", "mailer")
    assert three[1].ask("GET", "/api/registry/mailer").status == 200  # it has applied the write
    three[2].kill()
    three[3].kill()
    look_at(page, three[1], "")
    await_names(page, ["report", "mailer"])
    await_text(page, "singletons-age", "may not be up to date")
    await_text(page, "attention", "1 singleton")
    eventually("the names are read", lambda: shown_names(page) == ["mailer"])
    three[1].kill()
    await_text(page, "health", "no response")
    open_view(page, "names")
    assert "mailer" in text(page, "entries")
    open_view(page, "singletons")
    await_names(page, ["report", "mailer"])
    assert "1 singleton" in text(page, "attention")
    assert page.find_element("link text", "3").get_attribute("hash") == "#view=singletons"
    check_fits(page, "outage")


def test_a_bound_token_sees_its_environment(page, folder):
    writer = certs.new_token(clusters.DAEMON, folder / "tokens", "writer", "write")
    reader = certs.new_token(clusters.DAEMON, folder / "tokens", "reader", "read", "env=7")
    headers = {"Authorization": f"Bearer {writer}"}
    with clusters.Cluster(folder, count=1, flags=["--tokens", str(folder / "tokens")]) as one:
        one.start()[1].wait_ready()
        eventually("it has records",
                   lambda: one[1].ask("GET", "/api/singletons", None, headers).status == 200)
        runner = Runner(one[1], 1, "host-a", headers)
        runner.run("theirs", FAILED)
        runner.run("ours", FAILED, env=7)
        look_at(page, one[1], "#view=singletons&env=1")
        await_text(page, "notice", "needs a token")
        sign_in(page, reader)
        await_text(page, "singletons-note", "outside of the environments")
        open_view(page, "singletons")
        await_names(page, ["ours"])
        await_text(page, "attention", "1 singleton has")


def test_links_without_a_view_show_names(page, replica):
    with replica.api() as a:
        assert a.put("printer", 1, 1).status == 201
    for address in "", "#env=1&prefix=pr", "#env=1&prefix=&name=printer":
        look_at(page, replica, address)
        await_text(page, "entries", "printer")
    assert text(page, "changes-title") == "History of printer"
    assert text(page, "singletons-title") == ""


def test_a_replica_that_catches_up(page, new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    look_at(page, scene.leader, "#view=replicas")
    scene.replace_behind_slow_link()
    progress = rf"{scene.away.id} snapshot \S+ MB of 16\.\d MB"
    eventually("it shows the progress", lambda: re.match(progress, text(page, "catchups")))
    check_fits(page, "replicas")
    scene.link.rate = None
    eventually("the transfer has ended", lambda: text(page, "catching-up") == "")


def test_drained_hosts_and_their_standbys_are_marked(page, replica):
    holder, _ = serve(replica)
    drain(replica, "host-b", "<b>kernel</b>")
    look_at(page, replica, "")
    await_text(page, "drains", "host-b is drained")
    assert re.fullmatch(r"host-b is drained until [-\d: ]+ UTC: <b>kernel</b>",
                        text(page, "drains"))
    await_text(page, "singletons", "host-b (drained)")
    check_fits(page, "drains")

    holder.send("release", "mailer")
    await_text(page, "attention", "1 service runs nowhere")
    page.find_element("link text", "mailer").click()
    page.find_element("id", "to-lock").click()
    await_text(page, "tickets", "waiter 1, drained")
    await_text(page, "lock-why", "That ends with the drain")

    replica.ask("DELETE", "/api/drains?host=host-b&reason=%3Cb%3Ekernel%3C/b%3E")
    open_view(page, "singletons")
    eventually("the drain is gone", lambda: text(page, "drains") == "")
