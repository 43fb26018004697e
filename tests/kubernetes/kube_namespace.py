"""A namespace of Kubernetes, as its administrator uses it."""

import contextlib
import ctypes
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from cluster import BUILD, TOP
from kube_api import Object
from kube_network import DOMAIN

WAIT_S = 300  # several pods in sequence, each of which may wait for the cache of DNS
NOT_RUNNING = 125
LOG_LINES = 60
NODE_SELECTOR = "scheduler.alpha.kubernetes.io/node-selector"


def signal_process(descriptor: int, number: signal.Signals) -> None:
    """conda-forge builds Python without signal.pidfd_send_signal."""
    if ctypes.CDLL(None, use_errno=True).pidfd_send_signal(descriptor, number, None, 0) != 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))


def wait_for[T](what: str, condition: Callable[[], T], pause_s: float = 1) -> T:
    """Like cluster.eventually, for conditions that start programs."""
    deadline = time.monotonic() + WAIT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(pause_s)
    return value


class Namespace:
    """Enforces restricted pod security, and places all pods on one node."""

    def __init__(self, plane: Path, name: str, home: Path) -> None:
        self.plane = plane
        self.name = name
        self.home = home
        self.logs = plane / "logs" / name
        self.latest = plane / "latest" / name
        self.node = Path("/proc", (plane / "pid").read_text().strip())
        self.held = plane / "held" / name
        self.held.mkdir(parents=True)
        config = plane / f"kubeconfig-{name}"
        shutil.copy(plane / "kubeconfig", config)
        self.variables = {"PATH": f"{BUILD}:{os.environ['PATH']}", "HOME": str(home),
                          "KUBECONFIG": str(config)}
        self.kubectl("config", "set-context", "--current", f"--namespace={name}")
        self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {
            "name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"},
            "annotations": {NODE_SELECTOR: "kubernetes.io/hostname=node-1"}}})

    def use_all_nodes(self) -> None:
        self.kubectl("annotate", "namespace", self.name, f"{NODE_SELECTOR}-")

    def attempt(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command on the node, in the top directory of the sources."""
        spaces = self.node / "ns"
        return subprocess.run(
            ["nsenter", f"--net={spaces}/net", f"--mount={spaces}/mnt",
             f"--pid={spaces}/pid_for_children", "env", f"--chdir={TOP}", *words],
            env=self.variables, input=stdin, capture_output=True, text=True, check=False)

    def run(self, *words: str, stdin: str = "") -> str:
        done = self.attempt(*words, stdin=stdin)
        assert done.returncode == 0, f"{' '.join(words)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def kubectl(self, *words: str) -> str:
        return self.run("kubectl", *words)

    def create(self, item: Object) -> None:
        self.run("kubectl", "create", "--filename=-", stdin=json.dumps(item))

    def get(self, *words: str) -> Object:
        """Returns an empty object if there is none."""
        return json.loads(self.kubectl("get", *words, "--ignore-not-found", "-o", "json") or "{}")

    def exec(self, pod: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Does what `kubectl exec` does."""
        try:
            enter = json.loads((self.latest / pod / "default").read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            return subprocess.CompletedProcess(words, NOT_RUNNING, "", f"{pod} has not started")
        return self.attempt(*enter, *words)

    def send_signal(self, pod: str, number: signal.Signals, container: str = "*") -> None:
        """Signals the running containers without the delay of starting a program."""
        for file in (self.latest / pod).glob(f"{container}.pid"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, ValueError):
                process = os.open(self.node / f"root/proc/{int(file.read_text())}", os.O_RDONLY)
                try:
                    signal_process(process, number)
                finally:
                    os.close(process)

    def kill(self, pod: str) -> None:
        self.send_signal(pod, signal.SIGKILL)
        self.kubectl("delete", "pod", pod, "--force", "--wait=false", "--ignore-not-found")

    def volume(self, claim: str) -> Path:
        def read_uid() -> str | None:
            metadata = self.get("pvc", claim).get("metadata", {})
            return None if "deletionTimestamp" in metadata else metadata.get("uid")

        uid = wait_for(f"the claim {claim} exists", read_uid)
        return self.plane / "volumes" / f"pvc-{uid}"

    def load_image(self, image: str, build: Path = BUILD) -> None:
        directory = self.plane / "images" / image
        self.run("install", "-D", "-t", str(directory), f"{build}/callsign", f"{build}/callsignd",
                 "deploy/container/hold-on-failure")

    def set_dns_cache(self, *, enabled: bool) -> None:
        marker = self.plane / "uncached" / self.name
        marker.parent.mkdir(exist_ok=True)
        if enabled:
            marker.unlink(missing_ok=True)
        else:
            marker.touch()

    def enable_mesh(self) -> None:
        (self.plane / "meshed").mkdir(exist_ok=True)
        (self.plane / "meshed" / self.name).touch()

    def pin_address(self, host: str, address: str) -> None:
        """Makes DNS return this address until `unpin_address`."""
        (self.plane / "pinned").mkdir(exist_ok=True)
        (self.plane / "pinned" / f"{host}.{self.name}.{DOMAIN}").write_text(address)

    def unpin_address(self, host: str) -> None:
        (self.plane / "pinned" / f"{host}.{self.name}.{DOMAIN}").unlink()

    def log(self, pod: str) -> str:
        """Returns the output of all pods whose names match the pattern, also of deleted ones."""
        return "".join(path.read_text() for path in sorted(self.logs.glob(f"{pod}.log")))

    def wait_rolled_out(self, name: str) -> None:
        def is_rolled_out() -> bool:
            found = self.get("statefulset", name)
            status = found["status"]
            counts = {status.get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            is_current = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_current and counts == {found["spec"]["replicas"]}

        wait_for(f"all pods of {name} are current and ready", is_rolled_out)

    def print_logs(self) -> None:
        print(self.kubectl("get", "pods,jobs,pvc"))
        print(self.kubectl("get", "events", "--field-selector=type=Warning"))
        for path in [self.plane / "plane.log", *sorted(self.logs.glob("*.log"))]:
            print(f"--- {shutil.copy(path, self.home)}")
            print("\n".join(path.read_text().splitlines()[-LOG_LINES:]))

    def clear(self) -> None:
        self.kubectl("delete", "statefulsets,deployments,cronjobs,jobs,pods", "--all", "--force",
                     "--wait=false")
