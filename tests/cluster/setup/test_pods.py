"""`callsignd pod`: a numbered set of replicas, each on its own loopback address."""

import http.client
import json
import pathlib
import re
import shutil
import socket
import ssl
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import cluster as clusters
from command import DONE, callsign

HOSTS = "127.0.1.1{}"


def replace(path: pathlib.Path, content: bytes) -> None:
    draft = path.with_suffix(".draft")
    draft.write_bytes(content)
    draft.replace(path)


class Pod(clusters.Replica):
    """`data_dir` is the volume."""

    def __init__(self, folder: pathlib.Path, number: int) -> None:
        super().__init__(folder, number + 1, clusters.CALM)
        self.host = HOSTS.format(number)
        self.shared = folder / "shared"
        self.instance = ""  # empty while the pod does not exist
        self.log_start = 0
        self.data_dir.mkdir()

    def command(self) -> list[str]:
        return [str(self.daemon), "pod", "--name", f"set-{self.id - 1}", "--instance",
                self.instance, "--hosts", HOSTS, "--shared", str(self.shared), "--",
                "--data-dir", str(self.data_dir), "--peer", f"{self.host}:{self.peer_port}",
                "--http", f"{self.host}:{self.http_port}", *self.flags]

    def request(self, method: str, target: str, body: object = None) -> tuple[int, Any]:
        """The status is 0 if there is no response."""
        context = ssl.create_default_context(cafile=self.shared / "ca.crt")
        token = (self.shared / "admin.token").read_text().strip()
        connection = http.client.HTTPSConnection(self.host, self.http_port, context=context,
                                                 timeout=clusters.WAIT_S)
        try:
            connection.request(method, target, json.dumps(body) if body else None,
                               {"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            return response.status, json.load(response)
        except (OSError, http.client.HTTPException):
            return 0, {}
        finally:
            connection.close()

    def state(self) -> Any:
        return self.request("GET", "/api/cluster")[1]

    def logs_aside(self) -> int:
        return len(list(self.data_dir.glob("aside-*/raft")))


class Pods:
    """Creates and deletes pods, and restarts those that exit while a test waits."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.shared = folder / "shared"
        assert clusters.run(clusters.DAEMON, "pod-secret", self.shared).returncode == 0
        self.all = [Pod(folder, number) for number in range(5)]
        for pod in self.all:
            pod.peer_port, pod.http_port = self[0].peer_port, self[0].http_port

    def __getitem__(self, number: int) -> Pod:
        return self.all[number]

    def share(self, name: str, value: object) -> None:
        replace(self.shared / name, f"{value}\n".encode())

    def permit(self, purpose: str) -> None:
        replace(self[0].data_dir / "bootstrap", purpose.encode())

    def create(self, *numbers: int) -> None:
        for number in numbers:
            self[number].instance = str(uuid.uuid4())
            self[number].log_start = len(self[number].log)
            self[number].start()

    def delete(self, *numbers: int) -> None:
        for number in numbers:
            self[number].instance = ""
            if self[number].running:
                self[number].kill()

    def lose(self, *numbers: int) -> None:
        """Replaces the pods by ones with empty volumes."""
        self.delete(*numbers)
        for number in numbers:
            volume = self[number].data_dir
            shutil.rmtree(volume.rename(volume.with_name(str(uuid.uuid4()))), ignore_errors=True)
            volume.mkdir()
        self.create(*numbers)

    def install(self, count: int) -> str:
        self.share("replicas", count)
        self.permit("new")
        self.create(*range(count))
        return self.wait_voters(count)

    def wait(self, what: str, condition: Callable[[], Any]) -> Any:
        def supervised() -> Any:
            for pod in self.all:
                if pod.instance and not pod.running:
                    assert pod.process.returncode in (0, 4), pod.log
                    pod.start()
            return condition()
        return clusters.eventually(what, supervised, clusters.LONG_WAIT_S)

    def wait_log(self, number: int, text: str) -> None:
        pod = self[number]
        self.wait(f"pod {number} logs {text}", lambda: text in pod.log[pod.log_start:])

    def wait_voters(self, count: int) -> str:
        """Waits until the first pods are the voters of one cluster, and returns its id."""
        def common_id() -> str | None:
            if not all((pod.data_dir / "data/voter.marker").exists() for pod in self.all[:count]):
                return None
            ids = set()
            for pod in self.all[:count]:
                state = pod.state()
                roles = [member["role"] for member in state.get("members", [])]
                if roles != ["voter"] * count or not state["ready"]:
                    return None
                ids.add(state["cluster_id"])
            return ids.pop() if len(ids) == 1 else None
        return self.wait(f"{count} pods vote", common_id)

    def run(self, *words: object) -> str:
        done = callsign(*words, "--endpoint", f"https://{self[0].host}:{self[0].http_port}",
                        "--ca", self.shared / "ca.crt", "--token-file",
                        self.shared / "admin.token", "--timeout", clusters.WAIT_S)
        assert done.returncode == DONE, done.stderr
        return done.stdout

    def put(self, name: str) -> int:
        self.run("put", name, 1, 1)
        return self.revision_of(name)

    def revision_of(self, name: str) -> int:
        return int(json.loads(self.run("get", name, "--json"))["revision"])

    def remove(self, number: int) -> None:
        target = f"/api/cluster/members/{number + 1}"
        self.wait("the removal", lambda: self[0].request("DELETE", target)[0] in (200, 404))


@pytest.fixture
def pods(folder: pathlib.Path) -> Iterator[Pods]:
    made = Pods(folder)
    yield made
    made.delete(*range(5))
    for pod in made.all:
        assert not clusters.FATAL.search(pod.log)


def test_a_slow_first_start_logs_no_remedy(pods: Pods) -> None:
    pods.share("replicas", 3)
    pods.create(0)
    pods.wait_log(0, "event=pod_waits")
    pods.create(1, 2)
    for number in range(3):
        pods.wait_log(number, "no permission to bootstrap")
    pods.permit("new")
    pods.wait_voters(3)
    pods.delete(1, 2)
    pods.wait_log(0, "event=pod_no_leader")
    for pod in pods.all[:3]:
        assert re.findall(r".*(?:restore a|start over|recover | --).*", pod.log) == []


def test_a_removed_pod_stays_out_and_a_new_one_joins_on_its_volume(pods: Pods) -> None:
    cluster_id = pods.install(3)
    pods.create(3, 4)
    pods.wait_log(4, "not among the 3 replicas")
    pods.share("replicas", 5)
    pods.wait_voters(5)
    pods.delete(4)  # never learns of its removal
    pods.remove(4)
    pods.remove(3)
    pods[3].restart()
    pods.wait_log(3, "to add it again, delete the pod")
    pods.wait_voters(3)
    pods.delete(3)
    pods.create(3, 4)
    assert pods.wait_voters(5) == cluster_id
    assert [pod.logs_aside() for pod in pods.all] == [0, 0, 0, 1, 1]


def test_the_first_pod_heals_after_a_rotation(pods: Pods) -> None:
    cluster_id = pods.install(3)
    revision = pods.put("kept")
    assert pods[0].request("POST", "/api/cluster/ca", {"grace_s": 0})[0] in (200, 202)
    for number in range(3):
        pods.wait_log(number, "event=ca_rotated")
    pods.lose(0)
    pods.wait_log(0, "has another CA")
    pods.permit("new")
    pods.wait_log(0, "event=pod_permission_refused")
    for name in ("ca.crt", "vault"):
        replace(pods.shared / name, (pods[1].data_dir / "data" / name).read_bytes())
    assert pods.wait_voters(3) == cluster_id
    assert pods.revision_of("kept") == revision


def test_a_lost_majority_is_recovered_once_and_never_bootstrapped(pods: Pods) -> None:
    lost_id = pods.install(5)
    revision = pods.put("kept")
    pods.wait("pod 3 has the name", lambda: pods[3].state().get("revision") == revision)
    pods.lose(0, 1, 2)
    pods.wait_log(0, "event=started")
    pods.permit("new")
    pods.wait_log(0, "another pod has data")
    pods.share("recover", f"0 {lost_id}")
    pods.wait_log(0, "name another survivor")
    pods.share("recover", f"3 {lost_id}")
    cluster_id = pods.wait_voters(5)
    assert cluster_id > lost_id
    assert pods.revision_of("kept") > revision
    assert pods[4].logs_aside() == 1

    pods[3].restart()
    assert pods.wait_voters(5) == cluster_id
    assert pods[3].log.count("event=pod_recovered") == 1
    assert pods[0].log.count("event=pod_bootstrapped") == 1


def test_a_recovery_waits_for_running_pods_and_old_ones_follow_it(pods: Pods) -> None:
    pods.share("replicas", 3)
    pods[2].shared = shutil.copytree(pods.shared, pods.shared.with_name("stale"))
    lost_id = pods.install(3)
    pods.delete(1)
    pods.share("recover", f"0 {lost_id}")
    pods.wait_log(0, "the recovery begins when pod 2 has stopped")
    pods.delete(2)
    cluster_id = pods.wait_voters(1)
    pods.share("recover", "")
    pods.create(1, 2)
    pods.wait_log(2, "event=pod_set_aside")
    assert pods.wait_voters(3) == cluster_id


def test_empty_pods_wait_and_revisions_rise_afterwards(pods: Pods, folder: pathlib.Path) -> None:
    pods.install(3)
    pods.put("saved")
    pods.run("snapshot", "save", folder / "backup")
    before = pods.put("lost")
    pods.lose(0, 1, 2)
    for number in range(3):
        pods.wait_log(number, "no permission to bootstrap")
    pods.permit("restore")
    pods.wait_voters(3)
    assert [pods[n].request("GET", "/api/registry/saved")[0] for n in range(3)] == [503] * 3
    pods.run("snapshot", "restore", folder / "backup")
    restored = pods.revision_of("saved")
    assert restored > before

    # Two pods join the last one with data, which is then lost too.
    pods.lose(0, 1)
    pods.wait_log(0, "event=started")
    pods.wait_log(1, "event=started")
    pods.lose(2)
    pods.permit(f"new {restored}")  # the restore has put the revision ahead of the clock
    pods.wait_voters(3)
    assert pods.put("first") > restored


def test_only_an_empty_volume_takes_a_permission_or_another_secret(pods: Pods) -> None:
    pods.install(1)
    before_loss = pods.put("lost")
    pods.lose(0)
    pods.permit("new soon")
    pods.wait_log(0, "the revision in the permission must be")
    pods.permit("new")
    pods.wait_voters(1)
    assert pods.put("first") > before_loss
    pods.permit("new")
    pods.wait_log(0, "event=pod_permission_refused")
    assert not (pods[0].data_dir / "bootstrap").exists()
    assert pods[0].terminate() == 0

    before = {path: path.read_bytes() for path in pods.shared.iterdir()}
    assert clusters.run(clusters.DAEMON, "pod-secret", pods.shared).returncode == 0
    assert {path: path.read_bytes() for path in pods.shared.iterdir()} == before
    (pods.shared / "vault").unlink()
    assert clusters.run(clusters.DAEMON, "pod-secret", pods.shared).returncode == 0
    pods.wait_log(0, "bring back the earlier secret")
    assert "cannot lock" in clusters.run(*pods[0].command()).stderr
    assert pods[0].terminate() == 0


def report_of(pod: Pod, token: str) -> str | None:
    context = ssl.create_default_context(cafile=pod.shared / "ca.crt")
    connection = http.client.HTTPSConnection(pod.host, pod.http_port, context=context,
                                             timeout=clusters.WAIT_S)
    connection.request("GET", "/livez", headers={"Authorization": f"Bearer {token}"})
    with connection.getresponse() as response:
        assert response.status == 200
        return response.getheader("Callsign-Pod")


def test_a_waiting_pod_tells_only_the_others_what_it_has(pods: Pods) -> None:
    cluster_id = pods.install(1)
    pods.delete(0)
    pods.share("recover", f"1 {cluster_id}")
    pods.create(0, 1)
    token = (pods.shared / "admin.token").read_text().strip()
    for number, content in enumerate((f"data of cluster {cluster_id}", "empty")):
        pod = pods[number]
        pods.wait_log(number, "event=pod_waits")
        with socket.create_connection((pod.host, pod.http_port)) as stray:
            stray.sendall(bytes(range(256)))
        assert report_of(pod, token) == f"{pod.host}:{pod.http_port} {content}"
        assert report_of(pod, "wrong") is None
        assert report_of(pod, "") is None
        for target in ("/readyz", "/api/registry/printer"):
            status, problem = pod.request("GET", target)
            assert (status, problem["code"]) == (503, "not_caught_up")


def test_silence_is_not_empty_and_does_not_use_up_the_permission(pods: Pods) -> None:
    pods.share("replicas", 3)
    pods.permit("new")
    pods.create(0, 1)
    pods.wait_log(0, f"may have data: cannot connect to {pods[2].host}")
    # The proxy of a service mesh accepts a connection, and closes it if its pod does not listen.
    with socket.create_server((pods[2].host, pods[2].http_port)) as proxy:
        proxy.settimeout(clusters.WAIT_S)
        while f"handshake with {pods[2].host}" not in pods[0].log:
            proxy.accept()[0].close()
    assert "event=pod_bootstrapped" not in pods[0].log
    pods.create(2)
    pods.wait_voters(3)


def test_the_data_of_a_waiting_pod_prevents_a_bootstrap(pods: Pods) -> None:
    pods.install(3)
    pods.delete(0, 1, 2)
    (pods[2].data_dir / "data/pod-origin").write_text("damaged")
    pods.create(2)
    pods.lose(0, 1)
    pods.permit("new")
    pods.wait_log(0, "reports: unreadable data")
    pods.wait_log(0, "event=pod_permission_refused")
    assert not (pods[0].data_dir / "data").exists()


def test_a_permission_needs_its_request(pods: Pods) -> None:
    pods.share("replicas", 1)
    pods.share("new", "other")
    pods.permit("new 0 first")
    pods.create(0)
    pods.wait_log(0, "the permission is for the request first")
    pods.share("new", "first")
    pods.wait_voters(1)


def test_the_credentials_come_from_the_volumes(pods: Pods) -> None:
    def publish_from(pod: Pod) -> None:
        for path in ("admin.token", "data/ca.crt", "data/vault"):
            source = pod.data_dir / path
            replace(pods.shared / source.name, source.read_bytes())

    for path in pods.shared.iterdir():
        path.unlink()
    pods.share("replicas", 3)
    pods.permit("new")
    pods.create(0, 1, 2)
    pods.wait_log(0, "event=started")
    publish_from(pods[0])
    cluster_id = pods.wait_voters(3)
    revision = pods.put("kept")

    pods.delete(0, 1, 2)
    for name in ("admin.token", "vault"):
        (pods.shared / name).unlink()
    pods.create(1, 2)
    pods.lose(0)
    pods.permit("new")
    pods.wait_log(0, "event=pod_permission_refused")
    publish_from(pods[2])
    assert pods.wait_voters(3) == cluster_id
    assert pods.revision_of("kept") == revision


def test_wrong_options_are_refused(pods: Pods) -> None:
    pods[0].instance = "first"
    for right, wrong, message in (("set-0", "set-15", "--name must"),
                                  ("first", "", "--instance must"),
                                  (HOSTS, "127.0.0.1", "--hosts must"),
                                  ("--shared", "--other", "pod needs"),
                                  ("--heartbeat-ms", "--id", "does not go with")):
        done = clusters.run(*(wrong if word == right else word for word in pods[0].command()))
        assert (done.returncode, message in done.stderr) == (2, True), done.stderr
