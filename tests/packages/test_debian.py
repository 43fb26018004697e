"""The Debian packages: built, checked by lintian, installed over the last release, used, purged."""

import re
import subprocess

import api
import cluster as clusters
import roots
from services import Services

PACKAGES = ("callsignd", "callsign", "libcallsign0", "libcallsign-dev")


def test_lintian_finds_nothing(debs):
    assert set(PACKAGES) <= set(debs)
    # Bugs of Debian that a first upload would close are none of this tree's.
    checked = subprocess.run(
        ["lintian", "--allow-root", "--fail-on", "error,warning", "--suppress-tags",
         "initial-upload-closes-no-bugs", debs["changes"]],
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_installed_on_debian_13(debs, new_root):
    """Also if they were built on Debian 12, as after an upgrade of the system."""
    root = new_root("trixie", "trixie")
    for name in PACKAGES:
        (root.path / "tmp" / debs[name].name).write_bytes(debs[name].read_bytes())
    root.run("apt-get", "update", "--quiet=2")
    root.run("apt-get", "install", "--yes", "--no-install-recommends",
             *(f"/tmp/{debs[name].name}" for name in PACKAGES))
    endpoint = f"{api.HOST}:{clusters.free_port()}"
    root.start("callsignd", "--data-dir", "/var/lib/data", "--http", endpoint,
               "--peer", f"{api.HOST}:{clusters.free_port()}")
    clusters.eventually("the replica is ready", lambda: root.run(
        "callsign", "health", "--endpoint", endpoint, check=False).returncode == 0)
    root.run("callsign", "put", "on/13", "3", "42", "--endpoint", endpoint)
    assert "42" in root.run("callsign", "get", "on/13", "--endpoint", endpoint).stdout
    assert "libraft" in (root.path / "usr/share/doc/callsignd/NOTICE").read_text()


def test_upgraded_used_and_purged(released, debs, new_root):
    """From a release, in whose configuration an operator has changed something."""
    version, released = released
    root = new_root("debian", roots.this_suite())
    services = Services(root)
    new = [debs[name] for name in PACKAGES]
    for path in released + new:
        (root.path / "tmp" / path.name).write_bytes(path.read_bytes())
    root.run("apt-get", "update", "--quiet=2")
    before = set(root.run("dpkg-query", "-W", "-f", "${Package}\n").stdout.split())
    root.run("apt-get", "install", "--yes", "--no-install-recommends",
             *(f"/tmp/{path.name}" for path in released))
    assert not root.has("/etc/systemd/system/multi-user.target.wants/callsignd.service"), \
        "a replica is configured before it is started"
    assert services.take() == []

    port = clusters.free_port()
    endpoint = {"CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{port}"}
    configuration = root.path / "etc/callsignd/callsignd.conf"
    configured = re.sub("(?m)^http = .*", f"http = {api.HOST}:{port}", configuration.read_text())
    configured = re.sub("(?m)^peer = .*", f"peer = {api.HOST}:{clusters.free_port()}", configured)
    configuration.write_text(configured)

    def ready():
        return root.run("callsign", "health", env=endpoint, check=False).returncode == 0

    root.run("systemctl", "start", "callsignd")
    clusters.eventually("the old daemon is ready", ready)
    root.run("callsign", "put", "from/a/package", "3", "42", env=endpoint)
    services.take()

    root.run("apt-get", "install", "--yes", "--no-install-recommends",
             *(f"/tmp/{path.name}" for path in new))
    assert services.take() == ["try-restart callsignd.service"]
    assert configuration.read_text() == configured
    clusters.eventually("the new daemon is ready", ready)
    shown = root.run("callsign", "version", env=endpoint).stdout
    assert shown.count(version) == 0, shown
    assert "42" in root.run("callsign", "get", "from/a/package", env=endpoint).stdout

    assert root.has("/lib/systemd/system/callsign-gateway.service")
    assert not root.has("/etc/systemd/system/multi-user.target.wants/callsign-gateway.service")

    services.stop()
    daemon = root.start("/usr/sbin/callsignd", "--config", "/etc/callsignd/callsignd.conf",
                        user="callsignd:callsignd")
    clusters.eventually("a daemon that is no service is ready", ready)
    services.take()
    refused = root.run("apt-get", "purge", "--yes", "callsignd", check=False)
    assert services.take() == ["stop callsignd.service"]
    assert refused.returncode != 0 and "a process still uses /var/lib/callsignd" in refused.stderr
    assert root.has("/var/lib/callsignd/identity")
    daemon.terminate()
    assert daemon.wait(clusters.WAIT_S) == 0

    root.run("apt-get", "purge", "--yes", *PACKAGES)
    for path in ("/var/lib/callsignd", "/etc/callsignd", "/usr/sbin/callsignd", "/usr/bin/callsign",
                 "/usr/include/callsign.h"):
        assert not root.has(path), path
    services.end()
    root.run("apt-get", "autoremove", "--purge", "--yes")
    assert set(root.run("dpkg-query", "-W", "-f", "${Package}\n").stdout.split()) == before
