"""All recipes run at the same time, and reach one managed cluster by its host name."""

import contextlib
import os
import shutil
import signal
import time

import api
import cluster as clusters
import pytest
from services import EXAMPLES, GEVENT, PYTHON, RECIPES, Recipe, Service, Visitor

REQUEST_TIMEOUT_S = 5  # the default of both clients
RELEASED = [("put", "request"), ("remove", "request")]  # the history of a name that never expired


class Site:
    """A cluster, the files with which the services reach it, and the services."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.ca_file = cluster.folder / "services-ca.pem"
        self.token_file = cluster.folder / "services.token"
        self.services = []
        shutil.copy(cluster.ca_file, self.ca_file)
        self.replace_token("first")

    @contextlib.contextmanager
    def running(self, recipes):
        with contextlib.ExitStack() as started:
            for recipe in recipes:
                service = Service(recipe, self.cluster.folder, self.variables())
                self.services.append(started.enter_context(service))
            yield

    def variables(self):
        endpoints = ",".join(f"https://localhost:{r.http_port}" for r in self.cluster)
        return {"CALLSIGN_ENDPOINTS": endpoints, "CALLSIGN_CA": str(self.ca_file),
                "CALLSIGN_TOKEN_FILE": str(self.token_file)}

    def replace_token(self, name):
        new = self.token_file.with_suffix(".new")
        new.touch(0o600)
        new.write_text(self.cluster.output("token", "create", name, "write") + "\n")
        new.replace(self.token_file)

    def update_ca(self):
        done = clusters.run(clusters.COMMAND, "ca", "update", env=self.variables())
        assert done.returncode == 0, done.stderr
        self.cluster.output("ca", "update")
        self.cluster.load_ca()

    def read(self, target):
        """Asks any replica, also during an election."""
        def ask():
            answer = self.cluster.running()[0].ask("GET", target)
            assert answer.status in (200, 404, 503), answer
            return answer.status != 503 and answer
        return clusters.eventually(f"a response to {target}", ask)

    def entries(self):
        return {e["name"]: e for e in self.read("/api/registry?prefix=web/").json()["entries"]}

    def node(self, entry):
        answer = self.read(f"/api/nodes/{entry['node_id']}")
        assert answer.status == 200, f"{entry} has lost its node"
        return answer.json()

    def names_of(self, service):
        entries = self.entries().items()
        return [name for name, e in entries if self.node(e)["address"] == service.address]

    def history(self, name):
        changes = self.read(f"/api/history?name={api.quote(name)}").json()["changes"]
        return [(change["event"], change["cause"]) for change in changes]

    def wait_registered(self):
        def registered():
            assert [s for s in self.services if s.process.poll() is not None] == []
            return len(self.entries()) == sum(s.recipe.names for s in self.services)
        clusters.eventually("all names are registered", registered, clusters.LONG_WAIT_S)
        for service in self.services:
            assert len(self.names_of(service)) == service.recipe.names, service
            clusters.eventually(f"{service} serves", lambda s=service: s.look_up("none")[0] == 404)

    def wait_heartbeats(self, entries):
        """Waits until each of these entries has had its lease renewed."""
        left = {}

        def renewed():
            for name in list(waiting):
                node = self.node(entries[name])
                assert node["state"] == "up", node
                if node["lease_left_ms"] > left.get(name, node["lease_left_ms"]):
                    waiting.remove(name)
                left[name] = node["lease_left_ms"]
            return not waiting
        waiting = set(entries)
        clusters.eventually("a heartbeat of each session", renewed)


@pytest.fixture
def site(new_managed):
    cluster = new_managed().init("--http-name", "localhost")
    for _ in range(2):
        invitation = cluster.invite()
        host = cluster.new_host()
        done = host.prepare("join", invitation, "--http-name", "localhost")
        assert done.returncode == 0, done.stderr
        cluster.start_joined(host)
    site = Site(cluster)
    with site.running(RECIPES):
        site.wait_registered()
        yield site


def rotate_ca(site):
    """Follows docs/operations/security.md. Afterwards no connection from before is left."""
    cluster, old = site.cluster, site.ca_file.read_text()
    cluster.output("ca", "rotate")
    site.update_ca()
    cluster.output("ca", "rotate", "--grace", "0")
    cluster.wait_phase("steady")
    site.update_ca()
    assert old.strip() not in site.ca_file.read_text()
    for replica in cluster:
        assert replica.terminate() == 0
        replica.start()
        cluster.wait_ready()


def rotate_token(site):
    cluster, old = site.cluster, site.token_file.read_text().strip()
    site.replace_token("second")
    cluster.output("token", "revoke", "first")
    clusters.eventually("all replicas refuse the old token",
                        lambda: all(cluster.status_with(old, r) == 401 for r in cluster))


def kill_replica(site):
    """Kills the first endpoint, while it leads."""
    site.cluster.lead(site.cluster[1])
    site.cluster[1].kill()
    site.cluster.wait_ready()


def check_visitors(visitors, had_election):
    """Each service still serves. A lookup may have failed only by waiting for a slow election."""
    before = {visitor: visitor.successes + len(visitor.failures) for visitor in visitors}
    for visitor in visitors:
        clusters.eventually(f"{visitor.service} responds",
                            lambda v=visitor: v.successes + len(v.failures) > before[v])
        failures, visitor.failures = visitor.failures, []
        if had_election:
            failures = [f for f in failures if f.status != 503 or f.seconds < REQUEST_TIMEOUT_S]
        assert failures == [], visitor.service
        assert visitor.service.look_up(visitor.target) == (200, visitor.service.address)


def test_names_survive_rotations_and_a_killed_replica(site):
    entries = site.entries()
    with contextlib.ExitStack() as visiting:
        visitors = [visiting.enter_context(Visitor(service, name))
                    for service in site.services for name in site.names_of(service)]
        for event in (rotate_ca, rotate_token, kill_replica):
            event(site)
            site.wait_heartbeats(entries)
            assert site.entries() == entries, event.__name__
            check_visitors(visitors, had_election=event is not rotate_token)

    for service in site.services:
        service.process.terminate()
    for service in site.services:
        service.wait_exit()
    # No name was removed before, and none was left to expire.
    assert site.entries() == {}
    for name in entries:
        assert site.history(name) == RELEASED, name


@pytest.mark.alone
def test_sigterm_frees_the_names_within_a_second(site):
    for service in site.services:
        names = site.names_of(service)
        began = time.monotonic()
        service.process.terminate()
        clusters.eventually(f"the names of {service} are free",
                            lambda names=names: site.entries().keys().isdisjoint(names))
        freed_s = time.monotonic() - began
        service.wait_exit()
        exited_s = time.monotonic() - began
        print(f"{service}: free after {freed_s:.2f} s, exited after {exited_s:.2f} s")
        assert freed_s < 1, service
        # The exit of Python needs CPU time, which other programs on the machine may take.
        crowding = max(1, os.getloadavg()[0] / len(os.sched_getaffinity(0)))
        assert exited_s < crowding + service.recipe.delay_s, service


def worker_pids(site):
    masters = ",".join(str(service.process.pid) for service in site.services)
    return set(clusters.run("pgrep", "--parent", masters).stdout.split())


def test_gunicorn_starts_during_an_outage_and_replaces_its_workers(new_managed):
    site = Site(new_managed().init("--http-name", "localhost"))
    site.cluster[1].kill()
    with site.running(r for r in RECIPES if r.title.endswith("-preload")):
        for service in site.services:
            clusters.eventually(f"{service} warns", lambda s=service: "not registered" in s.log,
                                clusters.LONG_WAIT_S)
        site.cluster.start().wait_ready()
        site.wait_registered()

        old = site.entries()
        old_pids = worker_pids(site)
        assert old_pids
        for service in site.services:
            service.process.send_signal(signal.SIGHUP)
        clusters.eventually("the old workers leave", lambda: site.entries().keys().isdisjoint(old))
        # gunicorn prints a traceback if the quick shutdown reaches a worker that is exiting.
        clusters.eventually("the old workers end", lambda: worker_pids(site).isdisjoint(old_pids))
        site.wait_registered()

        new = site.entries()
        for service in site.services:
            service.process.send_signal(signal.SIGINT)  # the quick shutdown
        for service in site.services:
            service.wait_exit()
    for name in old | new:
        assert site.history(name) == RELEASED, name


ELECTING_CONFIG = """
import os
import callsign

