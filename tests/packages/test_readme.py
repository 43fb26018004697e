"""The commands of docs/install.md lead from the sources, and from the packages, to a running
replica and to the first program of the C client."""

import re

import pytest

import api
import cluster as clusters
from services import Services


def blocks(heading, page="install.md"):
    """The blocks of code below a heading."""
    text = (clusters.TOP / "docs" / page).read_text(encoding="utf-8")
    section = text.split(f"\n## {heading}\n", 1)[1].split("\n## ", 1)[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.M | re.S)


class Newcomer:
    """Gives commands in a root that has the sources and a compiler. Another port takes the place of
    the documented one, which may be in use on this machine."""

    def __init__(self, root):
        self.root = root
        self.port = str(clusters.free_port())
        self.env = {"CALLSIGN_HTTP": f"{api.HOST}:{self.port}",
                    "CALLSIGN_PEER": f"{api.HOST}:{clusters.free_port()}",
                    "CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{self.port}"}
        (root.path / "usr/local/sbin/sudo").write_text('#!/bin/sh\nexec "$@"\n')
        (root.path / "usr/local/sbin/sudo").chmod(0o755)
        (root.path / "etc/apt/apt.conf.d/yes").write_text('APT::Get::Assume-Yes "true";\n')
        root.run("apt-get", "install", "curl")

    def type(self, commands):
        """Returns what they print. What they start in the background continues."""
        script = f"exec >/tmp/printed 2>&1; cd; {commands.replace('8101', self.port)}"
        done = self.root.run("bash", "-euxc", script, env=self.env, check=False)
        printed = (self.root.path / "tmp/printed").read_text()
        assert done.returncode == 0, printed[-3000:]
        return printed

    def is_served(self):
        return self.root.run("callsign", "health", env=self.env, check=False).returncode == 0

    def take_first_steps(self):
        commands, build = blocks("Check the installation")
        program = blocks("Look up a name", "../client/c/README.md")[0]
        self.type(commands)
        (self.root.path / "root/lookup.c").write_text(program.replace("8101", self.port))
        assert self.type(build).endswith("\nprocess 43 of node 4\n")


@pytest.fixture
def newcomer(build_root):
    return Newcomer(build_root)


def test_from_packages(newcomer, debs):
    services = Services(newcomer.root)
    folder = newcomer.root.path / "root/debs"
    folder.mkdir()
    for path in debs["changes"].parent.glob("*.deb"):
        (folder / path.name).write_bytes(path.read_bytes())
    try:
        newcomer.type("cd debs\n" + blocks("From Debian packages")[0])
        newcomer.take_first_steps()
    finally:
        services.stop()
    newcomer.type("apt purge callsignd callsign libcallsign0 libcallsign-dev")
    assert not newcomer.root.has("/etc/callsignd")


def test_from_sources(newcomer):
    """The image was compiled for another folder: only the library has to be linked again."""
    clone, commands = blocks("From the sources")[0].split("\n", 1)
    assert clone.startswith("git clone ")
    try:
        newcomer.type("cd /src; rm build/release/libcallsign.la\n" + commands)
        clusters.eventually("the replica is ready", newcomer.is_served)
        newcomer.take_first_steps()
    finally:
        newcomer.type("kill $(cat callsign-data/LOCK); flock callsign-data/LOCK true")


def test_the_service_of_make_install(newcomer):
    """As docs/operations/setup.md says below `Where it runs`."""
    services = Services(newcomer.root)
    newcomer.type("cd /src/build/release && make install; apt install systemd")
    made = clusters.run("unshare", "--mount", "sh", "-c", """
        mount -t proc proc "$0/proc" # systemd's tools need it
        chroot "$0" sh -c 'systemd-sysusers && systemd-tmpfiles --create callsignd.conf'
    """, newcomer.root.path)
    assert made.returncode == 0, made.stderr
    try:
        newcomer.type("""
            cp /usr/local/share/callsignd/callsignd.conf /etc/callsignd
            systemctl enable --now callsignd
        """)
        clusters.eventually("the service is ready", newcomer.is_served)
    finally:
        services.stop()
    installed = [path for path in (newcomer.root.path / "usr/local").rglob("*") if path.is_file()]
    assert {"make-certificates", "haproxy.cfg", "node.cfg"} <= {path.name for path in installed}
    newcomer.type("cd /src/build/release && make uninstall")
    assert [path for path in installed if path.exists() and "callsign" in str(path)] == []
