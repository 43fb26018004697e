"""Debian's Docker Engine with Compose, in a root directory and namespaces of its own.

It changes nothing on this machine, and uses no registry: a minimal Debian is imported under the
names of the Dockerfile's base images. It reaches other machines only while build() runs.

As a program, this creates the systems that it needs, unless they are cached.
"""

import contextlib
import os
import pathlib
import re
import resource
import shlex
import shutil
import signal
import subprocess
import zlib
from collections.abc import Iterator

import pytest

import cluster as clusters
import roots

SUITE = "trixie"
ENGINE_PACKAGES = ("docker.io", "docker-cli", "docker-compose", "docker-buildx", "iptables",
                   "iproute2", "procps", "curl", "openssl", "tini")
SERVICE_PACKAGES = ("nginx", "python3-celery", "python3-redis", "redis-server")
DOCKERFILE = "deploy/container/Dockerfile"
HOST_NAME = "host-a"
OPERATOR = 1234  # the user and group that may use the engine's socket
HOME = "/home/operator"
CLONE = f"{HOME}/callsign"
COMMAND_TIMEOUT_S = 5 * clusters.LONG_WAIT_S
BUILD_TIMEOUT_S = 3600
FILES_MAX = resource.getrlimit(resource.RLIMIT_NOFILE)[1]

NAMESPACES = ["--net", "--mount", "--pid", "--uts", "--ipc"]
HAS_CGROUP_V2 = os.path.exists("/sys/fs/cgroup/cgroup.controllers")
# With version 1, the containers stay within the limits of this process. Version 2 gives no
# controllers to the children of a cgroup that has processes, so there they start at the root.
if not HAS_CGROUP_V2:
    NAMESPACES.append("--cgroup")

CGROUP_V2 = "mount -t cgroup2 cgroup2 sys/fs/cgroup"
CGROUP_V1 = """
    mount -t tmpfs tmpfs sys/fs/cgroup
    for controllers in $(cut -d: -f2 /proc/self/cgroup | grep -v =); do
        mkdir sys/fs/cgroup/$controllers
        mount -t cgroup -o $controllers cgroup sys/fs/cgroup/$controllers
    done
"""
# runc needs a real root, which chroot does not give.
BOOT = f"""
    mount --bind "$0" "$0"
    cd "$0"
    mount -t proc proc proc
    mount -t sysfs sysfs sys
    mount -t tmpfs -o mode=755 tmpfs run
    mount --rbind /dev dev
    {CGROUP_V2 if HAS_CGROUP_V2 else CGROUP_V1}
    pivot_root . mnt
    hash -r
    umount --lazy /mnt
    mount --make-rshared /
    hostname {HOST_NAME}
    ip link set lo up
    exec tini -- sleep infinity
"""

Done = subprocess.CompletedProcess[str]


def skip_without_namespaces() -> None:
    probe = clusters.run("unshare", *NAMESPACES, "--fork", "--mount-proc", "true")
    if probe.returncode != 0:
        pytest.skip(f"no namespaces here: {probe.stderr.strip()}")
    if not os.path.exists("/dev/net/tun"):
        pytest.skip("without /dev/net/tun, the build of the image cannot download packages")


