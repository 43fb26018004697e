"""The services of compose.yaml under Compose, for an operator who is not root."""

import re
import shlex
import shutil
import time
from collections.abc import Iterator

import pytest
import yaml

import cluster as clusters
import operations
from engine import CLONE, COMMAND_TIMEOUT_S, FILES_MAX, Done, Engine

SERVICES = yaml.safe_load((clusters.TOP / "deploy/container/compose.yaml").read_text())["services"]
PAGE = (clusters.TOP / "docs/operations/setup.md").read_text()
MANUAL = operations.commands(operations.PAGES)[operations.DOCKER_COMPOSE]
FOLDER = f"{CLONE}/deploy/container"
REPLICAS = ("callsign-1", "callsign-2", "callsign-3")
NOFILE = SERVICES["callsign-1"]["ulimits"]["nofile"]
# The only change of compose.yaml: a container cannot have more open files than this machine allows.
LIMITS = {"services": {name: {"ulimits": {"nofile": min(NOFILE, FILES_MAX)}} for name in REPLICAS}}
COMPOSE_FILE = "COMPOSE_FILE=compose.yaml:/etc/limits.yaml"
# The instructions of release 0.7.0, and a further name for HTTPS.
OLD_SETUP = """
    umask 077
    /usr/share/callsignd/make-certificates secrets replica 1 2 3
    /usr/share/callsignd/make-certificates secrets http localhost callsign-{1,2,3} own.example ::1
    callsignd token new secrets/tokens health read >secrets/health.token
    callsignd token new secrets/tokens admin admin >secrets/admin.token
"""
OLD_CHOWN = "cd secrets; chown 65532 replica-*.key http.key tokens health.token"


def container_of(service: str) -> str:
    return f"container-{service}-1"


class Project:
    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.secrets = engine.path(f"{FOLDER}/secrets")
        engine.path("/etc/limits.yaml").write_text(yaml.safe_dump(LIMITS))

    def type(self, commands: str, folder: str = FOLDER) -> str:
        return self.engine.type(f"export {COMPOSE_FILE}\n{commands}", folder)

    def attempt(self, service: str, *words: str) -> Done:
        return self.engine.attempt(COMPOSE_FILE, "docker", "compose", "run", "--rm", service,
                                   *words, folder=FOLDER)

    def run(self, service: str, *words: str) -> str:
        return self.type(shlex.join(["docker", "compose", "run", "--rm", service, *words]))

    def up(self) -> None:
        self.type("docker compose up --wait")
        self.wait_for_voters()

    def wait_for_voters(self) -> None:
        for name in REPLICAS:
            self.engine.wait_healthy(container_of(name))
        clusters.eventually("all replicas vote", lambda: all(map(self.is_voting, REPLICAS)),
                            COMMAND_TIMEOUT_S)

    def is_voting(self, name: str) -> bool:
        """Only a new replica itself reports that it does not vote yet."""
        done = self.engine.attempt(
            "docker", "exec", container_of(name), "callsign", "health",
            "--endpoint=https://localhost:8101", "--ca=/etc/callsignd/ca.crt",
            "--token-file=/etc/callsignd/health.token")
        return bool(done.stdout == "ok\n")

    def follow(self, keyword: str) -> str:
        """Runs the manual's first command that has this word, without its redirection."""
        lines = re.findall(r"docker compose [^>`\n]*", PAGE)
        return self.type(next(line for line in lines if keyword in line))

    def wait_for_status(self, token: str, status: int) -> None:
        script = (f"curl -s --cacert secrets/ca.crt -H 'Authorization: Bearer {token}' "
                  "-w '%{stderr}%{http_code} ' 'https://localhost:[8101-8103]/api/cluster' "
                  "2>&1 >/dev/null")
        clusters.eventually(f"all replicas respond with {status}",
                            lambda: self.type(script).split() == [str(status)] * 3)

    def read_log(self, name: str) -> str:
        return str(self.engine.read_log(container_of(name)))

    def wait_for_log(self, name: str, text: str) -> None:
        clusters.eventually(f"{name} logs {text}", lambda: text in self.read_log(name),
                            clusters.LONG_WAIT_S)

    def inspect(self, name: str, field: str) -> str:
        return str(self.engine.inspect(container_of(name), field))

    def read_secrets(self) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.secrets.iterdir()}


@pytest.fixture(scope="module")
def images(shared_engine: Engine) -> None:
    Project(shared_engine).type("docker compose --profile client build")


