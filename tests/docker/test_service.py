"""The recipes of docs/containers.md: a service with Redis, Celery and nginx, and a job."""

import concurrent.futures
import json
import platform
import re
import subprocess
from collections.abc import Callable, Iterator

import pytest

import cluster as clusters
import roots
from engine import HOST_NAME, SERVICE_PACKAGES, SUITE, Engine

PAGE = (clusters.TOP / "docs/containers.md").read_text()
RECIPE, = re.findall(r"(?ms)^docker run .*?(?=```)", PAGE)
JOB_SCRIPT, = re.findall(r"(?ms)^#!/bin/sh\n.*?(?=```)", PAGE)
ITS_IMAGE = "redis:7"
ITS_COMMAND = "-- docker-entrypoint.sh redis-server"
HOST_ADDRESS = "172.17.0.1"  # in Docker's default network
ENDPOINT = f"https://{HOST_ADDRESS}:8101"
DOWNLOAD_BYTES = 256 << 20  # more than the buffers of the sockets hold

TASKS = f'''
import os, time
import celery

app = celery.Celery(broker="redis://{HOST_ADDRESS}")

@app.task
def work():
    print("the task has begun")
    while not os.path.exists("/tmp/continue"):
        time.sleep(0.05)
    print("the task has finished")
'''
# Like the official images, these have an entrypoint that ends with exec, and their own stop signal.
IMAGES = {
    ITS_IMAGE: "",
    "celery": "COPY tasks.py /srv\nWORKDIR /srv\nUSER nobody",
    "nginx": f"RUN truncate --size={DOWNLOAD_BYTES} /var/www/html/large\nSTOPSIGNAL SIGQUIT",
    "my-report-image": "RUN ln -s /bin/true /usr/local/bin/report",
}
CLUSTER = f"""
    mkdir -p /etc/callsign/cache /etc/callsign/report /srv/secrets
    cd /srv
    /opt/callsign/share/callsignd/make-certificates secrets http {HOST_ADDRESS}
    /opt/callsign/bin/callsignd token new secrets/tokens admin admin >secrets/admin.token
    /opt/callsign/bin/callsignd token new secrets/tokens cache write >secrets/cache.token
    install -m 644 secrets/ca.crt secrets/cache.token /etc/callsign/cache
    /opt/callsign/bin/callsignd token new secrets/tokens report write >secrets/report.token
    install -m 600 secrets/ca.crt secrets/report.token /etc/callsign/report
"""


def wait_until(what: str, condition: Callable[[], object]) -> None:
    clusters.eventually(what, condition, clusters.LONG_WAIT_S)


def unpack_archive(engine: Engine) -> None:
    arch = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    version, = re.findall(r"AC_INIT\(\[callsign\], \[(.*)\]\)",
                          (clusters.TOP / "configure.ac").read_text())
    archive = clusters.TOP / f"build/archive/callsign-{version}-linux-{arch}.tar.xz"
    assert archive.exists(), "build the archive first: deploy/build-archive"
    engine.path("/opt/callsign").mkdir()
    subprocess.run(["tar", "--extract", "--strip-components=1", f"--file={archive}",
                    f"--directory={engine.path('/opt/callsign')}"], check=True)


def build_images(engine: Engine) -> None:
    engine.import_image(roots.bare(SUITE, SERVICE_PACKAGES), "services")
    context = engine.path("/srv/images")
    context.mkdir()
    (context / "tasks.py").write_text(TASKS)
    (context / "docker-entrypoint.sh").write_text('#!/bin/sh\nexec "$@"\n')
    for name, lines in IMAGES.items():
        (context / "Dockerfile").write_text(
            f"FROM services\nCOPY --chmod=755 docker-entrypoint.sh /usr/local/bin\n{lines}\n")
        engine.run("docker", "build", f"--tag={name}", "/srv/images")


@pytest.fixture(scope="module")
def prepared(shared_engine: Engine) -> None:
    """The steps of the manual that come before `docker run`."""
    unpack_archive(shared_engine)
    build_images(shared_engine)
    shared_engine.run("bash", "-euc", CLUSTER, user=0)


