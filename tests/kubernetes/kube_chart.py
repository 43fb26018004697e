"""A release of the Helm chart, with an application that uses it."""

import base64
import json
import re
import subprocess
from pathlib import Path

import pytest
from cluster import BUILD
from kube_api import Object
from kube_namespace import WAIT_S, Namespace, wait_for

CHART = "deploy/helm/callsign"
LOCK_TTL_S = 20  # shorter than the cache of DNS
NOT_FOUND = 1
UNAVAILABLE = 4
SECRETS = ("replicas", "client", "metrics", "backup")
REPLICAS = "--selector=app.kubernetes.io/component=replica"
PATIENCE = "--timeout=60"

each_helm = pytest.mark.parametrize("helm", ["helm3", "helm"], ids=["helm3", "helm4"])


def pod_name(ordinal: int) -> str:
    return f"callsign-{ordinal}"


def application_pod(name: str, image: str, command: list[str]) -> Object:
    """Returns a pod that has only the Secret for applications."""
    endpoints = {"secretKeyRef": {"name": "callsign-client", "key": "endpoints"}}
    container = {
        "name": name, "image": image, "command": command,
        "env": [{"name": "CALLSIGN_ENDPOINTS", "valueFrom": endpoints},
                {"name": "CALLSIGN_CA", "value": "/etc/callsign/ca.crt"},
                {"name": "CALLSIGN_TOKEN_FILE", "value": "/etc/callsign/token"}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "callsign", "mountPath": "/etc/callsign"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "containers": [container],
        "securityContext": {"runAsNonRoot": True, "runAsUser": 1000, "fsGroup": 1000,
                            "seccompProfile": {"type": "RuntimeDefault"}},
        "volumes": [{"name": "callsign",
                     "secret": {"secretName": "callsign-client", "defaultMode": 0o440}}]}}


