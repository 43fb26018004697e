"""Configuration files as people write them, and what --check-config finds."""

import shutil

import pytest

import api
import certs
import cluster as clusters

EXIT_CONFIG = 2


class Configured(clusters.Replica):
    """Has all options in a configuration file, to which `lines` are added."""

    def __init__(self, folder, *lines):
        super().__init__(folder, 1)
        self.conf = folder / "callsignd.conf"
        self.write(*lines)

    def write(self, *lines):
        self.conf.write_text("\n".join([f"peer = {self.peer_address}",
                                        f"http = {api.HOST}:{self.http_port}", *lines, ""]))

    def command(self):
        return [str(self.daemon), "--config", str(self.conf)]


def check(conf, *flags):
    return clusters.run(clusters.DAEMON, "--check-config", "--config", conf, *flags)


# --- Quotes and comments --------------------------------------------------------


def test_a_new_replica_ignores_quotes_and_comments(folder):
    replica = Configured(folder, f'DATA_DIR = "{folder}/one"   # the big disk',
                         "request-timeout-ms = 2s ; seconds")
    replica.start()
    replica.wait_ready()
    assert replica.terminate() == 0
    assert (folder / "one" / "identity").exists()
    replica.start()
    replica.wait_ready()
    assert replica.terminate() == 0
    assert "config_literal" not in replica.log


def test_quotes_on_one_of_three_hosts(new_cluster, folder):
    cluster = new_cluster(flags=["--cluster-name", "prod"])
    conf = folder / "three.conf"
    conf.write_text('cluster-name = "prod"\r\n')
    cluster[3].flags = ["--config", str(conf)]
    cluster.start().wait_ready()


# --- --check-config ---------------------------------------------------------------


@pytest.fixture(name="secured")
def make_secured(folder):
    """Returns a valid configuration that uses each kind of file."""
    certs.make(folder, "replica", 1)
    certs.make(folder, "http", api.HOST)
    certs.new_token(clusters.DAEMON, folder / "tokens", "alice", "admin")
    shutil.copy(folder / "http.key", folder / "nodes.key")
    conf = folder / "callsignd.conf"
    conf.write_text(f"""data-dir = {folder}/data
peer-cert = {folder}/replica-1.crt
peer-key = {folder}/replica-1.key
peer-ca = {folder}/ca.crt
http-cert = {folder}/http.crt
http-key = {folder}/http.key
tokens = {folder}/tokens
node-ca-key = {folder}/nodes.key
""")
    checked = check(conf)
    assert (checked.returncode, checked.stderr) == (0, "")
    return conf


@pytest.mark.parametrize("name", ["replica-1.crt", "replica-1.key", "ca.crt", "http.crt",
                                  "http.key", "tokens", "nodes.key"])
def test_each_file_is_read(secured, folder, name):
    (folder / name).write_text("nonsense\n")
    checked = check(secured)
    assert checked.returncode == EXIT_CONFIG
    assert str(folder / name) in checked.stderr and checked.stderr.count("\n") == 1
    assert f"data-dir = {folder}/data\n" in checked.stdout
    (folder / name).unlink()
    checked = check(secured)
    assert checked.returncode == EXIT_CONFIG
    assert f"{folder / name}: No such file" in checked.stderr


def test_the_data_directory_of_another_replica(folder):
    replica = Configured(folder, f"data-dir = {folder}/data")
    replica.start()
    replica.wait_ready()
    assert check(replica.conf).returncode == 0, "also while it runs"
    checked = check(replica.conf, "--id", "2")
    assert checked.returncode == EXIT_CONFIG and "says replica 1" in checked.stderr
    assert replica.terminate() == 0


def test_a_data_directory_that_cannot_be_created(folder):
    """A start does not create the directories above it."""
    for path in ("missing/data", "missing/data/"):
        checked = clusters.run(clusters.DAEMON, "--check-config", "--data-dir", folder / path)
        assert checked.returncode == EXIT_CONFIG
        assert f"{folder}/missing: No such file" in checked.stderr
    (folder / "missing").mkdir()
    for path in ("missing/data", "missing", "data", "data/"):
        checked = clusters.run(clusters.DAEMON, "--check-config", "--data-dir", folder / path)
        assert (checked.returncode, checked.stderr) == (0, "")


# --- Requests -----------------------------------------------------------------------


def test_json_with_a_mark(folder):
    """Windows programs write a byte-order mark at the beginning of the file."""
    replica = clusters.Replica(folder, 1)
    replica.start()
    replica.wait_ready()
    text = '{"name":"shard-7","node_id":3,"process_id":42}'
    answer = replica.ask("POST", "/api/registry", b"\xef\xbb\xbf" + text.encode())
    assert answer.status == 201
    answer = replica.ask("POST", "/api/registry", text.encode("utf-16"))
    assert answer.status == 400 and "UTF-8" in str(answer.json())
    assert replica.terminate() == 0