class Hosts:
    """One engine stands for all hosts. Each container has the name of its host."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    def start_cluster(self) -> None:
        container = self.engine.type(f"""
            docker run --detach --restart unless-stopped --network host --user 0 \
                --no-healthcheck --volume /srv/secrets:/secrets:ro callsign \
                --http {HOST_ADDRESS}:8101 --tokens /secrets/tokens \
                --http-cert /secrets/http.crt --http-key /secrets/http.key
        """)
        self.wait_for_log(container.strip(), "event=ready")

    def callsign(self, *words: str) -> str:
        return str(self.engine.run(
            f"CALLSIGN_ENDPOINTS={ENDPOINT}", "CALLSIGN_CA=/srv/secrets/ca.crt",
            "CALLSIGN_TOKEN_FILE=/srv/secrets/admin.token", "/opt/callsign/bin/callsign", *words,
            user=0))

    def follow_recipe(self, host: str, image: str = ITS_IMAGE, command: str = ITS_COMMAND) -> None:
        assert ITS_IMAGE in RECIPE
        assert ITS_COMMAND in RECIPE
        recipe = RECIPE.replace(ITS_IMAGE, image).replace(ITS_COMMAND, command)
        container = self.engine.type(f"""
            export CALLSIGN_ENDPOINTS={ENDPOINT}
            hostname() {{ echo {host}; }}
            {recipe}
        """)
        self.engine.run("docker", "rename", container.strip(), host)

    def start_job(self, host: str) -> None:
        """Returns when the script has succeeded."""
        script = re.sub(r"(?<=CALLSIGN_ENDPOINTS=)\S+", ENDPOINT, JOB_SCRIPT)
        self.engine.type(f"hostname() {{ echo {host}; }}\n{script}")

    def runs(self, host: str, program: str) -> bool:
        return program in self.engine.run("docker", "top", host, "-o", "pid,comm").split()

    def wait_for_log(self, host: str, text: str) -> None:
        wait_until(f"{host} logs {text}", lambda: text in self.engine.read_log(host))

    def wait_for_standby(self, host: str) -> None:
        wait_until(f"{host} waits", lambda: host in self.callsign("ps", "cache"))


@pytest.fixture
def hosts(engine: Engine, prepared: None) -> Hosts:
    made = Hosts(engine)
    made.start_cluster()
    return made


@pytest.fixture
def background() -> Iterator[concurrent.futures.Executor]:
    """It does not wait for its commands, which end with their containers."""
    executor = concurrent.futures.ThreadPoolExecutor()
    yield executor
    executor.shutdown(wait=False)


def test_only_the_holder_runs_the_service_and_a_move_finds_its_host(hosts: Hosts) -> None:
    hosts.follow_recipe("host-a")
    hosts.wait_for_log("host-a", "Ready to accept connections")
    hosts.follow_recipe("host-b")
    hosts.wait_for_standby("host-b")
    assert hosts.runs("host-a", "redis-server")
    assert not hosts.runs("host-b", "redis-server")

    hosts.callsign("move", "--from", "host-a")
    hosts.wait_for_log("host-b", "Ready to accept connections")
    assert not hosts.runs("host-a", "redis-server")


def test_celery_finishes_its_task_at_docker_stop(
        hosts: Hosts, background: concurrent.futures.Executor) -> None:
    engine = hosts.engine
    engine.type(f"docker run --detach --network host {ITS_IMAGE} redis-server --protected-mode no")
    hosts.follow_recipe("host-a", "celery", "-- docker-entrypoint.sh python3 -u -m celery "
                        "--app tasks worker --concurrency 1 --loglevel INFO")
    hosts.wait_for_log("host-a", " ready.")
    engine.type("docker exec host-a python3 -c 'import tasks; tasks.work.delay()'")
    hosts.wait_for_log("host-a", "the task has begun")

    stop = background.submit(engine.run, "docker", "stop", "host-a")
    hosts.wait_for_log("host-a", "Warm shutdown")
    # This fails if the container has already ended, which the assertion reports.
    engine.attempt("docker", "exec", "host-a", "touch", "/tmp/continue")
    stop.result()
    assert "the task has finished" in engine.read_log("host-a")
    assert engine.inspect("host-a", ".State.ExitCode") == "0"


def test_nginx_finishes_its_response_at_docker_stop(
        hosts: Hosts, background: concurrent.futures.Executor) -> None:
    engine = hosts.engine
    command = "--stop-signal QUIT -- docker-entrypoint.sh nginx -g 'daemon off;'"
    hosts.follow_recipe("host-a", "nginx", command)
    url = f"http://{engine.inspect('host-a', '.NetworkSettings.IPAddress')}/large"

    def is_served() -> bool:
        return bool(engine.attempt("curl", "--fail", "--head", url).returncode == 0)

    wait_until("nginx serves", is_served)
    for standby in "host-b", "host-c":
        hosts.follow_recipe(standby, "nginx", command)
        hosts.wait_for_standby(standby)
    engine.run("docker", "stop", "host-b")
    assert engine.inspect("host-b", ".State.ExitCode") != "137"  # it needed no SIGKILL

    download = background.submit(engine.type, f"""
        curl --silent {url} | {{
            dd bs=1 count=1 status=none
            touch /tmp/begun
            until [ -e /tmp/continue ]; do sleep 0.05; done
            cat
        }} | wc --bytes
    """)
    try:
        wait_until("the download has begun", engine.path("/tmp/begun").exists)
        stop = background.submit(engine.run, "docker", "stop", "host-a")
        wait_until("nginx accepts no more requests", lambda: not is_served())
        assert not hosts.runs("host-c", "nginx")
    finally:
        engine.path("/tmp/continue").touch()
    assert int(download.result()) == DOWNLOAD_BYTES
    stop.result()
    assert engine.inspect("host-a", ".State.ExitCode") == "0"
    wait_until("the standby takes over", lambda: hosts.runs("host-c", "nginx"))


def test_the_service_reaches_its_own_host_by_name(hosts: Hosts) -> None:
    with hosts.engine.serving_host_name(HOST_ADDRESS):
        hosts.follow_recipe(HOST_NAME)
        hosts.wait_for_log(HOST_NAME, "Ready to accept connections")
        # The replica stands for a database on that machine.
        hosts.engine.run("docker", "exec", HOST_NAME, "bash", "-c", f": </dev/tcp/{HOST_NAME}/8101")


def test_only_a_running_container_returns_after_a_reboot(hosts: Hosts) -> None:
    engine = hosts.engine
    hosts.follow_recipe("host-a")
    hosts.wait_for_log("host-a", "Ready to accept connections")
    hosts.follow_recipe("host-b")
    engine.run("docker", "stop", "host-a")
    hosts.wait_for_log("host-b", "Ready to accept connections")

    engine.stop_daemon()
    engine.start_daemon()
    assert engine.inspect("host-a", ".State.Status") == "exited"
    wait_until("the service runs again", lambda: hosts.runs("host-b", "redis-server"))


def test_a_container_returns_only_after_the_reload_of_the_checklist(hosts: Hosts) -> None:
    engine = hosts.engine
    hosts.follow_recipe("host-a")
    hosts.wait_for_log("host-a", "Ready to accept connections")
    hosts.follow_recipe("host-b")
    hosts.wait_for_standby("host-b")
    engine.run("docker", "exec", "host-a", "sh", "-c", "kill -HUP 1")
    engine.run("docker", "kill", "--signal", "HUP", "host-b")

    engine.stop_daemon()
    engine.start_daemon()
    wait_until("the service runs again", lambda: hosts.runs("host-a", "redis-server"))
    assert engine.inspect("host-b", ".State.Status") == "exited"


def test_one_host_runs_the_job_and_the_other_skips_it(
        hosts: Hosts, background: concurrent.futures.Executor) -> None:
    first = background.submit(hosts.start_job, "host-a")
    wait_until("the job has ended", lambda: '"holding"' in hosts.callsign("ps", "--json"))
    hosts.start_job("host-b")

    # This ends the hold.
    hosts.engine.type("docker stop $(docker ps --quiet --filter ancestor=my-report-image)")
    first.result()
    holders = json.loads(hosts.callsign("history", "report", "--json"))["holders"]
    assert [(each["host"], each["outcome"]) for each in holders] == [("host-a", "succeeded")]
