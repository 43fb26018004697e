"""The files in deploy/: each is checked by the program that reads it, and tested if that program
runs without a machine of its own."""

import contextlib
import http.client
import http.server
import itertools
import json
import os
import re
import shlex
import shutil
import socket
import struct
import subprocess
import threading
import time

import pytest
import yaml

import api
import cluster as clusters
import lunatic
from helpers.monitoring import DEPLOY, names_exposed, names_in, needs, read_all_metrics

pytestmark = pytest.mark.manual

TESTS = sorted((DEPLOY / "prometheus").glob("*.test.yaml"))
SO_TIMESTAMP = 29


def flags_of_the_daemon():
    return set(re.findall(r"--[a-z-]+", clusters.run(clusters.DAEMON, "--help").stdout))


# --- The service manager ------------------------------------------------------


@pytest.fixture
def managed(folder):
    """A replica that runs under a service manager, and the manager's end of the notification
    socket."""
    path = folder / "notify"
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    manager.bind(str(path))
    manager.settimeout(clusters.WAIT_S)
    replica = clusters.Replica(folder, 1)
    replica.wrapper = ["env", f"NOTIFY_SOCKET={path}", "WATCHDOG_USEC=600000"]
    replica.start()
    yield replica, manager
    if replica.running:
        replica.kill()
    manager.close()


def test_it_notifies_the_service_manager(managed):
    """The replica reports READY when it listens, then who leads, that it is alive, and that it
    stops."""
    replica, manager = managed
    seen = [manager.recv(4096).decode()]
    assert seen[0] == "READY=1"
    replica.wait_ready()
    while {"WATCHDOG=1", "STATUS=ready, replica 1 leads"} - set(seen):
        seen.append(manager.recv(4096).decode())
    assert replica.terminate() == 0
    while seen[-1] != "STOPPING=1":
        seen.append(manager.recv(4096).decode())


def test_the_watchdog_starves_when_the_core_stands_still(managed):
    replica, manager = managed
    replica.wait_ready()
    replica.pause()
    manager.setblocking(False)
    with pytest.raises(BlockingIOError):
        while True:
            manager.recv(4096)
    manager.settimeout(1.0)
    with pytest.raises(TimeoutError):
        manager.recv(4096)
    replica.resume()
    manager.settimeout(clusters.WAIT_S)
    while manager.recv(4096) != b"WATCHDOG=1":
        pass


def count_prompt_pings(manager):
    """The pings that follow another one within 20 ms. The timer of the loop is slower."""
    times = []
    with contextlib.suppress(BlockingIOError):
        while True:
            message, [(_, _, stamp)], _, _ = manager.recvmsg(4096, 64, socket.MSG_DONTWAIT)
            if b"WATCHDOG=1" in message:
                seconds, microseconds = struct.unpack("ll", stamp)
                times.append(seconds + microseconds / 1e6)
    return sum(later - earlier < 0.02 for earlier, later in itertools.pairwise(times))


def test_the_watchdog_is_pinged_while_a_long_log_is_applied(new_cluster, folder):
    cluster = new_cluster(3).start().wait_healthy()
    follower = cluster.followers()[0]
    with cluster.leader().api() as client:
        for batch in range(1000):
            ops = [{"op": "put", "name": f"{batch}/{k}", "node_id": 1, "process_id": 1}
                   for k in range(128)]
            assert client.request("POST", "/api/batch", {"ops": ops}).status == 200
    cluster.wait_same()
    follower.kill()
    prompt = []

    def has_applied():
        prompt.append(count_prompt_pings(manager))
        return follower.is_ready()

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(folder / "notify"))
        manager.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        follower.wrapper = ["env", f"NOTIFY_SOCKET={folder / 'notify'}", "WATCHDOG_USEC=3000"]
        follower.start()
        clusters.eventually("the follower has applied its log", has_applied)
        assert sum(prompt) + count_prompt_pings(manager) >= 3