@pytest.fixture
def project(engine: Engine, images: None) -> Iterator[Project]:
    """Removes the test's files, with which the next build would compile again."""
    folder = engine.path(FOLDER)
    before = set(folder.iterdir())
    yield Project(engine)
    for path in set(folder.iterdir()) - before:
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def test_the_commands_of_the_manual(project: Project) -> None:
    request = ('curl -sSf --cacert "$CALLSIGN_CA" "${CALLSIGN_ENDPOINTS##*,}/api/registry" '
               '-H "Authorization: Bearer $(cat "$CALLSIGN_TOKEN_FILE")"')
    start, doctor, rest = MANUAL.partition("docker compose run --rm client doctor\n")
    project.type(start, CLONE)
    project.wait_for_voters()
    assert doctor
    project.type(doctor)
    project.type(f"{rest}\nuntil {request}; do sleep 0.1; done")
    project.run("client", "put", "printer", "7", "42")
    project.type('docker compose run --rm client drain "$(hostname)"')
    project.follow("--wait callsign-1")
    project.follow("build client")
    assert "event=" in project.follow("logs")
    project.follow("down")
    project.up()
    assert "printer" in project.run("client", "list")


def test_a_slow_first_start_needs_no_action(project: Project) -> None:
    project.type("docker compose up --detach callsign-1")
    project.wait_for_log("callsign-1", "callsign-3")
    _, *check = SERVICES["callsign-1"]["healthcheck"]["test"]
    unhealthy = project.engine.attempt("docker", "exec", container_of("callsign-1"), *check)
    assert unhealthy.returncode != 0
    project.up()
    project.follow("doctor")
    refused = project.attempt("client", "drain", "a", "--any-host")
    assert refused.returncode != 0 and "CALLSIGN_HOLDER_HOST" in refused.stdout + refused.stderr
    for name in REPLICAS:
        for line in re.findall(r".*(?:action=|level=error|restore| --).*", project.read_log(name)):
            if "event=memory_low" in line:  # this depends on the machine
                continue
            # LIMITS may have lowered the limit of open files.
            wanted = re.search(r"event=file_limit_low .*wanted=(\d+)", line)
            assert wanted, line
            assert int(wanted[1]) <= NOFILE


def test_the_client_survives_the_loss_of_any_replica(project: Project) -> None:
    project.up()
    for name in REPLICAS:
        project.type(f"docker compose kill {name}")
        project.run("client", "put", f"name/{name}", "7", "42", "--timeout", "30")
        assert project.inspect(name, ".State.Status") == "exited"
        project.up()
    assert project.run("client", "list").count("name/") == 3


def test_a_replica_gets_signals(project: Project) -> None:
    project.up()
    project.type("docker compose kill --signal HUP callsign-1")
    project.wait_for_log("callsign-1", "event=http_reloaded")
    project.type("docker compose stop callsign-1")
    assert project.inspect("callsign-1", ".State.ExitCode") == "0"


def test_a_replica_is_restarted_after_a_crash(project: Project) -> None:
    project.up()
    # The end of the container may also end this shell.
    project.engine.attempt("docker", "exec", container_of("callsign-1"),
                           "sh", "-c", "kill -KILL $(cat /var/lib/callsignd/LOCK)")
    clusters.eventually("it is restarted",
                        lambda: project.inspect("callsign-1", ".RestartCount") == "1")
    statuses = project.engine.run(
        "docker", "events", "--since=1", f"--until={time.time():.6f}", "--filter=event=die",
        f"--filter=container={project.inspect('callsign-1', '.Id')}",
        "--format={{.Actor.Attributes.exitCode}}")
    assert statuses.split() == ["137"]
    clusters.eventually("it runs",
                        lambda: project.inspect("callsign-1", ".State.Status") == "running")
    project.wait_for_voters()


def test_a_replica_that_lost_its_data_is_not_restarted(project: Project) -> None:
    project.up()
    project.type("docker compose exec callsign-1 find /var/lib/callsignd -type f -delete")
    project.wait_for_log("callsign-1", "status 5 and is not restarted")
    assert project.inspect("callsign-1", ".State.Status") == "running"
    assert project.inspect("callsign-1", ".RestartCount") == "0"
    assert not project.is_voting("callsign-1")
    project.type("docker compose stop callsign-1")
    assert project.inspect("callsign-1", ".State.ExitCode") == "5"


def test_the_manual_gives_programs_all_published_ports() -> None:
    published = [port for service in SERVICES.values() for port in service.get("ports", [])]
    assert published == [f"127.0.0.1:{p}:8101" for p in re.findall(r"localhost:(\d+)", MANUAL)]