bind = os.environ["ADDRESS"]

def {hook}({parameters}):
    worker.election = callsign.Client().elect(
        "{hook}", ttl=600, on_elected=lambda _: worker.log.info("elected"))

def worker_exit(server, worker):
    worker.election.resign()
    worker.election.wait()
"""


def test_gevent_workers_elect_before_and_after_their_patches(new_managed):
    site = Site(new_managed().init("--http-name", "localhost"))
    recipes = []
    for hook, parameters in ("post_fork", "server, worker"), ("post_worker_init", "worker"):
        config = site.cluster.folder / f"{hook}.py"
        config.write_text(ELECTING_CONFIG.format(hook=hook, parameters=parameters))
        command = (*GEVENT, "--preload", "--workers", "1", "--config", config)
        recipes.append(Recipe(hook, command, warning="MonkeyPatchWarning"))
    with site.running(recipes):
        for service in site.services:
            clusters.eventually(f"{service} leads", lambda s=service: "elected" in s.log,
                                clusters.LONG_WAIT_S)
            clusters.eventually(f"{service} serves", lambda s=service: s.look_up("none")[0] == 404)
            service.process.terminate()
        for service in site.services:
            service.wait_exit()
            assert site.read(f"/api/registry/{service.recipe.title}").status == 404


def test_readmes_show_the_recipes():
    readme = (EXAMPLES.parent / "README.md").read_text()
    for name in ("gunicorn.conf.py", "asgi.py"):
        assert f"```python\n{(EXAMPLES / name).read_text()}```" in readme, name
    go = clusters.TOP / "client/go"
    source = (go / "example/service/main.go").read_text()
    main = source[source.index("func main"):source.index("\nfunc must")]
    assert f"```go\n{main}```" in (go / "README.md").read_text()


def test_python_recipes_have_correct_types():
    cache = clusters.BUILD / "services/mypy-cache"
    done = clusters.run(PYTHON, "-m", "mypy", "--strict", "--cache-dir", cache,
                        *EXAMPLES.glob("*.py"), timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
