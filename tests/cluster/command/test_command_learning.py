"""The command and the gateway learn the members of their cluster, and remember them."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

import pytest

import api
import certs
import cluster as clusters
from cluster import Replica, eventually
from command import DONE, NOT_FOUND, UNAVAILABLE, USAGE, callsign, url, wait_renewed
from gateways import Gateway
from links import Link
from managed import Managed
from members import Grown, join, remove_member

WARNING = "none of the given endpoints is a member"
FILES_MAX = 128
NOBODY = 65534
SLOW_S = 0.5  # longer than the patience of a request, but far from the time that means "down"
# Makes a checkpoint for each line of its input, and prints the line with the exit status.
JOB = """echo ready; while read -r line; do
    "$0" value set --if-held place "$line" >/dev/null; echo "$line $?"; done"""


class Program:
    """A command that keeps running."""

    def __init__(self, path: pathlib.Path, *words: object) -> None:
        self.path = path
        with open(path, "wb") as log:
            self.process = subprocess.Popen([clusters.COMMAND, *map(str, words)], bufsize=0,
                                            stdin=subprocess.PIPE, stdout=log, stderr=log)

    def expect(self, text: str) -> None:
        eventually(f"{self.path.name} has {text!r}", lambda: text in self.path.read_text())

    def checkpoint(self, line: str, status: int = DONE) -> None:
        self.process.stdin.write(f"{line}\n".encode())
        self.expect(f"{line} {status}\n")

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()


Start = Callable[..., Program]
NewGateway = Callable[..., Gateway]


@pytest.fixture
def start(folder: pathlib.Path) -> Iterator[Start]:
    with contextlib.ExitStack() as stack:
        def make(*words: object) -> Program:
            program = Program(folder / f"{words[0]}.log", *words)
            stack.callback(program.kill)
            return program

        yield make


@pytest.fixture(autouse=True)
def cache(folder: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> pathlib.Path:
    """Gives the test its own home, and returns the directory of the cache."""
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(folder / ".config"))
    for variable in "CACHE_DIRECTORY", "XDG_CACHE_HOME":
        monkeypatch.delenv(variable, raising=False)
    return folder / ".cache/callsign/members"


@pytest.fixture
def three(folder: pathlib.Path) -> Iterator[Grown]:
    """The profile has only replica 1, and replica 2 leads."""
    with Grown(folder) as cluster:
        cluster.start().wait_healthy().lead(cluster[2])
        wait_listed(cluster[1], 3)
        (folder / ".config/callsign").mkdir(parents=True)
        (folder / ".config/callsign/config").write_text(f"endpoint = {url(cluster[1])}\n")
        yield cluster


def wait_listed(replica: Replica, count: int) -> None:
    def is_listed() -> bool:
        headers = replica.ask("GET", "/api/cluster", headers={"Callsign-Members": "0"}).headers
        return len(json.loads(headers.get("Callsign-Members", "{}")).get("addresses", [])) == count

    eventually(f"{count} members are listed", is_listed)


def look_up(*words: object, **variables: str) -> int:
    return callsign("get", "absent", *words, env=variables).returncode


def fill(cache: pathlib.Path) -> pathlib.Path:
    assert look_up() == NOT_FOUND
    file, = cache.iterdir()
    return file


def wait_cached(cache: pathlib.Path, replica: Replica) -> None:
    def is_cached() -> bool:
        with contextlib.suppress(FileNotFoundError):
            return any(f':{replica.http_port}"' in file.read_text() for file in cache.iterdir())
        return False

    eventually(f"the cache has replica {replica.id}", is_cached)


def wait_warned_once(log: pathlib.Path) -> None:
    """A thread of its own prints the warning, so a response can come before it."""
    eventually(f"{log.name} has the warning", lambda: WARNING in log.read_text())
    assert log.read_text().count(WARNING) == 1


def replace(cluster: Grown, old_id: int) -> None:
    old, new = cluster[old_id], cluster.another(old_id + 3, cluster.running())
    join(cluster, new, old)
    cluster.lead(new)
    remove_member(new, old_id)
    old.wait_exit()


def take_over(new_cluster: Callable[..., clusters.Cluster], replica: Replica) -> Replica:
    """Starts another cluster at the HTTP address of a replica that has exited."""
    other = new_cluster(1, name="other")
    other[1].http_port = replica.http_port
    other.start().wait_ready()
    wait_listed(other[1], 1)
    return other[1]


@pytest.mark.essential
@pytest.mark.parametrize("fault", [Replica.kill, Replica.pause])
def test_a_new_command_works_while_its_endpoint_is_down(
        three: Grown, cache: pathlib.Path, fault: Callable[[Replica], None]) -> None:
    file = fill(cache)
    before = file.stat()
    assert look_up() == NOT_FOUND
    fault(three[1])
    for words in ("put", "a", 1, 1), ("get", "a"), ("member", "list"):
        done = callsign(*words)
        assert (done.returncode, done.stderr) == (DONE, "")
    assert file.stat().st_mtime_ns == before.st_mtime_ns
    assert before.st_mode & 0o777 == 0o600


def test_the_profile_of_init_is_enough(managed: Managed, cache: pathlib.Path) -> None:
    managed.wait_healthy().lead(managed[2])
    wait_listed(managed[1], 3)
    fill(cache)
    managed[1].pause()
    assert look_up() == NOT_FOUND
    done = callsign("member", "remove", 1, "--timeout", 3)  # as long as one handshake may take
    assert done.returncode == DONE, done.stderr


def test_some_commands_ask_only_their_endpoint(three: Grown, cache: pathlib.Path) -> None:
    fill(cache)
    three[1].kill()
    assert look_up("--endpoint", url(three[1])) == UNAVAILABLE
    assert look_up("--endpoint", url(three[1]), "--profile", "default") == UNAVAILABLE
    assert look_up(CALLSIGN_ENDPOINTS=url(three[1])) == UNAVAILABLE
    assert look_up("--fixed-endpoints") == UNAVAILABLE
    assert look_up(CALLSIGN_FIXED_ENDPOINTS="1") == UNAVAILABLE
    assert look_up(CALLSIGN_FIXED_ENDPOINTS="yes") == USAGE
    assert callsign("health").returncode == UNAVAILABLE
    assert callsign("status").returncode == UNAVAILABLE
    assert url(three[2]) not in callsign("doctor", "--json").stdout
    assert look_up(CALLSIGN_FIXED_ENDPOINTS="0") == NOT_FOUND


def test_a_failure_names_all_members(three: Grown, cache: pathlib.Path) -> None:
    fill(cache)
    for replica in three:
        replica.kill()
    done = callsign("put", "a", 1, 1, "--timeout", 600)
    assert done.returncode == UNAVAILABLE
    assert [replica for replica in three if url(replica) not in done.stderr] == []


@pytest.mark.usefixtures("three")
def test_variables_move_the_cache(folder: pathlib.Path) -> None:
    xdg = {"XDG_CACHE_HOME": f"{folder}/xdg"}
    assert look_up(CACHE_DIRECTORY=f"{folder}/unit:{folder}/second", **xdg) == NOT_FOUND
    assert look_up(**xdg) == NOT_FOUND
    places = [file.parents[2].name for file in folder.glob("*/callsign/members/*")]
    assert sorted(places) == ["unit", "xdg"]


@pytest.mark.usefixtures("three")
def test_an_unusable_cache_is_no_error(cache: pathlib.Path) -> None:
    file = fill(cache)
    good = file.read_bytes()
    for damaged in b"", good[:-20], b"\xff\0" * 50000, good.replace(b"http:", b"https:"):
        file.write_bytes(damaged)
        assert fill(cache).read_bytes() == good
    file.unlink()
    os.mkfifo(file)
    assert fill(cache).read_bytes() == good
    file.unlink()
    cache.chmod(0o500)
    for variables in {}, {"HOME": ""}, {"XDG_CACHE_HOME": os.devnull}:
        done = callsign("list", env=variables)
        assert (done.returncode, done.stderr) == (DONE, "")


def test_a_cache_that_others_can_change_is_not_used(three: Grown, cache: pathlib.Path) -> None:
    file = fill(cache)
    three[1].kill()
    for path in file, cache:
        path.chmod(0o770)
        assert look_up() == UNAVAILABLE
        path.chmod(0o700)
        if os.geteuid() == 0:
            os.chown(path, NOBODY, -1)
            assert look_up() == UNAVAILABLE
            os.chown(path, 0, -1)
        assert look_up() == NOT_FOUND


@pytest.mark.usefixtures("three")
def test_the_files_that_were_used_last_remain(cache: pathlib.Path) -> None:
    cache.mkdir(0o700, parents=True)
    files = [cache / f"{number:016x}" for number in range(2 * FILES_MAX)]
    for number, file in enumerate(files):
        file.touch()
        os.utime(file, (number, 0))
    assert look_up() == NOT_FOUND
    assert len(list(cache.iterdir())) == FILES_MAX
    assert [file for file in files if file.exists()] == files[1 - FILES_MAX:]


def test_another_cluster_at_a_cached_address_is_not_used(
        three: Grown, cache: pathlib.Path, new_cluster: Callable[..., clusters.Cluster]) -> None:
    fill(cache)
    for replica in three:
        replica.kill()
    other = take_over(new_cluster, three[2])
    done = callsign("put", "a", 1, 1)
    assert done.returncode == UNAVAILABLE
    assert f"{url(other)}: not a replica of this cluster" in done.stderr
    assert other.state()["names"] == 0


def test_the_given_endpoint_decides_the_cluster(
        three: Grown, cache: pathlib.Path, new_cluster: Callable[..., clusters.Cluster]) -> None:
    fill(cache)
    remove_member(three[2], 1)
    three[1].wait_exit()
    given = f"{api.HOST}:{three[1].http_port}"
    eventually("the removal is known",
               lambda: given not in json.loads(fill(cache).read_text())["addresses"])
    other = take_over(new_cluster, three[1])
    identity = other.state()["identity"]
    eventually("the other cluster is used", lambda: identity in fill(cache).read_text())
    other.kill()
    assert look_up() == UNAVAILABLE


def test_a_slow_endpoint_is_not_down(
        three: Grown, cache: pathlib.Path, new_cluster: Callable[..., clusters.Cluster]) -> None:
    fill(cache)
    three[1].kill()
    other = new_cluster(1, name="other").start().wait_ready()[1]
    link = Link((api.HOST, three[1].http_port), (api.HOST, other.http_port))
    with contextlib.closing(link):
        link.cut()
        threading.Timer(SLOW_S, link.mend).start()
        assert callsign("put", "a", 1, 1).returncode == DONE
    assert (other.state()["names"], three[2].state()["names"]) == (1, 0)


def test_a_refused_token_is_not_down(
        three: Grown, cache: pathlib.Path, new_cluster: Callable[..., clusters.Cluster]) -> None:
    fill(cache)
    three[1].kill()
    other = new_cluster(1, name="other")
    other[1].http_port = three[1].http_port
    certs.new_token(clusters.DAEMON, three.folder / "tokens", "other", "admin")
    other[1].flags += ["--tokens", str(three.folder / "tokens")]
    other[1].start()
    other[1].wait_ready()
    for words in ("put", "a", 1, 1), ("member", "lead", 3), ("watch",), ("run", "a", "--", "true"):
        assert callsign(*words).returncode == USAGE


def test_a_refused_certificate_is_not_down(
        managed: Managed, cache: pathlib.Path,
        new_cluster: Callable[..., clusters.Cluster]) -> None:
    managed.wait_healthy().lead(managed[2])
    wait_listed(managed[1], 3)
    fill(cache)
    managed[1].kill()
    other = new_cluster(1, name="other").secure()
    other[1].http_port = managed[1].http_port
    other.start().wait_ready()
    assert look_up() == UNAVAILABLE


@pytest.mark.parametrize("case", ["forwarded-port", "moved-name"])
def test_the_cache_needs_endpoints_that_lead_where_they_did(
        folder: pathlib.Path, monkeypatch: pytest.MonkeyPatch, case: str) -> None:
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if clusters.run(*isolated, "true").returncode != 0:
        pytest.skip("a network and mounts of one's own take root")
    monkeypatch.setenv("PYTHONPATH", str(clusters.TOP / "tests/lib"))
    scene = pathlib.Path(__file__).with_name("cache_scene.py")
    done = clusters.run(*isolated, sys.executable, scene, folder, case,
                        timeout=2 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stderr


def test_a_cached_address_gets_no_token_outside_loopback(
        three: Grown, cache: pathlib.Path, folder: pathlib.Path) -> None:
    """A name other than localhost may lead anywhere. This one has no address."""
    file = fill(cache)
    saved = json.loads(file.read_text())
    saved["addresses"].append("member.invalid:8101")
    file.write_text(json.dumps(saved))
    (folder / "token").touch(0o600)
    (folder / "token").write_text("a" * 32)
    for replica in three:
        replica.kill()
    done = callsign("list", "--token-file", folder / "token", "--insecure-token")
    assert url(three[2]) in done.stderr
    assert "member.invalid" not in done.stderr


def test_long_commands_learn_with_an_explicit_endpoint(three: Grown, start: Start) -> None:
    assert callsign("put", "before", 1, 1, endpoints=[three[1]]).returncode == DONE
    watch = start("watch", "--endpoint", url(three[1]))
    watch.expect("before")
    start("node", "keep", 7, "--ttl", 6, "--endpoint", url(three[1]))
    eventually("the node is up", lambda: three[2].ask("GET", "/api/nodes/7").status == 200)
    three[1].kill()
    assert callsign("put", "after", 1, 1, endpoints=[three[2]]).returncode == DONE
    watch.expect("after")
    wait_renewed(three[2], 7, times=2)


@pytest.mark.essential
def test_a_job_follows_its_run_without_a_cache(
        three: Grown, start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", os.devnull)
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", url(three[1]))
    run = start("run", "job", "--", "sh", "-c", JOB, clusters.COMMAND)
    run.checkpoint("first")
    assert WARNING not in run.path.read_text()
    for old_id in 1, 2, 3:
        replace(three, old_id)
        run.checkpoint(f"without-{old_id}")
    wait_warned_once(run.path)
    run.process.stdin.close()
    run.process.stdin = None
    assert run.process.wait(clusters.WAIT_S) == DONE


def test_a_job_inherits_fixed_endpoints(three: Grown, start: Start, cache: pathlib.Path) -> None:
    fill(cache)
    run = start("run", "job", "--fixed-endpoints", "--ttl", 300, "--",
                "sh", "-c", JOB, clusters.COMMAND)
    run.checkpoint("first")
    three[1].kill()
    run.checkpoint("second", UNAVAILABLE)


def test_a_running_run_updates_the_cache(three: Grown, start: Start, cache: pathlib.Path) -> None:
    start("run", "job", "--ttl", 600, "--", "sh", "-c", JOB, clusters.COMMAND).expect("ready")
    join(three, three.another(4, list(three)), three[2])
    wait_cached(cache, three[4])


def test_an_idle_gateway_follows_and_remembers(
        three: Grown, new_gateway: NewGateway, cache: pathlib.Path) -> None:
    gateway = new_gateway([three[1]])
    session = gateway.session()
    assert gateway.put(f"key?acquire={session}", b"1")
    for old_id in 1, 2, 3:
        replace(three, old_id)
        wait_cached(cache, three[old_id + 3])
    assert gateway.pair("key")["Session"] == session
    wait_warned_once(gateway.log_path)
    gateway.kill()
    gateway.start()
    assert gateway.put(f"key?acquire={session}", b"2")
    wait_warned_once(gateway.log_path)


def rebuild(cluster: clusters.Cluster) -> None:
    cluster[1].kill()
    shutil.rmtree(cluster[1].data_dir)
    cluster.start().wait_ready()


def test_a_job_stays_in_the_cluster_of_its_lock(
        new_cluster: Callable[..., clusters.Cluster], start: Start) -> None:
    cluster = new_cluster(1).start().wait_ready()
    wait_listed(cluster[1], 1)
    run = start("run", "job", "--ttl", 600, "--endpoint", url(cluster[1]), "--",
                "sh", "-c", JOB.replace("--if-held", "--unguarded"), clusters.COMMAND)
    run.checkpoint("early")
    run.process.send_signal(signal.SIGSTOP)  # so the job meets the new cluster first
    rebuild(cluster)
    run.checkpoint("late", UNAVAILABLE)
    run.process.send_signal(signal.SIGCONT)
    run.expect("moves to another cluster")
    assert run.process.wait(clusters.WAIT_S) == UNAVAILABLE
    assert cluster[1].ask("GET", "/api/values/place").status == 404


def test_a_restarted_job_works_in_the_new_cluster(
        new_cluster: Callable[..., clusters.Cluster], start: Start) -> None:
    cluster = new_cluster(1).start().wait_ready()
    job = '"$0" value set --if-held place 1 && echo ready; read -r line'
    start("run", "job", "--restart", "--ttl", 4, "--endpoint", url(cluster[1]), "--",
          "sh", "-c", job, clusters.COMMAND).expect("ready")
    rebuild(cluster)
    eventually("the job writes", lambda: cluster[1].ask("GET", "/api/values/place").status == 200)


def test_a_gateway_keeps_nothing_of_a_former_cluster(
        new_cluster: Callable[..., clusters.Cluster], new_gateway: NewGateway) -> None:
    cluster = new_cluster(1).start().wait_ready()
    gateway = new_gateway(cluster)
    session = gateway.session()
    for number in range(50):
        assert gateway.put(f"dir/key?acquire={session}", b"%d" % number)
    index = gateway.index("kv/dir?recurse")
    blocking = f"kv/dir?recurse&index={index}"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        blocked = pool.submit(gateway.ask, "GET", blocking)
        rebuild(cluster)
        eventually("the gateway moves", lambda: "cluster_changed" in gateway.log)
    assert blocked.result().status in (404, 500)
    assert gateway.ask("GET", blocking).status == 404
    assert gateway.ask("PUT", f"session/renew/{session}").status == 404

    assert gateway.put("dir/key?cas=0", b"new")
    new_index = gateway.index("kv/dir?recurse")
    assert gateway.put("unrelated")
    assert gateway.index("kv/dir?recurse") == new_index < index
