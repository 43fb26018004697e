"""The self-contained archives, as deploy/build-archive has left them in build/archive. Needs root,
a static BusyBox and QEMU."""

import json
import os
import platform
import re
import shlex
import shutil
import signal
import subprocess

import pytest

import api
import cluster as clusters
import writers

ARCHIVES = clusters.TOP / "build" / "archive"
VERSION = re.search(r"AC_INIT\(\[callsign\], \[(.*?)\]",
                    (clusters.TOP / "configure.ac").read_text())[1]
CPUS = {"amd64": "x86_64", "arm64": "aarch64"}
NATIVE, FOREIGN = sorted(CPUS, key=lambda arch: CPUS[arch] != platform.machine())
PLACE = "/home/a user's files: new"  # unpacked anywhere
NOBODY = 65534


def name_of(arch):
    return f"callsign-{VERSION}-linux-{arch}"


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    """A directory with both archives unpacked."""
    path = tmp_path_factory.mktemp("unpacked")
    for arch in CPUS:
        subprocess.run(["tar", "--extract", "--file", ARCHIVES / f"{name_of(arch)}.tar.xz"],
                       cwd=path, check=True)
    return path


@pytest.fixture
def inside(unpacked, tmp_path):
    """Words that run a command as an ordinary user in a root directory without any library. Paths
    below tmp_path / "work" are the same inside and outside."""
    root, work = tmp_path / "root", tmp_path / "work"
    for directory in ("bin", "dev", "etc", "proc", str(work)[1:]):
        (root / directory).mkdir(parents=True)
    work.mkdir()
    shutil.copy(shutil.which("busybox"), root / "bin")
    for applet in ("sh", "readlink", "env"):
        (root / "bin" / applet).symlink_to("busybox")
    (root / "etc/hosts").write_text(f"{api.HOST} localhost\n")
    shutil.copytree(unpacked / name_of(NATIVE), root / PLACE[1:], symlinks=True)
    for program in ("callsign", "callsignd"):
        (root / "bin" / program).symlink_to(f"{PLACE}/bin/{program}")
    enter = f"""root=$0 work=$1; shift
        mount -t proc proc "$root/proc"; mount --rbind /dev "$root/dev"
        mount --bind "$work" "$root$work"
        exec chroot --userspec={NOBODY}:{NOBODY} "$root" env -i PATH=/bin "$@"
    """
    return ["unshare", "--mount", "sh", "-ec", enter, root, work]


def test_checksums():
    checked = clusters.run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=ARCHIVES)
    assert checked.stdout.splitlines() == [f"{name_of(arch)}.tar.xz: OK" for arch in CPUS]


@pytest.mark.parametrize("arch", CPUS)
def test_every_library_has_its_licence(unpacked, arch):
    top = unpacked / name_of(arch)
    licences = top / "share/licenses"
    packages = dict(line.split()[:2] for line in (licences / "PACKAGES").read_text().splitlines()
                    if not line.startswith("#"))
    assert set(packages) == {p.name for p in (top / "lib").iterdir() if not p.is_symlink()}
    for name in (*packages.values(), "libraft", "common/LGPL-3", "common/GPL-3"):
        assert (licences / name).stat().st_size > 500, name
    assert (top / "LICENSE").exists() and "libraft" in (top / "NOTICE").read_text()


def test_a_secured_failover_without_root_or_libraries(inside, tmp_path):
    work = tmp_path / "work"
    with clusters.Cluster(work).secure() as cluster:
        (work / "token").write_text(cluster[1].access.token)
        (work / "token").chmod(0o600)
        for path in (work, *work.rglob("*")):
            os.chown(path, NOBODY, NOBODY)
        for replica in cluster:
            replica.wrapper, replica.daemon = inside, "callsignd"
        endpoints = ",".join(f"https://localhost:{replica.http_port}" for replica in cluster)

        def callsign(*words):
            done = clusters.run(*inside, "callsign", *words, "--json", "--timeout", "20",
                                "--endpoint", endpoints, "--ca", cluster.certs / "ca.crt",
                                "--token-file", work / "token")
            assert done.returncode == 0, done.stderr
            return json.loads(done.stdout)

        leader = cluster.start().wait_ready().leader()
        with open(f"/proc/{leader.process.pid}/comm") as name:
            assert name.read() == "callsignd\n"
        callsign("put", "before", "3", "42")
        leader.kill()
        callsign("put", "after", "4", "43")
        assert callsign("get", "before")["process_id"] == 42
        leader.start()
        cluster.wait_ready().wait_same()
        assert [replica.terminate() for replica in cluster] == [0, 0, 0]


