"""A wrong name or environment does not look safe."""

import json

import pytest

from cluster import COMMAND, eventually
from command import DONE, REFUSED, USAGE, callsign, url
from helpers.holders import SUCCEEDED, Runner, piped
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched

TYPES = "app::Counter/lunatic::serializer::Bincode"


@pytest.fixture
def cluster(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster


def is_paused(replica, name):
    listed = replica.ask("GET", "/api/singletons?paused=true").json()["singletons"]
    return name in [item["name"] for item in listed]


@pytest.mark.parametrize("line", ["pause", "pause --existing", "pause --existing --force",
                                  "resume"])
def test_a_name_that_was_never_used_is_refused(cluster, line):
    Runner(cluster[1], 1, "host-a").run("mailer", SUCCEEDED)
    done = callsign(*line.split(), "mailr", "--json", endpoints=cluster)
    assert done.returncode == REFUSED
    assert json.loads(done.stdout)["code"] == "unknown_singleton"
    assert not is_paused(cluster[1], "mailr")
    assert callsign(*line.split(), "mailer", endpoints=cluster).returncode == DONE


def test_a_name_is_known_while_it_is_paused(cluster):
    assert "--force" in callsign("pause", "new", endpoints=cluster).stderr
    for line, status in [("pause --force --reason a", DONE), ("pause --reason a", DONE),
                         ("pause --reason a --existing", REFUSED), ("resume", DONE),
                         ("resume", REFUSED), ("resume --force", DONE)]:
        assert callsign(*line.split(), "new", endpoints=cluster).returncode == status, line


@pytest.mark.parametrize("options", [["--reason", "a"], ["--existing", "--force"]])
def test_a_name_with_a_holder_or_a_waiter_is_known(cluster, options):
    replica = cluster[1]
    Runner(replica, 1, "host-a").send("acquire", "held")
    assert replica.ask("PUT", "/api/nodes/2", {"ttl_ms": 600000}).status == 200
    tickets = [{"name": name, "process_id": 1} for name in ("of-session", "awaited")]
    piped(replica, "pause", "awaited", "--force", "--reason", "a")
    assert replica.ask("POST", "/api/locks", {"node_id": 2, "acquire": tickets}).status == 200
    for name in "held", "of-session", "awaited":
        done = callsign("pause", name, *options, "--wait", 0, endpoints=cluster)
        assert done.returncode != REFUSED and is_paused(replica, name), done.stderr


def test_a_pause_names_the_singleton_of_erlang_or_lunatic(cluster):
    meant = {"counter": ":counter", "Big": ":'Big'", "App.Cache": ":'Elixir.App.Cache'",
             "hello": f"{TYPES}/ProcessRef/hello", "a/b": f"@shop/{TYPES}/Process/a/b",
             "raw": "@shop/raw", "Queue": f"{TYPES}/ProcessRef/app@0.1.0::jobs::Queue"}
    runner = Runner(cluster[1], 1, "host-a")
    runner.send("acquire", *meant.values(), "billing/other", *(f"!{i}" for i in range(100)))
    for written, name in meant.items():
        for verb in "pause", "resume":
            done = callsign(verb, written, endpoints=cluster)
            assert done.returncode == REFUSED and f"did you mean {name}?" in done.stderr
    assert "did you mean" not in callsign("pause", "other", endpoints=cluster).stderr


def test_a_variable_for_the_environment_is_refused_only_if_it_misleads(cluster):
    for value, words, is_refused in [
            ("2", "run job -- true", True), ("2", "list", True), ("2", "health --lock job", True),
            ("1", "move --from a", True), ("2", "list --env 2", False),
            ("2", "list --env 3", False),
            ("1", "list", False), ("production", "list", False), ("", "list", False),
            ("2", "ps", False), ("2", "health", False), ("2", "node list", False)]:
        endpoints = {"CALLSIGN_ENDPOINTS": url(cluster[1])}
        done = callsign(*words.split(), env={"CALLSIGN_ENV": value, **endpoints})
        assert (done.returncode == USAGE) == is_refused, (value, words)
        assert ("CALLSIGN_ENV" in done.stderr) == is_refused, (value, words)


def test_a_variable_for_the_environment_starts_no_second_copy(cluster):
    variables = {"CALLSIGN_ENV": "2", "CALLSIGN_ENDPOINTS": url(cluster[1])}
    done = callsign("run", "job", "--", "echo", "ran", env=variables)
    assert (done.returncode, done.stdout) == (USAGE, "")
    assert "--env 1 to keep the present lock" in done.stderr
    assert "--env 2, stop it on all hosts" in done.stderr


def test_a_job_may_inherit_the_variable_for_the_environment_of_its_lock(cluster):
    variables = {"CALLSIGN_ENV": "2", "CALLSIGN_ENDPOINTS": url(cluster[1])}
    for lock_env, status in ("2", DONE), ("3", USAGE):
        done = callsign("run", "job", "--env", lock_env, "--", COMMAND, "list", env=variables)
        assert done.returncode == status and "CALLSIGN_ENV" in done.stderr


@pytest.mark.parametrize(("line", "status"), [
    ("value set offset 5 --if-held", DONE), ("list", DONE), ("run inner -- true", USAGE)])
def test_a_job_that_keeps_its_lock_can_save_its_work(cluster, line, status):
    variables = {"CALLSIGN_ENV": "2", "CALLSIGN_ENDPOINTS": url(cluster[1])}
    done = callsign("run", "job", "--env", 1, "--", COMMAND, *line.split(), env=variables)
    assert done.returncode == status


def test_the_refusal_of_a_bound_token_names_its_environments(new_cluster, folder):
    many = [str(2**64 - 1 - i) for i in range(16)]
    team = new_token(folder / "tokens", "team", "write", "env=" + ",".join(many))
    node = new_token(folder / "tokens", "node", "write", "env=7", "node=3")
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()

    def refusal(token, method, path, body=None):
        request = method, path, body, bearer(token)
        eventually("it is refused", lambda: replica.ask(*request).status == 403)
        return replica.ask(*request).json()["detail"]

    detail = refusal(team, "GET", "/api/registry/a")
    assert "--env" in detail and all(env in detail for env in many)
    assert "(7)" in refusal(node, "PUT", "/api/registry/a", {"node_id": 3, "process_id": 1})

    # Another environment would not help here.
    foreign = {"node_id": 4, "process_id": 1}
    assert "--env" not in refusal(node, "PUT", "/api/registry/a?env_id=7", foreign)
    assert "--env" not in refusal(node, "PUT", "/api/nodes/3", {"ttl_ms": 60000})
