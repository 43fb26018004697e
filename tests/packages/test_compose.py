"""The services of compose.yaml in the image, for an operator who is not root."""

import os
import re
import shlex

import pytest
import yaml

import cluster as clusters
import operations
from containers import Container

SERVICES = yaml.safe_load((clusters.TOP / "deploy/container/compose.yaml").read_text())["services"]
MANUAL = (clusters.TOP / "docs/operations/setup.md").read_text()
OPERATOR = 1234
# The instructions of release 0.7.0, and a further name for HTTPS.
OLD_SETUP = """
    umask 077
    /usr/share/callsignd/make-certificates secrets replica 1 2 3
    /usr/share/callsignd/make-certificates secrets http localhost callsign-{1,2,3} own.example ::1
    callsignd token new secrets/tokens health read >secrets/health.token
    callsignd token new secrets/tokens admin admin >secrets/admin.token
"""
OLD_CHOWN = "cd secrets; chown 65532 replica-*.key http.key tokens health.token"


class Project:
    def __init__(self, engine):
        os.chown(engine.folder, OPERATOR, OPERATOR)
        self.secrets = engine.folder / "secrets"
        self.services = {name: Container(engine, name, SERVICES[name]) for name in SERVICES}
        self.setup, *self.replicas, self.client = self.services.values()
        self.operator = Container(engine, "host", {
            "user": f"{OPERATOR}:{OPERATOR}", "entrypoint": ["bash", "-ec"],
            "volumes": ["./:/mnt"], "working_dir": "/mnt"})

    def up(self):
        self.setup.run()
        for replica in self.replicas:
            replica.start()
        self.wait_healthy()

    def wait_healthy(self):
        for replica in self.replicas:
            replica.wait_healthy()
        clusters.eventually("all replicas vote", lambda: all(map(self.is_voting, (1, 2, 3))))

    def is_voting(self, number):
        """Only a new replica itself reports that it does not vote yet."""
        done = self.client.exec("callsign", "health", f"--endpoint=https://callsign-{number}:8101")
        return done.stdout == "ok\n"

    def follow(self, keyword):
        """Runs the manual's command that has this word."""
        lines = re.findall(r"docker compose run --rm (?:-T )?([^>`\n]*)", MANUAL)
        (service, *words), = (shlex.split(line) for line in lines if keyword in line)
        return self.services[service].run(*words)

    def wait_for_status(self, token, status):
        script = (f"curl -s --cacert secrets/ca.crt -H 'Authorization: Bearer {token}' "
                  "-w '%{stderr}%{http_code} ' 'https://callsign-[1-3]:8101/api/cluster' "
                  "2>&1 >/dev/null")
        clusters.eventually(f"all replicas respond with {status}",
                            lambda: self.operator.run(script).split() == [str(status)] * 3)

    def read_secrets(self):
        return {path.name: path.read_bytes() for path in self.secrets.iterdir()}


@pytest.fixture
def project(engine):
    return Project(engine)


def test_a_slow_first_start_needs_no_action(project):
    project.setup.run()
    first, *others = project.replicas
    first.start()
    clusters.eventually("it misses the others", lambda: "callsign-3" in first.log.read_text())
    assert not first.is_healthy()
    for replica in others:
        replica.start()
    project.wait_healthy()
    project.follow("doctor")
    for replica in project.replicas:
        for line in re.findall(r".*(?:action=|level=error|restore| --).*", replica.log.read_text()):
            # These containers have this machine's limit of open files, not that of compose.yaml.
            wanted = re.search(r"event=file_limit_low .*wanted=(\d+)", line)
            assert wanted, line
            assert int(wanted[1]) <= SERVICES["callsign-1"]["ulimits"]["nofile"]


def test_the_client_survives_the_loss_of_any_replica(project):
    project.up()
    for number, replica in enumerate(project.replicas):
        replica.kill()
        project.client.run("put", f"name/{number}", "7", "42", "--timeout", "30")
        replica.start()
        project.wait_healthy()
    assert project.client.run("list").count("name/") == 3


def test_the_manual_gives_programs_all_published_ports():
    commands = operations.commands(operations.PAGES)[operations.DOCKER_COMPOSE]
    published = [port for service in SERVICES.values() for port in service.get("ports", [])]
    assert published == [f"127.0.0.1:{p}:8101" for p in re.findall(r"localhost:(\d+)", commands)]


