"""deploy/make-certificates makes certificates that clients accept, or fails."""

import os

import certs
import cluster as clusters

SYSTEM_CONFIG = """[req]
distinguished_name = subject
x509_extensions = added
[subject]
[added]
basicConstraints = critical,CA:true
nsComment = of the system
"""


def test_the_configuration_of_the_system_adds_no_extension(folder):
    """OpenSSL 1.1.1 would even add those that the certificate already has."""
    (folder / "openssl.cnf").write_text(SYSTEM_CONFIG)
    made = clusters.run(certs.SCRIPT, folder, "http", "localhost",
                        env={**os.environ, "OPENSSL_CONF": str(folder / "openssl.cnf")})
    assert made.returncode == 0, made.stderr
    shown = clusters.run("openssl", "x509", "-in", folder / "ca.crt", "-noout", "-text").stdout
    assert shown.count("Basic Constraints") == 1 and "of the system" not in shown
    checked = clusters.run("openssl", "verify", "-x509_strict", "-CAfile", folder / "ca.crt",
                           folder / "http.crt")
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_a_wildcard_that_clients_ignore_is_refused(folder):
    made = clusters.run(certs.SCRIPT, folder / "certs", "http", "localhost", "*.peers")
    assert made.returncode == 2 and "two labels" in made.stderr
    assert not list((folder / "certs").iterdir())