@pytest.mark.parametrize("unit, program", (("callsignd", "/usr/sbin/callsignd"),
                                           ("callsign-backup", "/usr/bin/callsign"),
                                           ("callsign-gateway", "/usr/bin/callsign"),
                                           ("lunatic-node", "/usr/local/bin/lunatic")))
def test_the_units_are_sound(folder, unit, program):
    analyze = needs("systemd-analyze")
    path = folder / f"{unit}.service"
    text = (DEPLOY / f"systemd/{unit}.service").read_text()
    path.write_text(text.replace(program, str(clusters.DAEMON)))
    verified = clusters.run(analyze, "verify", "--man=no", path)
    ours = [line for line in verified.stderr.splitlines() if path.name in line]
    assert verified.returncode == 0 and ours == [], verified.stderr
    judged = clusters.run(analyze, "security", "--offline=yes", "--threshold=20", path)
    assert judged.returncode == 0, judged.stdout[-300:]


# --- HAProxy ------------------------------------------------------------------


@contextlib.contextmanager
def haproxy(folder, replicas, name="haproxy.cfg", **variables):
    """Runs HAProxy in front of three addresses; its port."""
    port = clusters.free_port()
    env = {**os.environ, **variables, "CALLSIGN_LISTEN": f"{api.HOST}:{port}",
           **{f"CALLSIGN_REPLICA_{i}": address for i, address in enumerate(replicas, 1)}}
    with open(folder / "haproxy.log", "wb") as log:
        proxy = subprocess.Popen([needs("haproxy"), "-db", "-f", DEPLOY / "haproxy" / name],
                                 env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        clusters.eventually("HAProxy answers", lambda: status_through(port, "GET", "/readyz"))
        yield port
    finally:
        proxy.kill()
        proxy.wait()


@pytest.fixture
def balanced(new_cluster, folder):
    """A cluster, and the port of the HAProxy in front of it."""
    cluster = new_cluster().start().wait_ready()
    with haproxy(folder, [f"{api.HOST}:{r.http_port}" for r in cluster]) as port:
        clusters.eventually("HAProxy serves", lambda: status_through(port, "GET", "/readyz") == 200)
        yield cluster, port


def status_through(port, method, target, body=None):
    try:
        with api.Api(port) as a:
            return a.request(method, target, body).status
    except (api.NotSent, api.Lost, http.client.HTTPException):
        return None


def test_haproxy_takes_the_configuration():
    checked = clusters.run(needs("haproxy"), "-c", "-f", DEPLOY / "haproxy/haproxy.cfg")
    assert checked.returncode == 0, checked.stderr
    assert "WARNING" not in checked.stderr and "ALERT" not in checked.stderr


@pytest.mark.parametrize("name", ["haproxy.cfg", "node.cfg"])
def test_haproxy_has_the_options_that_the_manual_requires(name):
    manual = (clusters.TOP / "docs/operations/setup.md").read_text()
    required = set(re.findall(r"`(option \S+)` in HAProxy", manual))
    lines = (DEPLOY / "haproxy" / name).read_text().splitlines()
    assert "option http-no-delay" in required
    assert required <= {line.strip() for line in lines}


def test_a_replica_killed_behind_haproxy(balanced):
    """HAProxy forwards names unchanged. After the kill all requests are served again, and no
    acknowledged write is lost."""
    cluster, port = balanced
    strange = "a//b/../c%2Fd &'<>(x)"
    with api.Api(port) as a:
        assert a.put(strange, 1, 7).status == 201
        found = a.request("GET", "/api/registry/" + api.quote(strange))
        assert (found.status, found.json()["name"]) == (200, strange)
    cluster.leader().kill()
    answered = []

    def wrote_again():
        """At the moment of the kill, requests may be refused or get no answer. Then they succeed.
        """
        name = f"after/{len(answered)}"
        body = json.dumps({"name": name, "node_id": 2, "process_id": len(answered)})
        status = status_through(port, "POST", "/api/registry", body)
        assert status in (None, 200, 201, 503, 504), status
        if status in (200, 201):
            answered.append(name)
        return len(answered) == 50

    clusters.eventually("writes go on behind HAProxy", wrote_again)
    for name in [strange, *answered]:
        assert status_through(port, "GET", "/api/registry/" + api.quote(name)) == 200


def test_replicas_with_tls_behind_haproxy(new_cluster, folder):
    """The URLs that a lunatic node gets are those of the proxy, which speaks http."""
    secure = new_cluster(count=1).secure().start().wait_ready()[1]
    registration = lunatic.new_registration(folder)
    with haproxy(folder, [f"{api.HOST}:{secure.http_port}"] * 3,
                 CALLSIGN_CA=str(folder / "certs/ca.crt")) as port:
        with api.Api(port, access=api.Access(token=secure.access.token)) as a:
            registered = clusters.eventually("a node registers", lambda: (
                answer := a.request("POST", "/", registration)).status == 200 and answer.json())
    assert registered["urls"]["nodes"] == f"http://{api.HOST}:{port}/nodes"


@contextlib.contextmanager
def answering(status):
    """A server that is ready and answers everything else with this status; its address."""
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(200 if self.path == "/readyz" else status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer((api.HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"{api.HOST}:{server.server_port}"
        server.shutdown()


def post_in_two_parts(port):
    """The status of a request whose body is sent when HAProxy has read the head."""
    with api.connect(port) as sock:
        sock.sendall(b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n")
        time.sleep(0.05)
        sock.sendall(b"{}")
        return api.read_answer(sock.makefile("rb")).status


@pytest.mark.parametrize("name", ["haproxy.cfg", "node.cfg"])
def test_haproxy_repeats_what_a_stopping_replica_refuses(folder, name):
    with answering(503) as stopping, answering(200) as other:
        with haproxy(folder, [stopping, other, other], name) as port:
            assert {post_in_two_parts(port) for _ in range(6)} == {200}


def test_an_event_source_comes_back_through_haproxy(folder):
    """In browsers, an EventSource reconnects only after 200. Other clients learn the truth."""
    with haproxy(folder, [f"{api.HOST}:{clusters.free_port()}" for _ in range(3)]) as port:
        with api.Api(port) as a:
            stream = a.request("GET", "/api/watch", headers={"Accept": "text/event-stream"})
            assert (stream.status, stream.headers["Content-Type"]) == (200, "text/event-stream")
            assert a.request("GET", "/api/watch").status == 503


def test_a_write_while_haproxy_reaches_no_replica(folder):
    """The command knows that nothing was done, as without a proxy."""
    with haproxy(folder, [f"{api.HOST}:{clusters.free_port()}" for _ in range(3)]) as port:
        put = clusters.run(clusters.COMMAND, "put", "n", "1", "2", "--timeout", "5", "--endpoint",
                           f"http://{api.HOST}:{port}")
        assert (put.returncode, "nothing was changed" in put.stderr) == (4, True), put.stderr


# --- Prometheus and Grafana ---------------------------------------------------


@pytest.fixture(scope="module")
def exposed(shared):
    """A metrics page on which the counters are not 0."""
    with shared[1].api() as a:
        assert a.put("metrics", 1, 1).status in (200, 201)
        return read_all_metrics(a)


def test_the_metrics_are_as_promtool_wants_them(exposed):
    checked = clusters.run(needs("promtool"), "check", "metrics", input=exposed)
    assert (checked.returncode, checked.stderr) == (0, ""), checked.stderr


def test_the_alerts_say_what_they_should():
    promtool = needs("promtool")
    for arguments in (("check", "rules", "callsign.rules.yaml"),
                      ("test", "rules", *(path.name for path in TESTS))):
        checked = clusters.run(promtool, *arguments, cwd=DEPLOY / "prometheus",
                               timeout=5 * clusters.LONG_WAIT_S)
        assert checked.returncode == 0, checked.stdout + checked.stderr


def test_alerts_and_dashboard_ask_for_metrics_that_exist(exposed):
    rules = yaml.safe_load((DEPLOY / "prometheus/callsign.rules.yaml").read_text())
    expressions = [rule["expr"] for group in rules["groups"] for rule in group["rules"]]
    board = json.loads((DEPLOY / "grafana/callsign.json").read_text())
    expressions += [t["expr"] for panel in board["panels"] for t in panel.get("targets", [])]
    assert len(expressions) > 20
    asked = set().union(*map(names_in, expressions))
    assert asked - names_exposed(exposed) == set()
    tested = "".join(path.read_text() for path in TESTS)
    for group in rules["groups"]:
        for rule in group["rules"]:
            assert f"alertname: {rule['alert']}\n" in tested, f"{rule['alert']} has no test"


def test_the_dashboard_lies_flat():
    """Panels have different ids and do not overlap."""
    board = json.loads((DEPLOY / "grafana/callsign.json").read_text())
    covered = set()
    assert len({p["id"] for p in board["panels"]}) == len(board["panels"])
    for panel in board["panels"]:
        at = panel["gridPos"]
        assert at["x"] + at["w"] <= 24
        cells = {(x, y) for x in range(at["x"], at["x"] + at["w"])
                 for y in range(at["y"], at["y"] + at["h"])}
        assert not covered & cells, panel["title"]
        covered |= cells


# --- Containers ---------------------------------------------------------------


def kubernetes():
    text = (DEPLOY / "kubernetes/callsign.yaml").read_text()
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.safe_load_all(text)}


def test_kubernetes_objects_fit_each_other():
    objects = kubernetes()
    stateful = objects["StatefulSet", "callsign"]["spec"]
    peers = objects["Service", "callsign-peers"]["spec"]
    pod = stateful["template"]["spec"]
    labels = stateful["template"]["metadata"]["labels"].items()
    (container,) = pod["containers"]
    assert stateful["serviceName"] == "callsign-peers"
    assert peers["clusterIP"] == "None" and peers["publishNotReadyAddresses"] is True
    assert stateful["podManagementPolicy"] == "Parallel", "they need each other to get ready"
    for kind, name in objects:
        spec = objects[kind, name]["spec"]
        selector = spec.get("selector", spec.get("podSelector", {}))
        assert selector.get("matchLabels", selector).items() <= labels, (kind, name)
    ports = {p["name"]: p["containerPort"] for p in container["ports"]}
    for service in ("callsign", "callsign-peers"):
        for port in objects["Service", service]["spec"]["ports"]:
            assert ports[port["targetPort"]] == port["port"]
            assert port["appProtocol"] == {"http": "https", "peer": "tls"}[port["name"]]
    assert objects["PodDisruptionBudget", "callsign"]["spec"]["maxUnavailable"] == 1
    assert container["livenessProbe"]["httpGet"]["path"] == "/livez"
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz"
    assert pod["securityContext"]["runAsNonRoot"] is True
    assert container["securityContext"]["readOnlyRootFilesystem"] is True
    assert {container[p]["httpGet"]["scheme"] for p in (
        "startupProbe", "livenessProbe", "readinessProbe")} == {"HTTPS"}
    claims = [c["metadata"]["name"] for c in stateful["volumeClaimTemplates"]]
    volumes = [v["name"] for v in pod["volumes"]]
    assert [m["name"] for m in container["volumeMounts"]] == claims + volumes


def test_the_command_of_the_cron_job(new_managed, folder):
    cluster = new_managed().init()
    _, job = yaml.safe_load_all((DEPLOY / "kubernetes/backup.yaml").read_text())
    (container,) = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    for mount in container["volumeMounts"]:
        (folder / mount["mountPath"][1:]).mkdir()
    shutil.copy(cluster.ca_file, folder / "secret/ca.crt")
    (folder / "secret/backup.token").write_text(cluster.output("token", "create", "job", "backup"))
    (folder / "secret/backup.token").chmod(0o440)

    def here(word):
        word = word.replace("callsign:8101", f"{api.HOST}:{cluster[1].http_port}")
        return f"{folder}{word}" if word.startswith("/") else word

    done = clusters.run(clusters.COMMAND, *map(here, container["command"][1:]),
                        env={v["name"]: here(v["value"]) for v in container["env"]})
    assert done.returncode == 0, done.stderr
    assert len(list((folder / "backups").iterdir())) == 1


def assert_valid_but_for_files(checked):
    """--check-config accepts the options. It reports only certificates and tokens as missing,
    because they exist only on the real machines."""
    assert checked.stdout, checked.stderr
    for line in checked.stderr.splitlines():
        assert line.endswith("No such file or directory"), line


@pytest.mark.parametrize("ordinal", range(3))
def test_kubernetes_starts_replicas_that_know_each_other(folder, ordinal):
    """Runs the command of the pod, up to the check of its configuration."""
    (container,) = kubernetes()["StatefulSet", "callsign"]["spec"]["template"]["spec"]["containers"]
    shell, option, script = container["command"]
    assert flags_of_the_daemon() >= set(re.findall(r"--[a-z-]+", script))
    script = script.replace("exec callsignd", f"exec {shlex.quote(str(clusters.DAEMON))}")
    checked = clusters.run(shell, option, script + " --check-config",
                           env={**os.environ, "POD_NAME": f"callsign-{ordinal}"})
    assert_valid_but_for_files(checked)
    values = dict(re.findall(r"^([a-z-]+) = (.*)$", checked.stdout, re.M))
    members = dict(m.split("=") for m in values["initial-cluster"].split(","))
    assert values["id"] == str(ordinal + 1)
    assert members[values["id"]] == f"callsign-{ordinal}.callsign-peers:7101"


def longest_pre_stop(pod):
    """Two requests at most, and then the pause."""
    script = pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][2]
    return 2 * int(re.search(r"--timeout (\d+)", script)[1]) + int(
        re.search(r"sleep (\d+)", script)[1])


def test_an_end_in_time_of_every_grace_period():
    """A replica ends at most 35 s after SIGTERM. Each service manager waits longer than that before
    it kills the process."""
    unit = (DEPLOY / "systemd/callsignd.service").read_text()
    compose = yaml.safe_load((DEPLOY / "container/compose.yaml").read_text())
    pod = kubernetes()["StatefulSet", "callsign"]["spec"]["template"]["spec"]
    waits = [int(re.search(r"^TimeoutStopSec=(\d+)$", unit, re.M)[1]),
             pod["terminationGracePeriodSeconds"] - longest_pre_stop(pod)]
    waits.append(int(compose["x-replica"]["stop_grace_period"].rstrip("s")))
    assert min(waits) > 35
    assert "STOPSIGNAL SIGTERM" in (DEPLOY / "container/Dockerfile").read_text()


@pytest.mark.parametrize("name", ["HUP", "INT", "QUIT", "USR1", "USR2", "ALRM", "TERM", "PWR"])
def test_the_unit_of_run_accepts_an_end_by_the_stop_signal(folder, name):
    unit = (DEPLOY / "systemd/callsign-run@.service").read_text()
    accepted = re.search(r"^SuccessExitStatus=(.*)$", unit, re.M)[1].split()
    with clusters.Cluster(folder, 1) as cluster:
        replica = cluster.start().wait_ready()[1]
        command = ["env", "--default-signal", clusters.COMMAND, "run", "mailer", "--restart",
                   f"--endpoint={api.HOST}:{replica.http_port}", f"--stop-signal={name}",
                   "--", "sh", "-c", "ulimit -c 0; echo begun; exec sleep infinity"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as run:
            try:
                assert run.stdout.readline() == "begun\n"
            finally:
                run.terminate()
            assert str(run.wait(clusters.LONG_WAIT_S)) in accepted
