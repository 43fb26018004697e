"""Under `callsign run`, the command guards its changes of values with the lock."""

import json

import pytest

from command import DONE, REFUSED, USAGE, script, url
from helpers.upgrades import wait_switched

CHANGES = ["value set k new", "value remove k", "value remove --prefix k", "value import export",
           "batch sets", "batch removes", "batch full", "batch long --chunk"]


def sets(count):
    return "value set k new\n" + "".join(f"value set more/{i} x\n" for i in range(count - 1))


class Job:
    """Runs scripts as a job in environment 7, in which the value k is "old"."""

    def __init__(self, replica, folder):
        self.replica, self.folder = replica, folder
        for name, text in [("sets", "put n 1 1\n" + sets(1)), ("removes", "value remove k\n"),
                           ("full", sets(128)), ("long", sets(300))]:
            (folder / name).write_text(text)
        self.outside("callsign value set k new --env 7; callsign value export k export --env 7\n"
                     "callsign value set k old --env 7")
        self.former = self.holding("printenv CALLSIGN_REVISION").strip()

    def outside(self, text):
        return script(text, self.folder, CALLSIGN_ENDPOINTS=url(self.replica))

    def holding(self, text):
        (self.folder / "job").write_text(text)
        return self.outside("callsign run job --env 7 -- sh job 2>&1")

    def ask(self, line, *, is_lost=False):
        """Returns the exit status and the output of a command."""
        token = f"CALLSIGN_REVISION={self.former}" if is_lost else ""
        *lines, status = self.holding(f'{token} {line}; echo "$?"').splitlines()
        return int(status), "\n".join(lines)

    def is_unchanged(self):
        return self.replica.ask("GET", "/api/values/k?env_id=7").body == b"old"


@pytest.fixture
def job(new_cluster, folder):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return Job(cluster[1], folder)


@pytest.mark.parametrize("change", CHANGES)
def test_only_the_holder_changes_a_value(job, change):
    status, shown = job.ask(f"callsign {change}", is_lost=True)
    assert status == REFUSED and "--unguarded" in shown
    status, shown = job.ask(f"callsign {change} --json", is_lost=True)
    assert status == REFUSED and "--unguarded" in json.loads(shown)["message"]
    assert job.is_unchanged()
    assert job.ask(f"callsign {change}")[0] == DONE
    assert not job.is_unchanged()


@pytest.mark.parametrize("change", CHANGES)
def test_unguarded_needs_no_lock(job, change):
    assert job.ask(f"callsign {change} --unguarded --if-held")[0] == USAGE
    assert job.ask(f"callsign {change} --unguarded", is_lost=True)[0] == DONE
    assert not job.is_unchanged()


def test_only_changes_of_values_beside_the_lock_are_guarded(job, shared):
    other = url(shared[1])
    for line, status in [
            ("callsign value set k new --env 1", DONE),
            (f"callsign value set guard/elsewhere x --env 7 --endpoint {other}", DONE),
            ("callsign put n 1 1 --env 7", DONE),
            ("callsign batch sets --env 1", DONE),
            ("sh -c '(echo put n 1 1; echo value get k) | callsign batch'", DONE),
            ("sh -c 'echo put n 1 1 | callsign batch --if-held'", REFUSED),
            ("sh -c 'echo value set k new --env 7 | callsign batch --env 1'", REFUSED)]:
        assert job.ask(line, is_lost=True)[0] == status, line
    assert job.is_unchanged()


def test_the_innermost_lock_guards(job):
    assert job.ask("callsign run inner --env 7 -- callsign value set a b", is_lost=True)[0] == DONE
    inner = "callsign run inner --env 7 --stop-timeout 600 -- sh -c"
    _, shown = job.ask(f"{inner} 'trap \"\" TERM; callsign remove inner --env 7; "
                       "callsign value set k new'")
    assert "--unguarded" in shown and job.is_unchanged()


def test_another_refusal_does_not_blame_the_guard(job):
    (job.folder / "taken").write_text(sets(127) + "value set k x --if-absent\n")
    for line in "callsign value set k new --if-absent", "callsign batch taken":
        status, shown = job.ask(line)
        assert status == REFUSED and "--unguarded" not in shown
    assert "line 128: " in shown and job.is_unchanged()


@pytest.mark.parametrize("option", ["", "--if-held"])
def test_a_batch_has_128_operations_beside_its_guard(job, option):
    (job.folder / "longer").write_text(sets(129))
    assert job.ask(f"callsign batch longer {option}")[0] == USAGE
    status, shown = job.ask(f"callsign batch full {option}")
    assert status == DONE and len(shown.splitlines()) == 128


def test_only_a_guard_that_comes_first_is_not_counted(job):
    put = {"op": "put", "name": "n", "node_id": 1, "process_id": 1}
    token = job.replica.ask("PUT", "/api/registry/g", put | {"name": "g"}).json()["revision"]
    guard, get = {"op": "guard", "name": "g", "token": token}, {"op": "get", "name": "g"}
    for ops in [get] * 129, [get] * 128 + [guard], [guard] * 130:
        assert job.replica.ask("POST", "/api/batch", {"ops": ops}).status == 400

    # The results of such a batch are stored for its key.
    request = "POST", "/api/batch", {"ops": [guard] + [put] * 128}, {"Idempotency-Key": "full"}
    first = job.replica.ask(*request).json()
    assert len(first["results"]) == 129
    assert job.replica.terminate() == 0
    job.replica.start()
    job.replica.wait_ready()
    assert job.replica.ask(*request).json() == first


def test_followers_take_a_full_batch(new_cluster, folder):
    cluster = new_cluster().start().wait_ready()
    job = Job(cluster.leader(), folder)
    for job.replica in cluster.followers():
        assert job.ask("callsign batch full --fixed-endpoints")[0] == DONE
