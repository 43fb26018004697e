"""The scripts that people run by hand: they say how to use them, and what is wrong."""

import os
import shutil
import subprocess
import sys

import pytest

import cluster as clusters

TOOLS = ("bash", "sh", "env", "dirname", "readlink", "sed", "nproc", "openssl", "mkdir", "chmod",
         "rm", "mv")


def scripts():
    """All that can be run in these folders, but for the makefile of the Debian packages."""
    for folder in ("", "deploy", "tools"):
        for path in sorted((clusters.TOP / folder).iterdir()):
            generated = path.name in ("configure", "configure~")  # after a second autogen.sh
            if path.is_file() and os.access(path, os.X_OK) and not generated:
                yield str(path.relative_to(clusters.TOP))


@pytest.fixture
def run(folder):
    """Runs a script that finds few programs, so that it can neither build nor install."""
    tools = folder / "tools"
    tools.mkdir()
    for name in TOOLS:
        (tools / name).symlink_to(shutil.which(name))
    # A link would leave the virtual environment.
    (tools / "python3").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    (tools / "python3").chmod(0o755)

    def in_folder(*words):
        return subprocess.run([clusters.TOP / words[0], *words[1:]], cwd=folder, text=True,
                              env={"PATH": str(tools), "HOME": str(folder)}, timeout=60,
                              stdin=subprocess.DEVNULL, capture_output=True, check=False)

    yield in_folder
    assert {path.name for path in folder.iterdir()} <= {"tools", "certs"}


@pytest.mark.parametrize("script", list(scripts()))
def test_help(run, script):
    shown = run(script, "--help")
    assert (shown.returncode, shown.stderr) == (0, "")
    assert len(shown.stdout) > 50 and "shellcheck" not in shown.stdout
    assert run(script, "-h").stdout == shown.stdout


@pytest.mark.parametrize("host", ["https://a.example", "10.0.0.1:8101", "a.example,b.example",
                                  "a b", ""])
def test_no_certificate_for_a_name_that_no_client_uses(run, host):
    made = run("deploy/make-certificates", "certs", "http", "a.example", host)
    assert made.returncode == 2 and f"'{host}' is not a host name or IP address" in made.stderr


def test_names_of_certificates(run, folder):
    hosts = ["1.2.3.4.example", "10.0.0.1", "::1", "[fe80::1]", "*.a.example"]
    made = run("deploy/make-certificates", "certs", "http", *hosts)
    assert made.returncode == 0, made.stderr
    shown = clusters.run("openssl", "x509", "-in", folder / "certs/http.crt", "-noout", "-ext",
                         "subjectAltName").stdout
    assert "DNS:1.2.3.4.example, IP Address:10.0.0.1, IP Address:0:0:0:0:0:0:0:1, " \
           "IP Address:FE80:0:0:0:0:0:0:1, DNS:*.a.example" in shown
