"""Runs pods as processes, in the place of a kubelet.

A container has its own network, mount, PID and UTS namespaces, its user, no capabilities, and a
read-only root with the /usr of this machine. Resource limits and seccomp profiles are ignored.
Restarts and updates of Secrets come sooner than with a kubelet. These files are its interface:

    images/IMAGE/             the programs of an image
    held/NAMESPACE/POD        the pod does not start while this file exists
    logs/NAMESPACE/POD.log    the output of all pods of that name, and what was done to them
    pods/UID/CONTAINER.json   the words that run a command in the container
    pods/UID/CONTAINER.pid    the id of its first process
    pods/UID/default          a link to the words for the first container
    latest/NAMESPACE/POD      a link to pods/UID
"""

import contextlib
import http.client
import json
import os
import shlex
import signal
import socket
import ssl
import subprocess
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

import kube_api
import kube_network
from kube_api import Missing, Object, Objects
from kube_volumes import Sources, expand

TICK_S = 0.1
VOLUME_UPDATE_S = 1
RESTART_DELAY_MAX_S = 10
SETUP_MAX_S = 5  # from the start of a container until its program runs
# As in deploy/container/Dockerfile.
IMAGE_USER = 65532
IMAGE_GROUP = 999
IMAGE_ENTRYPOINT = ["callsignd"]
IMAGE_VARIABLES = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "HOME": "/var/lib/callsignd",
                   "CALLSIGN_DATA_DIR": "/var/lib/callsignd"}
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname = False
UNVERIFIED.verify_mode = ssl.CERT_NONE


def timestamp() -> str:
    return datetime.now(UTC).strftime("%FT%TZ")


class Probe:
    """A probe that is absent has passed. One that has not passed is retried every second."""

    def __init__(self, container: Container, kind: str) -> None:
        self.container = container
        self.spec = container.spec.get(kind, {})
        self.passed = not self.spec
        self.failed = False
        self.due = time.monotonic() + self.spec.get("initialDelaySeconds", 0)
        self.last_success = self.due

    def poll(self) -> None:
        now = time.monotonic()
        if not self.spec or now < self.due:
            return
        period = self.spec["periodSeconds"]
        if self.container.run_handler(self.spec, self.spec["timeoutSeconds"]):
            self.last_success = now
            self.passed = True
        self.failed = now - self.last_success >= period * self.spec["failureThreshold"]
        if self.failed:
            self.passed = False
        self.due = now + (period if self.passed else 1)