def test_commands_get_the_environment_of_the_user(unpacked, tmp_path):
    """The libraries of the archive must not reach the programs that `callsign run` starts."""
    top = unpacked / name_of(NATIVE)
    with clusters.Cluster(tmp_path, 1) as cluster:
        cluster[1].daemon = top / "bin/callsignd"
        cluster.start().wait_ready()
        done = clusters.run(top / "bin/callsign", "run", "job", "--endpoint",
                            f"{api.HOST}:{cluster[1].http_port}", "--", "cat", "/proc/self/maps",
                            "/proc/self/environ")
    assert done.returncode == 0, done.stderr
    assert "libc.so" in done.stdout and str(top / "lib") not in done.stdout


def test_the_recipe_for_an_unchanged_image(unpacked, inside, tmp_path):
    """The image has only BusyBox and a service that ignores SIGTERM. `run` is its process 1."""
    page = (clusters.TOP / "docs/containers.md").read_text(encoding="utf-8")
    recipe = re.search(r"^docker run .*?(?=```)", page, re.M | re.S)[0]
    words = shlex.split(recipe.replace("\\\n", ""))
    volume = words[words.index("--volume") + 1].split(":")[1]
    entrypoint, _image, *arguments = words[words.index("--entrypoint") + 1:]
    root = tmp_path / "root"
    shutil.copytree(unpacked / name_of(NATIVE), root / volume[1:], symlinks=True)
    program = root / "bin" / arguments[arguments.index("--") + 1]
    program.write_text("#!/bin/sh\ntrap 'echo told' TERM; echo started\n"
                       "while :; do busybox sleep 1; done\n")
    program.chmod(0o755)
    with clusters.Cluster(tmp_path / "work", 1) as cluster:
        replica = cluster.start().wait_ready()[1]
        with subprocess.Popen(["unshare", "--pid", "--fork", *inside,
                               f"CALLSIGN_ENDPOINTS={api.HOST}:{replica.http_port}", entrypoint,
                               *arguments], text=True, stdout=subprocess.PIPE,
                              start_new_session=True) as container:
            try:
                assert container.stdout.readline() == "started\n"
                replica.kill()
                assert container.stdout.readline() == "told\n"
                running = ("pgrep", "--session", str(container.pid), "--full", f"/{program.name}")
                assert clusters.run(*running).stdout
                clusters.eventually("it is killed", lambda: not clusters.run(*running).stdout)
                replica.start()
                assert container.stdout.readline() == "started\n"
            finally:
                os.killpg(container.pid, signal.SIGKILL)


def use(replica, unpacked, arch):
    top = unpacked / name_of(arch)
    if arch == NATIVE:
        replica.wrapper, replica.daemon = [], top / "bin/callsignd"
    else:  # as the launcher does; without binfmt_misc it cannot start QEMU by itself
        replica.wrapper = [f"qemu-{CPUS[arch]}", top / "lib/callsignd", "--inhibit-cache",
                           "--library-path", "$ORIGIN/../lib"]
        replica.daemon = top / "libexec/callsignd"


def test_a_cluster_of_both_architectures(unpacked, tmp_path):
    """Each architecture leads, sends snapshots to the other one, and opens the other's files."""
    flags = ["--snapshot-threshold", "64", "--snapshot-trailing", "16"]
    with clusters.Cluster(tmp_path, flags=flags).secure() as cluster:
        for replica, arch in zip(cluster, (FOREIGN, NATIVE, NATIVE), strict=True):
            use(replica, unpacked, arch)
        cluster.start().wait_ready(clusters.LONG_WAIT_S)
        with writers.Writers(cluster, per_replica=1) as load:
            for leader, away in (cluster[1], cluster[2]), (cluster[2], cluster[1]):
                cluster.lead(leader)
                away.kill()
                load.wait_progress(300, cluster.running())
                away.start()
                away.wait_ready(clusters.LONG_WAIT_S)
                assert away.metric("callsign_snapshots_restored_total") > 0
        load.check(cluster)
        cluster.stop()
        for replica, arch in zip(cluster, (NATIVE, FOREIGN, FOREIGN), strict=True):
            use(replica, unpacked, arch)
        cluster.start().wait_ready(clusters.LONG_WAIT_S).wait_same()
        load.check(cluster)