def test_each_bind_mount_is_shared_under_selinux() -> None:
    for service in SERVICES.values():
        for volume in service["volumes"]:
            assert volume.endswith((":z", ",z")) == volume.startswith("./"), volume


def test_a_replica_reads_only_its_own_secrets(project: Project) -> None:
    project.run("setup")
    for number, name in enumerate(REPLICAS, 1):
        found = project.type(f"docker compose run --rm --no-deps --entrypoint find {name} "
                             "/etc/callsignd -type f -readable ! -name '*.crt' -printf '%f '")
        assert set(found.split()) == {f"replica-{number}.key", "http.key", "tokens", "health.token"}
    assert project.type("find secrets ! -writable") == ""


@pytest.mark.parametrize("way", ["manual", "editor", "new file"])
def test_a_token_is_revoked_by_replacing_the_file(project: Project, way: str) -> None:
    project.up()
    token = project.follow("token new").strip()
    project.wait_for_status(token, 200)
    if way == "manual":
        project.follow("sed")
    elif way == "editor":
        project.type("sed -i /shop/d secrets/tokens")
    else:
        project.type("umask 077; grep -v shop secrets/tokens >rest; mv rest secrets/tokens")
        project.run("setup")
    project.wait_for_status(token, 401)


def test_a_later_start_brings_back_no_credential(project: Project) -> None:
    project.run("setup")
    project.type("cd secrets; sed -i /admin/d tokens; rm admin.token ca.key")
    before = project.read_secrets()
    project.run("setup")
    assert project.read_secrets() == before


@pytest.mark.parametrize("name", ["tokens", "ca.crt", "http.key", "replica-2.key"])
@pytest.mark.parametrize("damage", ["rm {0}", "mv {0} ..; ln -s ../{0}"])
def test_a_missing_file_is_no_first_start(project: Project, name: str, damage: str) -> None:
    project.run("setup")
    project.type(f"cd secrets; {damage.format(name)}")
    before = project.read_secrets()
    refused = project.attempt("setup", "prepare-secrets")
    assert refused.returncode == 2
    assert f"secrets/{name}" in refused.stderr
    assert project.read_secrets() == before


def test_a_draft_of_the_tokens_is_no_first_start(project: Project) -> None:
    project.run("setup")
    project.type("mv secrets/tokens secrets/tokens.new")
    before = project.read_secrets()
    assert project.attempt("setup", "prepare-secrets").returncode == 2
    assert project.read_secrets() == before


def test_an_interrupted_first_start_is_repeated(project: Project) -> None:
    script = "sync() { exit 9; }; export -f sync; prepare-secrets"
    assert project.attempt("setup", "bash", "-c", script).returncode == 9
    assert "tokens" not in project.read_secrets()
    project.up()
    project.follow("doctor")


def test_each_new_key_is_reported(project: Project) -> None:
    project.run("setup")
    project.type("rm secrets/http.crt secrets/replica-2.crt")
    assert re.findall(r"[\w-]+\.key", project.run("setup")) == ["http.key", "replica-2.key"]


def test_the_directory_may_be_a_link(project: Project) -> None:
    project.type("mkdir elsewhere; ln -s elsewhere secrets")
    project.up()
    project.follow("doctor")


@pytest.mark.parametrize("word", ["--days", "https://own.example"])
def test_a_wrong_host_renews_nothing(project: Project, word: str) -> None:
    project.run("setup")
    before = project.read_secrets()
    assert project.attempt("setup", "prepare-secrets", "--renew", word).returncode == 2
    assert project.read_secrets() == before


def test_earlier_credentials_stay_and_are_renewed_without_a_restart(project: Project) -> None:
    project.type('docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/mnt" --workdir /mnt '
                 f"--entrypoint bash callsign -ec {shlex.quote(OLD_SETUP)}")
    project.run("setup", "sh", "-ec", OLD_CHOWN)
    before = project.read_secrets()
    project.up()
    assert project.read_secrets() == before
    assert (project.secrets / "health.token").stat().st_uid == 65532  # for a running container

    project.follow("--renew")
    after = project.read_secrets()
    kept = {name for name in after if after[name] == before[name]}
    assert kept == {"ca.crt", "ca.key", "tokens", "health.token", "admin.token"}
    assert "own.example" in project.type("openssl x509 -text -in secrets/http.crt")
    script = "for n in 1 2 3; do openssl s_client -connect localhost:810$n; done"
    clusters.eventually("all serve the new certificate",
                        lambda: project.type(script).count(after["http.crt"].decode()) == 3)
    for name in REPLICAS:
        project.wait_for_log(name, "event=peer_reloaded")
    project.wait_for_voters()