class Chart:
    """The release "callsign". Like a file of values, it keeps each KEY=VALUE for later commands."""

    def __init__(self, namespace: Namespace, program: str = "helm") -> None:
        self.namespace = namespace
        self.program = program
        self.source = CHART
        self.values = {"image.repository": "callsign", "options.election-timeout-ms": "1500"}
        self.fencing_token = 0
        self.use_image("first")

    @property
    def image(self) -> str:
        return f"callsign:{self.values['image.tag']}"

    def use_image(self, tag: str, build: Path = BUILD) -> None:
        self.values["image.tag"] = f"{self.namespace.name}-{tag}"
        self.namespace.load_image(self.image, build)

    def try_helm(self, command: str, *values: str,
                 timeout_s: int = WAIT_S) -> subprocess.CompletedProcess[str]:
        self.values.update(value.split("=", 1) for value in values)
        return self.namespace.attempt(
            self.program, *command.split(), "callsign", self.source, f"--timeout={timeout_s}s",
            *(f"--set={key}={value}" for key, value in self.values.items()))

    def helm(self, command: str, *values: str) -> str:
        done = self.try_helm(command, *values)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def install(self, *values: str) -> None:
        self.helm("upgrade --install --wait", *values)
        self.begin_use()

    def begin_use(self) -> None:
        """Starts the application, which registers the name "printer" and takes a fencing token."""
        self.start_application("application", "sleep", "infinity")
        self.wait_healthy()
        self.client("put", "printer", "7", "42")
        self.assert_fencing_token_rises()

    def upgrade(self, *values: str) -> None:
        self.helm("upgrade --wait", *values)

    def apply(self, *values: str) -> None:
        self.namespace.run("kubectl", "apply", "--filename=-", stdin=self.helm("template", *values))

    def uninstall(self) -> None:
        self.namespace.run(self.program, "uninstall", "callsign")
        wait_for("the replicas have stopped",
                 lambda: not self.namespace.kubectl("get", "pods", REPLICAS, "--output=name"))

    def back_up(self) -> None:
        self.namespace.kubectl("create", "job", "now", "--from=cronjob/callsign-backup")
        self.namespace.kubectl("wait", "job/now", "--for=condition=complete",
                               f"--timeout={WAIT_S}s")

    def wait_restore_ended(self) -> None:
        def has_ended(job: Object) -> bool:
            conditions = job["status"].get("conditions", [])
            return any(condition["type"] in ("Complete", "Failed") for condition in conditions)

        def list_jobs() -> list[Object]:
            found = self.namespace.get("jobs", "--selector=app.kubernetes.io/component=restore")
            return found.get("items", [])

        wait_for("no Job can restore a backup", lambda: all(map(has_ended, list_jobs())))

    def start_application(self, name: str, *command: str) -> None:
        self.namespace.create(application_pod(name, self.image, list(command)))
        wait_for(f"{name} runs", lambda: "ready=True" in self.namespace.log(name))

    def try_client(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self.namespace.exec("application", "callsign", *words)

    def client(self, verb: str, *words: str) -> str:
        done = self.try_client(verb, PATIENCE, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def admin(self, *words: str) -> str:
        done = self.namespace.exec(pod_name(0), "callsign", *words, PATIENCE)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def secret(self, name: str) -> dict[str, bytes]:
        data = self.namespace.get("secret", f"callsign-{name}").get("data", {})
        return {key: base64.b64decode(value) for key, value in data.items()}

    def delete_secrets(self) -> None:
        self.namespace.kubectl("delete", "secret", "--wait=false",
                               *(f"callsign-{name}" for name in SECRETS))

    def wait_secrets_have_labels(self) -> None:
        def list_labeled() -> set[str]:
            labels = "app.kubernetes.io/part-of=callsign,app.kubernetes.io/instance=callsign"
            names = self.namespace.kubectl("get", "secrets", f"--selector={labels}", "-o", "name")
            return {name.removeprefix("secret/callsign-") for name in names.split()}

        wait_for("all Secrets have labels", lambda: list_labeled() == set(SECRETS))

    def wait_credentials(self) -> None:
        def is_current() -> bool:
            mounted = self.namespace.exec("application", "cat", "/etc/callsign/token").stdout
            return mounted.encode() == self.secret("client").get("token")

        wait_for("the application has the token of its Secret", is_current)

    def status(self, ordinal: int = 0) -> Object:
        done = self.namespace.exec(pod_name(ordinal), "callsign", "status", "--json", "--timeout=3")
        return json.loads(done.stdout or "{}")

    def cluster_id(self, ordinal: int = 0) -> str:
        return wait_for("the replica responds", lambda: self.status(ordinal).get("cluster_id"))

    def wait_healthy(self) -> None:
        """Also checks that all pods belong to one cluster."""
        replicas = int(self.values.get("replicas", 3))

        def is_healthy() -> bool:
            status = self.status()
            members = [(member["role"], member["connected"])
                       for member in status.get("members", [])]
            return status.get("health") == "ok" and members == [("voter", True)] * replicas

        self.namespace.wait_rolled_out("callsign")
        wait_for(f"the cluster has {replicas} connected voters", is_healthy)
        assert len({self.cluster_id(ordinal) for ordinal in range(replicas)}) == 1

    def hold(self, *ordinals: int) -> None:
        """New pods with these ordinals do not start before `resume`."""
        for pod in map(pod_name, ordinals):
            (self.namespace.held / pod).touch()

    def crash(self, *ordinals: int) -> None:
        """Kills pods, and holds their successors."""
        self.hold(*ordinals)
        self.namespace.kubectl("delete", "pod", "--force", "--wait=false", *map(pod_name, ordinals))

    def resume(self, *ordinals: int) -> None:
        for pod in map(pod_name, ordinals):
            (self.namespace.held / pod).unlink()
        for pod in map(pod_name, ordinals):
            wait_for(f"{pod} runs", lambda pod=pod: self.pod_status(pod).get("phase") == "Running")

    def pod_status(self, pod: str) -> Object:
        return self.namespace.get("pod", pod).get("status", {})

    def delete_claims(self, *ordinals: int) -> None:
        claims = [f"data-{pod_name(ordinal)}" for ordinal in ordinals]
        self.namespace.kubectl("delete", "pvc", "--wait=false", *claims)

    def lose_volumes(self, *ordinals: int) -> None:
        self.delete_claims(*ordinals)
        self.crash(*ordinals)
        self.resume(*ordinals)

    def assert_fencing_token_rises(self) -> None:
        token = int(self.client("run", "fence", f"--wait={WAIT_S}", f"--ttl={LOCK_TTL_S}", "--",
                                "printenv", "CALLSIGN_REVISION"))
        assert token > self.fencing_token
        self.fencing_token = token

    def assert_unavailable(self) -> None:
        done = self.try_client("get", "printer", "--timeout=8")
        assert done.returncode == UNAVAILABLE, done.stdout + done.stderr

    def assert_not_found(self, name: str) -> None:
        done = self.try_client("get", name, PATIENCE)
        assert done.returncode == NOT_FOUND, done.stdout + done.stderr

    def assert_name_is_registered(self) -> None:
        entry = json.loads(self.client("get", "printer", "--json"))
        assert (entry["node_id"], entry["process_id"]) == (7, 42)


class Holders:
    """Two pods that want the same lock."""

    def __init__(self, chart: Chart) -> None:
        self.chart = chart
        for name in ("holder-a", "holder-b"):
            chart.start_application(name, "callsign", "run", "job", f"--ttl={LOCK_TTL_S}", PATIENCE,
                                    "--", "sh", "-c", "echo granted; exec sleep infinity")
        wait_for("the lock is granted", self.events)
        self.revision = self.read_revision()

    def events(self) -> list[str]:
        return re.findall(r"(?m)^granted$|exited with.*", self.chart.namespace.log("holder-*"))

    def read_revision(self) -> int:
        return json.loads(self.chart.client("get", "job", "--json"))["revision"]

    def assert_lock_was_kept(self) -> None:
        assert self.read_revision() == self.revision
        assert self.events() == ["granted"]
