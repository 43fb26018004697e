"""Fixtures of the tests with real lunatic nodes. Those of tests/cluster are there too.

The first run on a machine builds lunatic, which takes ten minutes or more.
"""

import itertools
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import api  # noqa: E402
import certs  # noqa: E402
import cluster as clusters  # noqa: E402
import fixtures  # noqa: E402
import lunatic_node  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder, new_cluster, cluster = fixtures.folder, fixtures.new_cluster, fixtures.cluster
rng = fixtures.rng
released, released_cluster = fixtures.released, fixtures.released_cluster

NODE_CFG = clusters.TOP / "deploy" / "haproxy" / "node.cfg"


@pytest.fixture(scope="session")
def runtime():
    """Skips the tests where lunatic cannot be built."""
    try:
        return lunatic_node.program()
    except lunatic_node.Missing as why:
        pytest.skip(str(why))


@pytest.fixture
def new_node(runtime, folder):
    """Starts nodes, and ends them after the test."""
    lunatic_node.build_guest(folder)
    nodes = []
    numbers = itertools.count(1)  # several threads may start nodes

    def start(role, control_url, env=(), port=None, flags=()):
        name = f"{role}-{next(numbers)}"
        wasm = folder / f"{role}.wasm"
        node = lunatic_node.Node(folder, name, control_url, wasm, env, port, flags)
        nodes.append(node)
        return node

    yield start
    for node in nodes:
        node.kill()


def copy_guests(package, names, folder):
    """Skips the test where guests in Rust cannot be compiled."""
    try:
        compiled = lunatic_node.built("build-guests", clusters.TOP / package)
    except lunatic_node.Missing as why:
        pytest.skip(str(why))
    for name in names:
        shutil.copy(compiled / f"{name}.wasm", folder)


@pytest.fixture
def examples(folder):
    """Makes "chat", "counter" and "scheduler" roles of `new_node`."""
    copy_guests("lunatic/examples", ["chat", "counter", "scheduler"], folder)


@pytest.fixture
def typed(folder):
    """Makes the guest in typed/ a role of `new_node`."""
    copy_guests("tests/lunatic/typed", ["typed"], folder)


@pytest.fixture
def puppet(folder):
    """Makes the guest in puppet/ a role of `new_node`."""
    copy_guests("tests/lunatic/puppet", ["puppet"], folder)


@pytest.fixture
def new_puppet(new_node, proxy, puppet):
    """Starts a node with the guest in puppet/, and waits until it takes commands."""
    def start(port=None, flags=(), **env):
        node = new_node("puppet", proxy, env, port, flags)
        assert node.id
        return node
    return start


@pytest.fixture
def new_proxy(folder):
    """Starts HAProxy with node.cfg in front of a cluster, and returns the URL for nodes."""
    if (haproxy := shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")) is None:
        pytest.skip("haproxy is not installed: tools/install-deps test")
    started = []

    def start(cluster, **settings):
        port = clusters.free_port()
        env = {**os.environ, "CALLSIGN_LISTEN": f"{api.HOST}:{port}", **settings,
               **{f"CALLSIGN_REPLICA_{r.id}": f"{api.HOST}:{r.http_port}" for r in cluster}}
        with open(folder / f"haproxy-{len(started)}.log", "wb") as log:
            started.append(subprocess.Popen([haproxy, "-db", "-f", NODE_CFG], env=env, stdout=log,
                                            stderr=log, stdin=subprocess.DEVNULL))

        def answers():
            try:
                with api.Api(port, timeout=2) as one:
                    return one.request("GET", "/readyz").status == 200
            except (api.NotSent, api.Lost):
                return False
        clusters.eventually("HAProxy answers", answers)
        return f"http://{api.HOST}:{port}/"

    yield start
    for process in started:
        process.kill()
        process.wait()


@pytest.fixture
def proxy(cluster, new_proxy):
    """The control URL of nodes beside the proxy of a cluster without tokens."""
    return new_proxy(cluster)


@pytest.fixture
def secure_cluster(new_cluster):
    """TLS everywhere, and a token with which nodes can only join."""
    one = new_cluster().secure()
    one.join_token = certs.new_token(clusters.DAEMON, one.certs / "tokens", "nodes", "join")
    return one.start().wait_ready()
