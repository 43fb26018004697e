"""Runs programs in the image, without an engine. As in Docker, each container has its own network
and mounts, its account, and the host names of the others. No path or address is rewritten.

A container is described like a service of Compose. Not imitated: published ports, restarts,
ulimits, capabilities, seccomp and SELinux.
"""

import os
import pathlib
import shlex
import signal
import subprocess
from collections.abc import Sequence
from typing import Any

import cluster as clusters
from image import Image

Service = dict[str, Any]


class Engine:
    """Relative sources of mounts, and named volumes, are in `folder`."""

    def __init__(self, image: Image, folder: pathlib.Path) -> None:
        self.image = image
        self.folder = folder
        self.processes: list[subprocess.Popen[bytes]] = []
        self._networks: dict[str, int] = {}
        self._switch = self._make_namespace()
        self._configure(self._switch, "link add switch up type bridge")
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        (folder / "hosts").chmod(0o644)

    def _make_namespace(self) -> int:
        """Returns the id of a process that has a new network."""
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"],
                                  stdout=subprocess.PIPE, start_new_session=True)
        self.processes.append(holder)
        assert holder.stdout
        with holder.stdout:
            assert holder.stdout.readline()
        return holder.pid

    def _configure(self, pid: int, *lines: str) -> None:
        subprocess.run(["nsenter", "--net", f"--target={pid}", "ip", "-batch", "-"],
                       input="\n".join(lines), text=True, check=True)

    def connect(self, name: str) -> int:
        """Returns a process in the network of this container. Its name resolves from now on."""
        if name not in self._networks:
            pid = self._networks[name] = self._make_namespace()
            address = f"10.78.0.{len(self._networks)}"
            self._configure(self._switch,
                            f"link add v{pid} up master switch type veth peer eth0 netns {pid}")
            self._configure(pid, "link set lo up", "link set eth0 up",
                            f"address add {address}/24 dev eth0")
            with (self.folder / "hosts").open("a") as hosts:
                hosts.write(f"{address} {name}\n")
        return self._networks[name]

    def prepare_mount(self, volume: str) -> list[str]:
        """Returns the command that mounts SOURCE:TARGET[:OPTIONS]."""
        name, path, options, *_ = f"{volume}:rw".split(":")
        mode = "ro" if "ro" in options.split(",") else "rw"
        source = self.folder / name
        target = self.image.root.path / path.lstrip("/")
        if not target.exists():
            target.mkdir()
        if not source.exists():
            subprocess.run(["cp", "--archive", target, source], check=True)
        return ["mount", "--bind", "--options", mode, str(source), str(target)]

    def end(self) -> None:
        for process in self.processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


class Container:
    process: subprocess.Popen[bytes]

    def __init__(self, engine: Engine, name: str, service: Service) -> None:
        self._engine = engine
        self._config = engine.image.config
        self._name = name
        self._service = service
        self._entrypoint = service.get("entrypoint") or self._config["Entrypoint"]
        self.log = engine.folder / f"{name}.log"

    def _wrap(self, words: Sequence[str]) -> list[str]:
        root = str(self._engine.image.root.path)
        service = self._service
        user = service.get("user", self._config["User"])
        groups = ",".join(service.get("group_add", []))
        variables = [f"{name}={value}" for name, value in service.get("environment", {}).items()]
        volumes = ["hosts:/etc/hosts", "/dev:/dev", "/proc:/proc", *service.get("volumes", [])]
        steps = [
            ["mount", "--bind", "--read-only", root, root],
            *map(self._engine.prepare_mount, volumes),
            ["exec", "chroot", f"--userspec={user}", f"--groups={groups}", root,
             "env", "--ignore-environment", f"--chdir={service.get('working_dir', '/')}",
             *self._config["Env"], *variables, *words],
        ]
        script = "\n".join(map(shlex.join, steps))
        network = self._engine.connect(self._name)
        return ["nsenter", "--net", f"--target={network}",
                "unshare", "--mount", "sh", "-ec", script]

    def exec(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self._wrap(words), stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, check=False, timeout=clusters.LONG_WAIT_S)

    def run(self, *words: str) -> str:
        """Like `docker compose run`. It must succeed."""
        done = self.exec(*self._entrypoint, *(words or self._service["command"]))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start(self) -> None:
        command = self._wrap([*self._entrypoint, *self._service.get("command", [])])
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, start_new_session=True)
        self._engine.processes.append(self.process)

    def stop(self) -> int:
        self.process.send_signal(signal.Signals[self._config["StopSignal"]])
        return self.process.wait(clusters.LONG_WAIT_S)

    def kill(self) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def is_healthy(self) -> bool:
        own = self._service.get("healthcheck")
        kind, *words = own["test"] if own else self._config["Healthcheck"]["Test"]
        shell = ["/bin/sh", "-c"] if kind == "CMD-SHELL" else []
        return self.exec(*shell, *words).returncode == 0

    def wait_healthy(self) -> None:
        def has_started() -> bool:
            assert self.process.poll() is None, self.log.read_text()
            return self.is_healthy()

        clusters.eventually(f"{self._name} is healthy", has_started)