def test_each_bind_mount_is_shared_under_selinux():
    for service in SERVICES.values():
        for volume in service["volumes"]:
            assert volume.endswith((":z", ",z")) == volume.startswith("./"), volume


def test_a_replica_reads_only_its_own_secrets(project):
    project.setup.run()
    for number, replica in enumerate(project.replicas, 1):
        found = replica.exec("find", "/etc/callsignd", "-type", "f", "-readable",
                             "!", "-name", "*.crt", "-printf", "%f ").stdout
        assert set(found.split()) == {f"replica-{number}.key", "http.key", "tokens", "health.token"}
    assert project.operator.run("find secrets ! -writable") == ""


@pytest.mark.parametrize("way", ["manual", "editor", "new file"])
def test_a_token_is_revoked_by_replacing_the_file(project, way):
    project.up()
    token = project.follow("token new").strip()
    project.wait_for_status(token, 200)
    if way == "manual":
        project.follow("sed")
    elif way == "editor":
        project.operator.run("sed -i /shop/d secrets/tokens")
    else:
        project.operator.run("umask 077; grep -v shop secrets/tokens >rest; mv rest secrets/tokens")
        project.setup.run()
    project.wait_for_status(token, 401)


def test_a_later_start_brings_back_no_credential(project):
    project.setup.run()
    project.operator.run("cd secrets; sed -i /admin/d tokens; rm admin.token ca.key")
    before = project.read_secrets()
    project.setup.run()
    assert project.read_secrets() == before


@pytest.mark.parametrize("name", ["tokens", "ca.crt", "http.key", "replica-2.key"])
@pytest.mark.parametrize("damage", ["rm {0}", "mv {0} ..; ln -s ../{0}"])
def test_a_missing_file_is_no_first_start(project, name, damage):
    project.setup.run()
    project.operator.run(f"cd secrets; {damage.format(name)}")
    before = project.read_secrets()
    refused = project.setup.exec("prepare-secrets")
    assert refused.returncode == 2
    assert f"secrets/{name}" in refused.stderr
    assert project.read_secrets() == before


def test_a_draft_of_the_tokens_is_no_first_start(project):
    project.setup.run()
    project.operator.run("mv secrets/tokens secrets/tokens.new")
    before = project.read_secrets()
    assert project.setup.exec("prepare-secrets").returncode == 2
    assert project.read_secrets() == before


def test_an_interrupted_first_start_is_repeated(project):
    script = "sync() { exit 9; }; export -f sync; prepare-secrets"
    assert project.setup.exec("bash", "-c", script).returncode == 9
    assert "tokens" not in project.read_secrets()
    project.up()
    project.follow("doctor")


def test_each_new_key_is_reported(project):
    project.setup.run()
    project.operator.run("rm secrets/http.crt secrets/replica-2.crt")
    assert re.findall(r"[\w-]+\.key", project.setup.run()) == ["http.key", "replica-2.key"]


def test_the_directory_may_be_a_link(project):
    project.operator.run("mkdir elsewhere")
    project.secrets.symlink_to(project.secrets.with_name("elsewhere"))
    project.up()
    project.follow("doctor")


@pytest.mark.parametrize("word", ["--days", "https://own.example"])
def test_a_wrong_host_renews_nothing(project, word):
    project.setup.run()
    before = project.read_secrets()
    assert project.setup.exec("prepare-secrets", "--renew", word).returncode == 2
    assert project.read_secrets() == before


def test_earlier_credentials_stay_and_are_renewed_without_a_restart(project):
    project.operator.run(OLD_SETUP)
    project.setup.run("sh", "-ec", OLD_CHOWN)
    before = project.read_secrets()
    project.up()
    assert project.read_secrets() == before
    assert (project.secrets / "health.token").stat().st_uid == 65532  # for a running container

    project.follow("--renew")
    after = project.read_secrets()
    kept = {name for name in after if after[name] == before[name]}
    assert kept == {"ca.crt", "ca.key", "tokens", "health.token", "admin.token"}
    assert "own.example" in project.operator.run("openssl x509 -text -in secrets/http.crt")
    script = "for n in 1 2 3; do openssl s_client -connect callsign-$n:8101; done"
    clusters.eventually("all serve the new certificate",
                        lambda: project.operator.run(script).count(after["http.crt"].decode()) == 3)
    clusters.eventually("all have the new one for their peers", lambda: all(
        "event=peer_reloaded" in replica.log.read_text() for replica in project.replicas))
    project.wait_healthy()
