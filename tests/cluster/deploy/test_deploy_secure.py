"""The manifest for Kubernetes with TLS and tokens, tested without Kubernetes: runs the commands in
its file, and starts the daemons with exactly its options, in a folder tree like that of the
container. The services of Compose run in tests/docker."""

import os
import re
import shlex
import socket

import pytest
import yaml

import api
import certs
import cluster as clusters

DEPLOY = clusters.TOP / "deploy"
COMPOSE = DEPLOY / "container/compose.yaml"
KUBERNETES = DEPLOY / "kubernetes/callsign.yaml"


def head(path):
    """Returns the commands in the comment at the top of the file: the first indented block."""
    block = re.search(r"(?:^#   .*\n)+", path.read_text(), re.M)[0]
    return [" ".join(line[1:].split()) for line in block.replace("\\\n#", " ").splitlines()]


def prepare(folder, commands):
    """Creates certificates and tokens with the commands of the file."""
    made = 0
    for command in commands:
        words = shlex.split(command)
        if words[0].endswith("make-certificates"):
            done = clusters.run(certs.SCRIPT, *words[1:], cwd=folder)
        elif words[:3] == ["callsignd", "token", "new"]:
            done = clusters.run(clusters.DAEMON, *words[1:words.index(">")], cwd=folder)
            (folder / words[-1]).write_text(done.stdout)
        else:
            continue
        assert done.returncode == 0, done.stderr
        made += 1
    assert made == 4, "two of certificates, two of tokens"


def copy(source, target):
    """Copies a file as root would install it: the group of the daemon may read it."""
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(source.read_bytes())
    os.chmod(target, 0o440)


class Contained(clusters.Replica):
    """A replica that is started as in its container. Only the root of the folder tree and the ports
    differ, because all replicas run on one machine."""

    def __init__(self, folder, replica_id):
        super().__init__(folder, replica_id)
        self.tree = folder / f"tree-{replica_id}"
        (self.tree / "var/lib/callsignd").mkdir(parents=True)
        self.names = {}  # host name of another replica -> its address here
        self.env = {}
        self.words = []

    def here(self, text):
        for name, address in self.names.items():
            text = text.replace(name, address)
        for before, after in ((":7101", f":{self.peer_port}"), (":8101", f":{self.http_port}"),
                              ("/etc/callsignd", str(self.tree / "etc/callsignd")),
                              ("/var/lib/callsignd", str(self.tree / "var/lib/callsignd")),
                              ("exec callsignd", f"exec {shlex.quote(str(clusters.DAEMON))}")):
            text = text.replace(before, after)
        return re.sub(r"\bcallsign (?=\"\$@)", f"{shlex.quote(str(clusters.COMMAND))} ", text)

    def command(self):
        env = [f"{key}={self.here(value)}" for key, value in self.env.items()]
        return ["env", *env, *map(self.here, self.words)]

    def run_inside(self, words):
        return clusters.run("env", *[f"{k}={v}" for k, v in self.env.items()],
                            *map(self.here, words))


def know(replicas, name):
    for replica in replicas:
        replica.names = {f"{name(r.id)}:7101": r.peer_address for r in replicas}


def trust(replicas, secrets, token):
    """Checks the authority, but not the host name: the certificates do not contain 127.0.0.1."""
    for replica in replicas:
        replica.access = certs.access(secrets, (secrets / token).read_text().strip())
        replica.access.context.check_hostname = False


@pytest.fixture
def three(folder):
    cluster = clusters.Cluster(folder)
    cluster.replicas = [Contained(folder, i) for i in (1, 2, 3)]
    with cluster:
        yield cluster


def diagnose(replicas, secrets, token):
    asked = clusters.run(clusters.COMMAND, "doctor", "--ca", secrets / "ca.crt", "--token-file",
                         secrets / token,
                         *[f"--endpoint=https://localhost:{r.http_port}" for r in replicas])
    return asked.stdout + asked.stderr


# --- Compose -----------------------------------------------------------------------


def test_no_two_services_build_one_image():
    services = yaml.safe_load(COMPOSE.read_text())["services"].values()
    assert all("build" in service and "image" not in service for service in services)


# --- Kubernetes --------------------------------------------------------------------


@pytest.fixture
def pods(three, folder):
    """The three pods of the StatefulSet, and their container."""
    stateful = next(o for o in yaml.safe_load_all(KUBERNETES.read_text())
                    if o["kind"] == "StatefulSet")
    pod = stateful["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    commands = head(KUBERNETES)
    prepare(folder, commands)
    made = {words[4]: {os.path.basename(w[12:]): folder / w[12:] for w in words[5:]}
            for words in map(shlex.split, commands) if words[:3] == ["kubectl", "create", "secret"]}
    mounts = {m["name"]: m for m in container["volumeMounts"]}
    know(three, lambda i: f"callsign-{i - 1}.callsign-peers")
    for replica in three:
        name = f"callsign-{replica.id - 1}"
        for volume in pod["volumes"]:
            files, secret = made[volume["secret"]["secretName"]], volume["secret"]
            assert secret["defaultMode"] == 0o440
            items = secret.get("items", [{"key": key, "path": key} for key in files])
            assert {i["key"] for i in items} == set(files)
            mount = mounts[volume["name"]]
            own = mount.get("subPathExpr", "").replace("$(POD_NAME)", name)
            for item in items:
                if item["path"].startswith(own + "/") or not own:
                    path = item["path"][len(own) + 1 if own else 0:]
                    copy(files[item["key"]], replica.tree / mount["mountPath"][1:] / path)
        replica.env = {v["name"]: v.get("value", name) for v in container["env"]}
        replica.words = container["command"]
    trust(three, folder / "secrets", "pods.token")
    three.start()
    confirm = shlex.split(re.search(r"kubectl exec \S+ -- (.*?);", commands[-1])[1])
    for replica in three:
        clusters.eventually("it waits", lambda r=replica: "bootstrap_unconfirmed" in r.log)
        assert replica.run_inside(confirm).returncode == 0
    three.wait_ready()
    return three, container, folder / "secrets"


def test_kubernetes(pods):
    """The cluster starts. Before the pod of the leader ends, another replica takes over the
    leadership; for other pods it does not change."""
    three, container, secrets = pods
    assert diagnose(three, secrets, "pods.token") == ""
    for replica in three:
        with socket.create_connection((api.HOST, replica.http_port)) as plain:
            name = f"callsign-{replica.id - 1}.callsign-peers"
            certs.client(secrets).wrap_socket(plain, server_hostname=name).close()
        peer = os.listdir(replica.tree / "etc/callsignd/peer")
        assert sorted(peer) == ["ca.crt", "replica.crt", "replica.key"]
    hook = container["lifecycle"]["preStop"]["exec"]["command"]
    leader, follower = three.leader(), three.followers()[0]
    term = leader.state()["term"]
    stopped = follower.run_inside(hook)
    assert stopped.returncode == 0, stopped.stderr
    assert three.leader() is leader and leader.state()["term"] == term

    def hands_over(replica):
        """The other replica may be too busy to take over."""
        stopped = replica.run_inside(hook)
        assert stopped.returncode == 0, stopped.stderr
        return three.leader() is not replica
    clusters.eventually("another one leads", lambda: hands_over(leader))
    assert leader.terminate() == 0
    # The same with two remaining pods: the other one becomes the leader.
    second = three.leader()
    clusters.eventually("the other one leads", lambda: hands_over(second))