class Engine:
    """A machine with Docker, an operator who is not root, and a copy of this tree in CLONE."""

    def __init__(self, folder: pathlib.Path) -> None:
        self._root = roots.Root(folder, roots.bare(SUITE, ENGINE_PACKAGES))
        # If a run is killed, the next one in this folder removes its empty cgroups.
        self._cgroup = f"callsign-test-{zlib.crc32(bytes(folder)):08x}"
        self._log = self.path("/var/log/docker.log")
        self._unshare: subprocess.Popen[bytes] | None = None
        self._dockerd: subprocess.Popen[bytes] | None = None
        self._init = 0

    def path(self, inside: str) -> pathlib.Path:
        """Returns the path under which the tests reach a file of that machine."""
        return pathlib.Path(self._root.path, inside.lstrip("/"))

    def start(self) -> None:
        self.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {HOST_NAME}\n")
        self.path("/etc/resolv.conf").write_text("nameserver 10.0.2.3\n")  # that of slirp4netns
        self._copy_tree()
        self._boot()
        self.start_daemon()
        base, *others = re.findall(r"(?m)^FROM (\S+)", (clusters.TOP / DOCKERFILE).read_text())
        self.import_image(roots.bare(SUITE), base)
        for name in others:
            assert name.startswith(f"debian:{SUITE}")
            self.run("docker", "tag", base, name)

    def _copy_tree(self) -> None:
        """Leaves out only the largest directories. The rest is the job of .dockerignore."""
        def ignore(folder: str, _names: list[str]) -> list[str]:
            at_top = [".git", "build"] if folder == str(clusters.TOP) else []
            return [*at_top, "target", "node_modules", "secrets"]

        shutil.copytree(clusters.TOP, self.path(CLONE), symlinks=True, ignore=ignore)
        subprocess.run(["chown", "-hR", f"{OPERATOR}:{OPERATOR}", self.path(HOME)], check=True)

    def _boot(self) -> None:
        # setpriv ends the machine even if the tests are killed.
        with self._log.open("a") as log:
            unshare = self._unshare = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", "unshare", *NAMESPACES, "--fork", "--kill-child",
                 "--propagation=private", "sh", "-ec", BOOT, self._root.path],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={"PATH": roots.PATH},
                start_new_session=True)

        def find_init() -> str:
            assert unshare.poll() is None, self._log.read_text()
            return str(clusters.run("pgrep", "--parent", str(unshare.pid), "tini").stdout)

        self._init = int(clusters.eventually("it has booted", find_init, clusters.LONG_WAIT_S))

    def _enter(self, user: int = OPERATOR) -> list[str]:
        """No variable of the tests gets in, so `docker` can only use this engine's socket."""
        return ["nsenter", f"--target={self._init}", *NAMESPACES, "--root", "--wd",
                f"--setuid={user}", f"--setgid={user}",
                "env", "--ignore-environment", f"PATH={roots.PATH}", f"HOME={HOME}"]

    def start_daemon(self) -> None:
        with self._log.open("a") as log:
            dockerd = self._dockerd = subprocess.Popen(
                [*self._enter(user=0), "dockerd", f"--group={OPERATOR}",
                 f"--cgroup-parent=/{self._cgroup}",
                 f"--default-ulimit=nofile={FILES_MAX}:{FILES_MAX}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def responds() -> bool:
            assert dockerd.poll() is None, self._log.read_text()[-3000:]
            return self.attempt("docker", "version").returncode == 0

        clusters.eventually("the engine responds", responds, COMMAND_TIMEOUT_S)

    def stop_daemon(self) -> None:
        """Also stops the containers, as a shutdown does."""
        assert self._dockerd
        self.run("sh", "-c", "kill $(cat /run/docker.pid)", user=0)
        self._dockerd.wait(COMMAND_TIMEOUT_S)

    def attempt(self, *words: str, folder: str = CLONE, user: int = OPERATOR,
                timeout_s: int = COMMAND_TIMEOUT_S) -> Done:
        return subprocess.run([*self._enter(user), "env", f"--chdir={folder}", *words],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=timeout_s, check=False)

    def run(self, *words: str, folder: str = CLONE, user: int = OPERATOR,
            timeout_s: int = COMMAND_TIMEOUT_S) -> str:
        """The command must succeed. Returns its standard output."""
        done = self.attempt(*words, folder=folder, user=user, timeout_s=timeout_s)
        assert done.returncode == 0, (
            f"{shlex.join(words)}\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
        return done.stdout

    def type(self, commands: str, folder: str = CLONE) -> str:
        """Gives commands to the operator's shell. Each one must succeed."""
        return self.run("bash", "-euc", commands, folder=folder)

    def import_image(self, archive: pathlib.Path, name: str) -> None:
        with archive.open("rb") as content:
            subprocess.run([*self._enter(), "docker", "import", f"--change=ENV PATH={roots.PATH}",
                            "-", name], stdin=content, stdout=subprocess.DEVNULL,
                           timeout=BUILD_TIMEOUT_S, check=True)

    @contextlib.contextmanager
    def _route_to_mirrors(self) -> Iterator[None]:
        ready, its_ready = os.pipe()
        its_exit, leave = os.pipe()
        with self._log.open("a") as log:
            router = subprocess.Popen(
                ["slirp4netns", "--configure", "--disable-host-loopback", f"--ready-fd={its_ready}",
                 f"--exit-fd={its_exit}", str(self._init), "tap0"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=(its_ready, its_exit))
        os.close(its_ready)
        os.close(its_exit)
        try:
            assert os.read(ready, 1), self._log.read_text()[-3000:]
            yield
        finally:
            os.close(ready)
            os.close(leave)
            router.wait()

    def build(self, command: str) -> None:
        """Runs a `docker build` that may download packages. Later builds use its cache."""
        proxies = [f"--build-arg={name}={value}" for name, value in os.environ.items()
                   if name.lower().endswith("_proxy")]
        with self._route_to_mirrors():
            self.run(*shlex.split(command), *proxies, timeout_s=BUILD_TIMEOUT_S)

    @contextlib.contextmanager
    def serving_host_name(self, address: str) -> Iterator[None]:
        """Gives new containers a name server at this address of the machine, which knows only the
        machine's name."""
        resolver = self.path("/etc/resolv.conf")
        former = resolver.read_text()
        with subprocess.Popen(
                ["nsenter", f"--target={self._init}", "--net", "setpriv", "--pdeathsig=KILL",
                 "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                 f"--host-record={HOST_NAME},{address}"],
                stderr=subprocess.PIPE, text=True, env={"PATH": roots.PATH}) as server:
            try:
                assert server.stderr
                assert "started" in server.stderr.readline()
                resolver.write_text(f"nameserver {address}\n")
                yield
            finally:
                resolver.write_text(former)
                server.kill()

    def inspect(self, container: str, field: str) -> str:
        return self.run("docker", "inspect", "--format={{" + field + "}}", container).strip()

    def read_log(self, container: str) -> str:
        return self.type(f"docker logs {container} 2>&1")

    def wait_healthy(self, container: str) -> None:
        def is_healthy() -> bool:
            state, health = self.inspect(container, "print .State.Status `/` "
                                         ".State.Health.Status").split("/")
            assert state == "running", self.read_log(container)
            return health == "healthy"

        clusters.eventually(f"{container} is healthy", is_healthy, COMMAND_TIMEOUT_S)

    def clear(self) -> None:
        """Removes all containers, volumes and networks. The images stay."""
        self.type("""
            docker ps --all --quiet | xargs --no-run-if-empty docker rm --force --volumes
            docker volume prune --all --force
            docker network prune --force
        """)

    def remove(self) -> None:
        """With its process 1, the kernel ends all processes and mounts of the machine."""
        if self._unshare and self._unshare.poll() is None:
            os.kill(self._init or self._unshare.pid, signal.SIGKILL)
        for process in self._dockerd, self._unshare:
            if process:
                process.wait()
        subprocess.run(["find", "/sys/fs/cgroup", "-ignore_readdir_race", "-depth", "-type", "d",
                        "-regex", f".*/{self._cgroup}\\(/.*\\)?", "-delete"], check=True)
        self._root.remove()


@contextlib.contextmanager
def running(folder: pathlib.Path) -> Iterator[Engine]:
    """Yields an engine whose files are in `folder`, and removes it afterwards."""
    skip_without_namespaces()
    engine = Engine(folder)
    try:
        engine.start()
        yield engine
    finally:
        engine.remove()


if __name__ == "__main__":
    for packages in (), ENGINE_PACKAGES, SERVICE_PACKAGES:
        print(roots.bare(SUITE, packages))
