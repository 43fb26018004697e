"""A release of the Helm chart, with an application that uses it."""

import base64
import json
import re
import subprocess

from kube_api import Object
from kube_namespace import WAIT_S, Namespace, wait_for

CHART = "deploy/helm/callsign"
LOCK_TTL_S = 20  # shorter than the cache of DNS
PATIENCE = "--timeout=60"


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
    """Installs the release "callsign", and registers the name "printer"."""

    def __init__(self, namespace: Namespace, *values: str) -> None:
        self.namespace = namespace
        self.image = f"callsign:{namespace.name}"
        namespace.load_image(self.image)
        self.helm("install", "--wait", "--set=image.repository=callsign",
                  f"--set=image.tag={namespace.name}", "--set=options.election-timeout-ms=1500",
                  *(f"--set={value}" for value in values))
        self.start_application("application", "sleep", "infinity")
        self.client("put", "printer", "7", "42")

    def helm(self, verb: str, *options: str) -> None:
        self.namespace.run("helm", verb, "callsign", CHART, f"--timeout={WAIT_S}s", *options)

    def upgrade(self, *values: str) -> None:
        self.helm("upgrade", "--reuse-values", "--wait", *(f"--set={value}" for value in values))

    def begin_upgrade_of_image(self) -> None:
        self.namespace.load_image(f"{self.image}-next")
        self.helm("upgrade", "--reuse-values", f"--set=image.tag={self.namespace.name}-next")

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
        data = self.namespace.get("secret", f"callsign-{name}")["data"]
        return {key: base64.b64decode(value) for key, value in data.items()}

    def wait_healthy(self, replicas: int = 3) -> None:
        def is_healthy() -> bool:
            done = self.namespace.exec(pod_name(0), "callsign", "status", "--json")
            status = json.loads(done.stdout or "{}")
            members = [(member["role"], member["connected"])
                       for member in status.get("members", [])]
            return status.get("health") == "ok" and members == [("voter", True)] * replicas

        self.namespace.wait_rolled_out("callsign")
        wait_for(f"the cluster has {replicas} connected voters", is_healthy)

    def crash(self, *ordinals: int) -> None:
        """Kills pods. Their successors do not start before `resume`."""
        pods = [pod_name(ordinal) for ordinal in ordinals]
        for pod in pods:
            (self.namespace.held / pod).touch()
        self.namespace.kubectl("delete", "pod", "--force", "--wait=false", *pods)

    def resume(self, *ordinals: int) -> None:
        for pod in map(pod_name, ordinals):
            (self.namespace.held / pod).unlink()
        for pod in map(pod_name, ordinals):
            wait_for(f"{pod} runs", lambda pod=pod: self.pod_status(pod).get("phase") == "Running")

    def pod_status(self, pod: str) -> Object:
        return self.namespace.get("pod", pod).get("status", {})

    def lose_volumes(self, *ordinals: int) -> None:
        claims = [f"data-{pod_name(ordinal)}" for ordinal in ordinals]
        self.namespace.kubectl("delete", "pvc", "--wait=false", *claims)
        self.crash(*ordinals)
        self.resume(*ordinals)

    def next_fencing_token(self) -> int:
        return int(self.client("run", "fence", f"--wait={WAIT_S}", f"--ttl={LOCK_TTL_S}", "--",
                               "printenv", "CALLSIGN_REVISION"))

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