class Container:
    def __init__(self, pod: Pod, spec: Object, restart_policy: str) -> None:
        self.pod = pod
        self.spec = spec
        self.restart_policy = restart_policy
        self.root = pod.directory / "roots" / spec["name"]
        self.process: subprocess.Popen[bytes] | None = None
        self.pid = 0
        self.enter: list[str] = []
        self.probes: list[Probe] = []
        self.state: Object = {"waiting": {"reason": "ContainerCreating"}}
        self.starts = 0
        self.start_at = 0.0
        self.setup_deadline = 0.0
        self.ready = False
        self.result: int | None = None  # the exit status, once no restart follows

    def create_root(self) -> None:
        for name in ("dev", "etc", "proc", "tmp", "usr", "var/lib/callsignd"):
            (self.root / name).mkdir(parents=True)
        for name in ("bin", "lib", "lib64", "sbin"):
            (self.root / name).symlink_to(f"usr/{name}")
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        (self.root / "etc/resolv.conf").write_text(kube_network.resolv_conf(self.pod.namespace))
        (self.root / "etc/hosts").write_text(self.pod.hosts_file())

    def mount_commands(self, variables: dict[str, str]) -> list[list[str]]:
        image = Path("images", self.spec["image"]).absolute()
        if not image.exists():
            raise Missing(f"the image {self.spec['image']} does not exist")
        mounts = [(Path("/usr"), "/usr", True), (image, "/usr/local/bin", True)]
        mounts += [(Path(device), device, False) for device in ("/dev/null", "/dev/urandom")]
        for mount in sorted(self.spec.get("volumeMounts", []), key=lambda m: m["mountPath"]):
            volume = self.pod.sources.paths[mount["name"]]
            source = volume / mount.get("subPath", expand(mount.get("subPathExpr", ""), variables))
            if not source.exists():
                source.mkdir(parents=True)
                source.chmod(volume.stat().st_mode)
            read_only = mount.get("readOnly") or mount["name"] in self.pod.sources.published
            mounts.append((source, mount["mountPath"], read_only))
        commands = [["mount", "-o", "bind,ro", str(self.root), str(self.root)]]
        for source, path, read_only in mounts:
            target = self.root / path.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                target.mkdir(exist_ok=True)
            else:
                target.touch()
            options = "bind,ro" if read_only else "bind"
            commands.append(["mount", "-o", options, str(source), str(target)])
        return [*commands, ["mount", "-t", "proc", "proc", f"{self.root}/proc"]]

    def confinement(self, variables: dict[str, str]) -> list[str]:
        security = self.pod.spec["securityContext"] | self.spec.get("securityContext", {})
        group = security.get("runAsGroup", IMAGE_GROUP)
        everything = IMAGE_VARIABLES | {"HOSTNAME": self.pod.hostname} | variables
        return ["chroot", str(self.root),
                "setpriv", f"--reuid={security.get('runAsUser', IMAGE_USER)}", f"--regid={group}",
                f"--groups={security.get('fsGroup', group)}", "--no-new-privs",
                "--bounding-set=-all",
                "env", "-i", f"--chdir={self.spec.get('workingDir', '/')}",
                *(f"{name}={value}" for name, value in everything.items())]

    def start(self) -> None:
        variables = self.pod.sources.read_variables(self.spec)
        if not self.root.exists():
            self.create_root()
        words = self.spec.get("command", IMAGE_ENTRYPOINT) + self.spec.get("args", [])
        confinement = self.confinement(variables)
        commands = [*self.mount_commands(variables), ["hostname", self.pod.hostname],
                    ["exec", *confinement, *(expand(word, variables) for word in words)]]
        # /proc is still that of the node, so the shell can report its id as the node sees it.
        script = ["read -r pid rest </proc/self/stat", "echo $pid", "exec >&2",
                  *map(shlex.join, commands)]
        self.pod.note(f"starting {self.spec['name']} at {self.pod.interface.address}")
        with self.pod.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*self.pod.interface.enter, "unshare", "--mount", "--uts", "--pid", "--fork",
                 "sh", "-ec", "\n".join(script)],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        with self.process.stdout as pipe:
            self.pid = int(pipe.readline())
        self.enter = ["nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--pid",
                      *confinement]
        (self.pod.directory / f"{self.spec['name']}.json").write_text(json.dumps(self.enter))
        (self.pod.directory / f"{self.spec['name']}.pid").write_text(str(self.pid))
        self.probes = [Probe(self, f"{kind}Probe") for kind in ("startup", "liveness", "readiness")]
        self.state = {"running": {"startedAt": timestamp()}}
        self.starts += 1
        self.setup_deadline = time.monotonic() + SETUP_MAX_S

    def address_of(self, action: Object) -> tuple[str, int]:
        ports = {port.get("name"): port["containerPort"] for port in self.spec.get("ports", [])}
        return self.pod.interface.address, ports.get(action["port"], action["port"])

    def http_get(self, action: Object, timeout: float) -> bool:
        address = self.address_of(action)
        if action["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(*address, timeout=timeout, context=UNVERIFIED)
        else:
            connection = http.client.HTTPConnection(*address, timeout=timeout)
        with contextlib.closing(connection):
            connection.request("GET", action["path"])
            response = connection.getresponse()
            response.read()
            return response.status < 400

    def run_handler(self, handler: Object, timeout: float) -> bool:
        """Runs the action of a probe or a hook, and returns whether it has succeeded."""
        try:
            if "httpGet" in handler:
                return self.http_get(handler["httpGet"], timeout)
            if "tcpSocket" in handler:
                socket.create_connection(self.address_of(handler["tcpSocket"]), timeout).close()
            elif "sleep" in handler:
                time.sleep(min(handler["sleep"]["seconds"], timeout))
            else:
                subprocess.run(self.enter + handler["exec"]["command"], timeout=timeout, check=True,
                               stdin=subprocess.DEVNULL, capture_output=True)
        except (OSError, http.client.HTTPException, subprocess.SubprocessError):
            return False
        return True

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def send_signal(self, number: signal.Signals) -> None:
        if self.is_running():
            self.pod.note(f"sending {number.name} to {self.spec['name']}")
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def grace_s(self) -> int:
        """The grace period of a failed probe replaces that of the pod, unless that is deleted."""
        grace = self.pod.grace_s()
        if self.pod.deletion_grace_s() is None:
            for probe in self.probes:
                if probe.failed:
                    grace = probe.spec.get("terminationGracePeriodSeconds", grace)
        return grace

    def handles_sigterm(self) -> bool:
        status = Path(f"/proc/{self.pid}/status").read_text()
        caught = status.partition("SigCgt:")[2].split()[0]
        return bool(int(caught, 16) & (1 << (signal.SIGTERM - 1)))

    def wait_for_setup(self) -> None:
        """The first process is a shell until the volumes are mounted, and the kernel discards a
        SIGTERM to it. A container runtime has mounted them before it reports the start."""
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            while time.monotonic() < self.setup_deadline and not self.handles_sigterm():
                time.sleep(TICK_S)

    def stop(self, began: float) -> None:
        hook = self.spec.get("lifecycle", {}).get("preStop")
        if self.is_running() and self.grace_s() > 0:
            self.wait_for_setup()
            if hook:
                self.run_handler(hook, self.grace_s())
            self.send_signal(signal.SIGTERM)
        while self.is_running() and time.monotonic() < began + self.grace_s():
            time.sleep(TICK_S)
        self.send_signal(signal.SIGKILL)
        if self.process:
            self.on_exit(self.process.wait())

    def on_exit(self, status: int) -> None:
        if status < 0:
            status = 128 - status
        self.pod.note(f"{self.spec['name']} exited with status {status}")
        self.process = None
        self.ready = False
        self.state = {"terminated": {"exitCode": status, "finishedAt": timestamp()}}
        self.start_at = time.monotonic() + min(2 ** (self.starts - 1), RESTART_DELAY_MAX_S)
        if self.restart_policy == "Never" or (self.restart_policy == "OnFailure" and status == 0):
            self.result = status

    def run_probes(self) -> None:
        startup, liveness, readiness = self.probes
        if startup.passed:
            liveness.poll()
            readiness.poll()
            self.ready = readiness.passed
        else:
            startup.poll()
            liveness.last_success = time.monotonic()
        if startup.failed or liveness.failed:
            self.pod.note("a probe has failed")
            self.stop(time.monotonic())

    def poll(self) -> None:
        if self.is_running():
            self.run_probes()
        elif self.process:
            self.on_exit(self.process.wait())
        elif self.result is None and time.monotonic() >= self.start_at:
            self.start()

    def status(self) -> Object:
        return {"name": self.spec["name"], "image": self.spec["image"], "imageID": "",
                "ready": self.ready, "restartCount": max(self.starts - 1, 0), "state": self.state}


class Pod:
    def __init__(self, objects: Objects, pod: Object) -> None:
        self.objects = objects
        self.spec = pod["spec"]
        self.uid = pod["metadata"]["uid"]
        self.namespace, self.name = kube_api.key_of(pod)
        self.hostname = self.spec.get("hostname", self.name)
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.directory = Path("pods", self.uid).absolute()
        self.directory.mkdir(parents=True)
        self.log = Path("logs", self.namespace, f"{self.name}.log")
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.interface = kube_network.Interface(self.directory / "network")
        placed = pod | {"status": {"podIP": self.interface.address}}
        self.sources = Sources(objects, placed, self.directory / "volumes")
        policy = self.spec["restartPolicy"]
        self.main = [Container(self, spec, policy) for spec in self.spec["containers"]]
        self.init = [Container(self, spec, "Never" if policy == "Never" else "OnFailure")
                     for spec in self.spec.get("initContainers", [])]
        self.is_mounted = False
        self.update_at = 0.0
        self.reported: Object = {}
        self.last_note = ""
        self.create_links()

    def create_links(self) -> None:
        (self.directory / "default").symlink_to(f"{self.main[0].spec['name']}.json")
        latest = Path("latest", self.namespace, self.name)
        latest.parent.mkdir(parents=True, exist_ok=True)
        latest.unlink(missing_ok=True)
        latest.symlink_to(self.directory)

    def note(self, text: str) -> None:
        if text != self.last_note:
            with self.log.open("a") as log:
                log.write(f"kubelet: {datetime.now(UTC):%T.%f} {text}\n")
        self.last_note = text

    def hosts_file(self) -> str:
        names = self.hostname
        if subdomain := self.spec.get("subdomain"):
            names = f"{names}.{subdomain}.{self.namespace}.{kube_network.DOMAIN} {names}"
        return f"127.0.0.1 localhost\n::1 localhost\n{self.interface.address} {names}\n"

    def deletion_grace_s(self) -> int | None:
        """Returns None unless the pod is deleted. A forced deletion is like a crash of the node."""
        try:
            metadata = self.objects.get("pods", self.namespace, self.name)["metadata"]
        except Missing:
            return 0
        if metadata["uid"] != self.uid:
            return 0
        return metadata.get("deletionGracePeriodSeconds")

    def grace_s(self) -> int:
        grace = self.deletion_grace_s()
        return self.spec["terminationGracePeriodSeconds"] if grace is None else grace

    def phase(self) -> str:
        results = [container.result for container in self.main]
        if any(container.result for container in self.init):
            return "Failed"
        if None not in results:
            return "Failed" if any(results) else "Succeeded"
        return "Running" if all(container.starts for container in self.main) else "Pending"

    def report(self, phase: str) -> None:
        status = {"phase": phase, "podIP": self.interface.address,
                  "containerStatuses": [container.status() for container in self.main],
                  "initContainerStatuses": [container.status() for container in self.init]}
        if status == self.reported:
            return
        self.reported = status
        ready = all(container.ready for container in self.main)
        self.note(f"phase={phase} ready={ready}")
        conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": timestamp()}]
        kube_api.request("PATCH", f"{self.path}/status", {
            "metadata": {"uid": self.uid}, "status": status | {"conditions": conditions}})

    def update_volumes(self) -> None:
        if not self.is_mounted and Path("held", self.namespace, self.name).exists():
            raise Missing("the test holds this pod back")
        try:
            self.sources.update_volumes()
        except Missing:
            if not self.is_mounted:
                raise
        self.is_mounted = True
        self.update_at = time.monotonic() + VOLUME_UPDATE_S

    def poll(self) -> None:
        if time.monotonic() >= self.update_at:
            self.update_volumes()
        unfinished = [container for container in self.init if container.result != 0]
        for container in unfinished[:1] or self.main:
            container.poll()
        self.report(self.phase())

    def run(self) -> None:
        while self.deletion_grace_s() is None:
            try:
                if self.phase() in ("Pending", "Running"):
                    self.poll()
            except Missing as missing:
                self.note(f"waiting: {missing}")
            time.sleep(TICK_S)
        began = time.monotonic()
        stops = []
        for container in self.init + self.main:
            container.restart_policy = "Never"
            stops.append(threading.Thread(target=container.stop, args=(began,)))
            stops[-1].start()
        for stop in stops:
            stop.join()
        self.interface.remove()
        with contextlib.suppress(Missing):
            self.report("Succeeded" if self.phase() == "Succeeded" else "Failed")
            kube_api.request("DELETE", self.path,
                             {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
