"""Scripts, samples and documents keep secrets out of process arguments, logs, and files that other
users can read."""

import os
import re
import shutil
import subprocess
import urllib.request

import pytest

import api
import cluster as clusters

pytestmark = pytest.mark.manual

TOP = clusters.TOP
SHOWN = [TOP / name for name in ("README.md", "CONTRIBUTING.md", "quickstart")] + [
    path for folder in ("deploy", "docs") for path in sorted((TOP / folder).rglob("*"))
    if path.is_file()]
# Records its arguments, which every user of the machine can read, and then runs the real program.
SPY = """#!/bin/sh
printf '%s ' "$0" "$@" >>'{notes}'
exec {program} "$@"
"""


@pytest.mark.essential
def test_commands_have_no_token_as_an_argument():
    for path in SHOWN:
        text = path.read_text(errors="replace")
        found = re.search(r"""(-H|--header)[ =]*\\?["']?Authorization.*""", text, re.I)
        assert found is None, f"{path}: {found[0]}"


@pytest.mark.essential
def test_tokens_are_made_for_their_owner_alone():
    for path in SHOWN:
        text = path.read_text(errors="replace")
        made = re.search(r"token new .*>", text)
        assert made is None or "umask 077" in text[:made.start()], path


def test_local_cluster_keeps_its_token(folder):
    spies, notes, data = folder / "spies", folder / "notes", folder / "lc"
    spies.mkdir()
    for name in ("cat", "curl", "mv", "openssl", "sed", "setsid", "timeout", "tr"):
        (spies / name).write_text(SPY.format(notes=notes, program=shutil.which(name)))
        (spies / name).chmod(0o755)

    def run(*words):
        done = clusters.run(TOP / "deploy" / "local-cluster", *words, "--dir", data, timeout=90,
                            env={**os.environ, "PATH": f"{spies}:{os.environ['PATH']}"})
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    # The folder can be read by others, like most folders.
    data.mkdir(mode=0o755)
    run("start", "--secure", "--replicas", 1, "--bin", clusters.DAEMON,
        "--base-http", clusters.free_port(), "--base-peer", clusters.free_port())
    try:
        run("wait")
        (data / "admin.header").unlink(missing_ok=True)  # as in a cluster of an older version
        assert run("leader") == "1\n"
        token = (data / "admin.token").read_text().strip()
        assert "sed" in notes.read_text() and token not in notes.read_text()
        assert (data / "admin.header").read_text() == f"Authorization: Bearer {token}\n"
        for path in data.iterdir():
            if path.is_file() and token in path.read_text(errors="replace"):
                assert path.stat().st_mode & 0o077 == 0, path
    finally:
        run("stop")


def test_haproxy_knows_the_same_secrets_as_the_log():
    source = (TOP / "base/redact.c").read_text()
    words = re.findall(r'"(\w+)"', re.search(r"secret_words\[\] = \{(.*?)\}", source, re.S)[1])
    assert f"({'|'.join(words)})" in (TOP / "deploy/haproxy/haproxy.cfg").read_text()


def test_haproxy_logs_no_secret(folder):
    if (haproxy := shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")) is None:
        pytest.skip("haproxy is not installed: tools/install-deps test")
    port, log, sample = clusters.free_port(), folder / "log", folder / "haproxy.cfg"
    text = (TOP / "deploy/haproxy/haproxy.cfg").read_text()
    sample.write_text(text.replace("log /dev/log local0", "log stdout format raw local0"))
    # No replica runs there, but this does not change what is logged.
    env = {**os.environ, "CALLSIGN_LISTEN": f"{api.HOST}:{port}",
           **{f"CALLSIGN_REPLICA_{i}": f"{api.HOST}:{clusters.free_port()}" for i in (1, 2, 3)}}
    token = "callsign_" + 43 * "A"
    with open(log, "wb") as out, subprocess.Popen([haproxy, "-db", "-f", sample], env=env,
                                                  stdout=out, stderr=out) as proxy:
        try:
            def asked(target):
                try:
                    urllib.request.urlopen(f"http://{api.HOST}:{port}{target}", timeout=5)
                except urllib.error.HTTPError:
                    return True
                except OSError:
                    return False
            for target in ("/api/registry?name=a%2Fb&Access-Token=s3cret&env_id=1",
                           "/api/registry?password=s3cret", f"/api/registry/{token}"):
                clusters.eventually("HAProxy answers", lambda t=target: asked(t))
            # A request may be logged after its answer was sent.
            clusters.eventually("all are logged", lambda: log.read_text().count("***") >= 3)
        finally:
            proxy.terminate()
    logged = log.read_text()
    assert '"GET /api/registry?name=a%2Fb&Access-Token=***&env_id=1 HTTP/1.1"' in logged
    assert logged.count("***") == 3 and "s3cret" not in logged and token not in logged
