"""Fixtures of the tests on real daemons.

CALLSIGN_BUILDDIR names the build to test. The folders with data and logs are kept after a failure,
and the report names them. CALLSIGN_KEEP=1 always keeps them.
"""

import contextlib
import itertools
import os
import pathlib
import random
import shutil
import tempfile
import zlib

import pytest

import cluster as clusters
import release
from gateways import Gateway
from managed import Managed

pytest.register_assert_rewrite("helpers", "fault_checks", "steering_checks")

# ./check soak draws other seeds. It is in the environment for the programs that tests start.
SEED = os.environ.setdefault("CALLSIGN_SEED", "1")

# Files with long tests, or with a long series on one cluster. They run first, so that all processes
# of pytest-xdist finish at about the same time.
FIRST = ("test_console", "test_hostile", "test_lunatic", "test_openapi", "test_sequences",
         "test_strangers", "test_tutorial", "test_upgrade", "test_watch")

_name_numbers = itertools.count()


def seeds(count: int) -> range:
    """Numbers for the rounds of a test. They begin with CALLSIGN_SEED, which may be any text."""
    first = int(SEED) if SEED.isdecimal() else zlib.crc32(SEED.encode())
    return range(first, first + count)


def pytest_report_header():
    return [f"callsign: programs of {clusters.BUILD}, CALLSIGN_SEED={SEED}"]


class MemberCaches:
    """Keeps the command's cache of members out of the home directory, and empties it for each test.
    XDG_CACHE_HOME would also move the caches of compilers."""

    def __init__(self) -> None:
        self.path = pathlib.Path(tempfile.mkdtemp(prefix="callsign-cache-"))
        os.environ["CACHE_DIRECTORY"] = str(self.path)

    def pytest_runtest_logstart(self) -> None:
        shutil.rmtree(self.path / "callsign", ignore_errors=True)

    def pytest_unconfigure(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)


def pytest_configure(config):
    if not config.pluginmanager.has_plugin("member-caches"):
        config.pluginmanager.register(MemberCaches(), "member-caches")
    # Linux may divide the CPU among sessions first, and each daemon has its own. In one common
    # session, all workers together would get only as much CPU time as one daemon.
    if hasattr(config, "workerinput") and os.getsid(0) != os.getpid():
        os.setsid()
    config.addinivalue_line("markers", "alone: measures how soon something happens, or uses "
                                       "all cores, so that nothing else may run beside it")
    config.addinivalue_line("markers", "smoke: one of the quick tests that ./check runs first")
    config.addinivalue_line("markers", "manual: runs or reads pages of the manual, so that a "
                                       "change of a page selects it")
    config.addinivalue_line("markers", "essential: ./check runs it, unless it needs a release or "
                                       "the whole machine")
    config.addinivalue_line("markers", "released: uses the programs of a release (automatic)")
    for program in (clusters.DAEMON, clusters.COMMAND):
        if not os.access(program, os.X_OK):
            pytest.exit(f"{program} is missing: build it, or set CALLSIGN_BUILDDIR", 2)


@pytest.hookimpl(tryfirst=True)  # before pytest-xdist reads the marks
def pytest_collection_modifyitems(items):
    """With --dist loadgroup, tests that share the cluster of their module run in one process, one
    after the other. Each other test runs in the next free process."""
    items.sort(key=lambda item: not item.path.stem.startswith(FIRST))
    for item in items:
        if "released" in item.fixturenames:
            item.add_marker(pytest.mark.released)
        fixtures = [f for found in item._fixtureinfo.name2fixturedefs.values() for f in found]
        if any(f.scope == "module" for f in fixtures):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    folder = getattr(item, "callsign_folder", None)
    if report.failed:
        item.callsign_failed = True
        if folder is not None:
            report.sections.append(("kept", f"data and logs are in {folder}"))
            for log in sorted(folder.glob("*.log")):
                tail = log.read_text(errors="replace").splitlines()[-15:]
                report.sections.append((log.name, "\n".join(tail)))


def _new_folder():
    return pathlib.Path(tempfile.mkdtemp(prefix="callsign-"))


def _drop(folder, failed):
    if not failed and not os.environ.get("CALLSIGN_KEEP"):
        shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def rng(request):
    """Random numbers that are the same for the same CALLSIGN_SEED."""
    return random.Random(f"{SEED} {request.node.name}")


@pytest.fixture
def folder(request):
    """An empty folder for this test, kept if it fails."""
    path = _new_folder()
    request.node.callsign_folder = path
    yield path
    _drop(path, getattr(request.node, "callsign_failed", False))


@pytest.fixture
def new_cluster(folder):
    """Creates clusters that are stopped after the test."""
    made = []

    def make(count=3, flags=(), name="cluster", calm=True):
        path = folder / name if name != "cluster" else folder
        made.append(clusters.Cluster(path, count, flags, calm))
        return made[-1]

    yield make
    for one in made:
        one.stop()
    for one in made:
        one.check_logs()


@pytest.fixture
def new_gateway(folder):
    """Starts gateways, which must stop cleanly after the test."""
    with contextlib.ExitStack() as made:
        def make(replicas, *flags, wrapper=()):
            gateway = Gateway(folder, replicas, flags, wrapper)
            made.callback(gateway.stop)
            return gateway.start()

        yield make


@pytest.fixture
def new_managed(folder):
    """Creates clusters for init and join, which are stopped after the test."""
    with contextlib.ExitStack() as made:
        yield lambda name=".", flags=(): made.enter_context(Managed(folder / name, flags))


@pytest.fixture
def managed(new_managed):
    """Three replicas, from one init and two joins."""
    cluster = new_managed().init()
    cluster.join()
    cluster.join()
    return cluster


@pytest.fixture(params=[1, 2, 3])
def replica(shared, request):
    """Each replica of the shared cluster, one after the other: the leader and the followers must
    give the same answers."""
    return shared[request.param]


@pytest.fixture
def name(request):
    """A registry name that no other test uses."""
    return f"{request.node.nodeid}/{next(_name_numbers)}"


@pytest.fixture
def cluster(new_cluster):
    """Three replicas that are ready. Only this test uses them, so it may damage them."""
    return new_cluster().start().wait_ready()


@pytest.fixture
def released():
    """The programs of the last release. Skips the test where they cannot be built."""
    try:
        release.require()
    except release.Missing as why:
        pytest.skip(str(why))
    return release


@pytest.fixture
def released_cluster(released, new_cluster):
    """Creates clusters whose replicas run that release."""
    def make(*args, **more):
        cluster = new_cluster(*args, **more)
        for replica in cluster:
            replica.daemon = released.DAEMON
        return cluster

    return make


@pytest.fixture(scope="module")
def shared(request):
    """One cluster of three for all tests of a module. They must not stop or damage it."""
    path = _new_folder()
    failed_before = request.session.testsfailed
    with clusters.Cluster(path) as one:
        yield one.start().wait_healthy()
    failed = request.session.testsfailed > failed_before
    if failed:
        print(f"data and logs are in {path}")
    _drop(path, failed)
