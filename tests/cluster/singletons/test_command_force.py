"""Without --force, the command refuses a second pause, and the end of a node that has a lock."""

import concurrent.futures
import json

import pytest

from command import DONE, REFUSED, UNAVAILABLE, USAGE, callsign, url
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched


class Site:
    """A replica with the tokens "a" and "b", and "team", which is bound to environment 7."""

    def __init__(self, new_cluster, folder):
        self.folder = folder
        for name, *rights in ["a", "admin"], ["b", "write"], ["team", "write", "env=7"]:
            (folder / name).touch(0o600)
            (folder / name).write_text(new_token(folder / "tokens", name, *rights))
        self.replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
        self.replica.wait_ready()

    def run(self, token, *words):
        return callsign(*words, "--token-file", self.folder / token, endpoints=[self.replica])

    def ask(self, method, path, body=None):
        response = self.replica.ask(method, path, body, bearer((self.folder / "a").read_text()))
        assert response.status == 200, response
        return response.json()

    def use(self):
        done = callsign("--endpoint", url(self.replica), "--token-file", self.folder / "a",
                        "run", "job", "true")
        assert done.returncode == DONE, done.stderr

    def acquire(self, node):
        self.ask("PUT", f"/api/nodes/{node}", {"ttl_ms": 600_000})
        self.ask("POST", "/api/locks",
                 {"node_id": node, "acquire": [{"name": "job", "process_id": 1}]})

    def tickets(self):
        return [(t["node_id"], t["state"]) for t in self.ask("GET", "/api/locks?name=job")["locks"]]

    def pause(self):
        return self.ask("GET", "/api/singletons?name=job")["singletons"][0]["pause"]


@pytest.fixture
def site(new_cluster, folder):
    return Site(new_cluster, folder)


def test_a_second_pause_must_be_a_retry(site):
    site.use()
    assert site.run("a", "pause", "job", "--reason", 'a "b"').returncode == DONE
    first = site.pause()
    for token, *options in [["a"], ["a", "--reason", "other"], ["b", "--reason", 'a "b"'],
                            ["a", "--reason", 'a "b"', "--exclusive"],
                            ["a", "--reason", "other", "--exclusive", "--force"]]:
        done = site.run(token, "pause", "job", *options)
        assert done.returncode == REFUSED and "already paused by a since" in done.stderr
        assert ("--force" in done.stderr) == ("--exclusive" not in options)
    retry = site.run("a", "pause", "job", "--reason", 'a "b"', "--json")
    assert json.loads(retry.stdout) == {"outcome": "done", "changed": False}
    assert site.pause() == first
    assert site.run("b", "pause", "job", "--reason", "other", "--force").returncode == DONE
    assert site.pause() == first | {"by": "b", "reason": "other"}


@pytest.mark.parametrize("options", [[], ["--reason", ""]])
def test_a_pause_without_a_reason_is_no_retry(site, options):
    site.use()
    assert [site.run("a", "pause", "job", *options).returncode for _ in "12"] == [DONE, REFUSED]


def test_one_of_simultaneous_pauses_succeeds(site):
    site.use()
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        done = pool.map(lambda i: site.run("a", "pause", "job", "--reason", i), range(8))
        statuses = [one.returncode for one in done]
    assert sorted(statuses) == [DONE] + [REFUSED] * 7
    assert site.pause()["reason"] == str(statuses.index(DONE))


@pytest.mark.parametrize("verb", ["pause", "resume"])
def test_a_failure_is_not_an_unknown_name(site, verb):
    def failure(*options):
        done = site.run("team", verb, "job", "--json", *options)
        return done.returncode, json.loads(done.stdout)["code"]

    assert failure() == failure("--env", 1) == (USAGE, "forbidden")
    assert failure("--env", 7) == (REFUSED, "unknown_singleton")
    site.replica.kill()
    assert failure("--env", 7)[0] == UNAVAILABLE


def test_a_pause_is_retried_on_replicas_of_the_release(released_cluster):
    cluster = released_cluster().start().wait_ready()
    wait_switched(cluster)
    for line, status in [("pause --reason a", REFUSED), ("pause --reason a --force", DONE),
                         ("pause --reason a", DONE), ("pause --reason b", REFUSED),
                         ("resume", DONE)]:
        assert callsign(*line.split(), "job", endpoints=cluster).returncode == status, line


def test_node_down_keeps_a_node_that_holds_or_awaits_a_lock(site):
    site.acquire(1)
    site.acquire(2)
    for node in 1, 2:
        done = site.run("b", "node", "down", node)
        assert done.returncode == REFUSED and "--force" in done.stderr
    assert site.tickets() == [(1, "held"), (2, "waiting")]

    # A holder that was asked to stop may still work.
    site.ask("DELETE", "/api/registry/job")
    assert site.run("b", "node", "down", 1).returncode == REFUSED
    assert site.run("b", "node", "down", 1, "--force").returncode == DONE
    assert site.tickets() == [(2, "held")]


def test_node_down_keeps_a_lock_that_its_token_cannot_see(site):
    site.acquire(1)
    assert site.run("team", "node", "down", 1).returncode != DONE
    assert site.tickets() == [(1, "held")]


def test_only_force_ends_an_expiring_lock(site):
    site.acquire(1)
    assert site.run("a", "node", "up", 1, "--incarnation", "new").returncode == DONE
    assert site.run("a", "node", "down", 1).returncode == DONE
    assert site.tickets() == [(1, "expiring")]
    assert site.run("a", "node", "down", 1, "--force").returncode == DONE
    assert site.tickets() == []
