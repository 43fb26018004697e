"""Programs of libcallsign and long-running commands continue when their CA, certificate or token is
replaced, and say once why they cannot work."""

import contextlib
import os
import shutil
import subprocess

import pytest

import api
import certs
import cluster as clusters
import managed
from cluster import eventually
from command import UNAVAILABLE, callsign, url, wait_renewed
from helpers.c_programs import compile_program
from helpers.run import stuck_reader
from helpers.tokens import create_token, token_file

# A keeper, a watcher, a mirror, a leader and a candidate. Each line of the input is a name, which
# eight threads register at the same time. Arguments: URL CA TOKEN MODE [CERT KEY].
PROGRAM = r"""#include <callsign.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static struct callsign *c;
static char name[64];

static void on_trouble(void *mode, const struct callsign_trouble *t)
{
    printf("trouble %d %d %s\n", t->source, t->state, t->code);
    if (strcmp(mode, "blocks") == 0) {
        pause();
    }
}

static void on_change(void *who, const struct callsign_event *e)
{
    if (e->kind == CALLSIGN_EVENT_PUT) {
        printf("%s %s\n", (char *)who, e->entry.name);
    }
}

static bool on_event(void *who, const struct callsign_event *e)
{
    on_change(who, e);
    return true;
}

static void work(void *data, const struct callsign_leadership *l)
{
    printf("leads %s\n", (char *)data);
    while (callsign_lead_left_ms(l) > 0) {
        usleep(50000);
    }
}

static void *lead(void *role)
{
    const struct callsign_lead wanted = {.env_id = 1, .name = role, .ttl_ms = 12000};
    struct callsign_answer a;

    printf("ended %d\n", callsign_lead(c, &wanted, work, role, &a));
    printf("the candidate ends: %s\n", a.code);
    return NULL;
}

static void *put(void *data)
{
    const struct callsign_put p = {.env_id = 1, .name = name, .node_id = 1,
                                   .timeout_ms = 30000};
    struct callsign_answer a;

    callsign_put(c, &p, &a);
    printf("put %s %d%s\n", name, a.result, a.message);
    return data;
}

int main(int argc, char **argv)
{
    const struct callsign_config config = {
        .size = sizeof(config),
        .endpoints = (const char *const *)argv + 1, .endpoints_count = 1,
        .ca_file = argv[2], .token_file = argv[3], .cert_file = argv[5],
        .key_file = argc > 6 ? argv[6] : NULL, .trouble_data = argv[4],
        .on_trouble = strcmp(argv[4], "default") == 0 ? NULL : on_trouble};
    const struct callsign_node node = {.node_id = 7, .ttl_ms = 6000};
    const struct callsign_mirroring all = {.env_id = 1};
    struct callsign_keeper *k;
    struct callsign_watcher *w;
    struct callsign_mirror *m;
    pthread_t threads[8];

    setvbuf(stdout, NULL, _IOLBF, 0);
    if (callsign_new(&config, NULL, &c) || callsign_keeper_start(c, &node, NULL, NULL, &k) ||
        callsign_watcher_start(c, &(struct callsign_watch){.env_id = 1}, on_event, "watch", &w) ||
        callsign_mirror_start(c, &all, on_change, "mirror", &m)) {
        return 1;
    }
    pthread_create(threads, NULL, lead, "free");
    pthread_create(threads, NULL, lead, "taken");
    while (scanf("%63s", name) == 1) {
        for (int i = 0; i < 8; i++) {
            pthread_create(&threads[i], NULL, put, NULL);
        }
        for (int i = 0; i < 8; i++) {
            pthread_join(threads[i], NULL);
        }
    }
    _exit(0);
}
"""
KEEPER, WATCH, MIRROR, LEAD = range(1, 5)
FAILING, RECOVERED, ENDED = range(1, 4)

# Demands a client certificate, which callsignd does not.
GATEWAY = """defaults
    mode tcp
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen gateway
    bind {host}:{port} ssl crt {folder}/server.pem ca-file {folder}/{clients}/ca.crt verify required
    server replica {host}:{replica} ssl verify none
"""


class Running:
    """A process whose output goes to files."""

    def __init__(self, path, command, env, stderr):
        self.paths = path.with_suffix(".out"), path.with_suffix(".err")
        with open(self.paths[0], "w") as out, open(self.paths[1], "w") as err:
            self.process = subprocess.Popen(list(map(str, command)), env=env, text=True, bufsize=1,
                                            stdin=subprocess.PIPE, stdout=out, stderr=stderr or err)

    def output(self):
        return self.paths[0].read_text()

    def messages(self):
        return self.paths[1].read_text().splitlines()

    def expect(self, text, times=1):
        eventually(f"{text!r} is in {self.paths[0]}", lambda: self.output().count(text) >= times)

    def expect_message(self, text):
        eventually(f"{text!r} is in {self.paths[1]}", lambda: text in "".join(self.messages()))

    def put(self, name):
        """For PROGRAM."""
        self.process.stdin.write(name + "\n")

    def expect_put(self, name):
        """For PROGRAM: all threads have succeeded, and the watch and the mirror have seen it."""
        self.expect(f"put {name} ", 8)
        assert self.output().count(f"put {name} 0\n") == 8, self.output()
        self.expect(f"watch {name}\n")
        self.expect(f"mirror {name}\n")


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return compile_program(tmp_path_factory.mktemp("resident"), PROGRAM)


@pytest.fixture
def cluster(folder):
    with managed.Managed(folder) as one:
        one.init()
        one.output("put", "taken", "1", "1")
        yield one


@pytest.fixture
def start(folder):
    started = []

    def start_one(*command, stderr=None):
        env = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
        env.update(HOME=str(folder), XDG_CONFIG_HOME="")
        started.append(Running(folder / f"program-{len(started)}", command, env, stderr))
        return started[-1]
    yield start_one
    for one in started:
        one.process.kill()
        one.process.communicate()


def revoke(cluster, name, token):
    cluster.output("token", "revoke", name)
    eventually("it is refused", lambda: cluster.status_with(token.strip(), cluster[1]) == 401)


def restart(replica):
    """Ends all connections."""
    replica.kill()
    replica.start()
    replica.wait_ready()


def begin(running):
    running.expect("leads free\n")
    running.put("first")
    running.expect_put("first")
    return running


def start_commands(cluster, start, *options):
    """Returns `node keep`, `watch` and a waiting `run`, when they work."""
    common = [clusters.COMMAND, "--profile", "default", "--endpoint", url(cluster[1]), *options]
    nodes = len(cluster.json("node", "list")["nodes"])
    keep = start(*common, "node", "keep", 8, "--ttl", 12)
    watch = start(*common, "watch")
    run = start(*common, "run", "taken", "--", "echo", "began")
    watch.expect("taken")
    eventually("both have a lease", lambda: len(cluster.json("node", "list")["nodes"]) == nodes + 2)
    return keep, watch, run


def test_a_program_continues_through_rotations(cluster, program, start):
    ca = shutil.copy(cluster.ca_file, cluster.folder / "app.crt")
    token = token_file(cluster, "old")
    old = token.read_text()
    running = begin(start(program, url(cluster[1]), ca, token, "callback"))
    leader = cluster.output("get", "free")
    cluster.output("ca", "rotate")
    cluster.output("ca", "update", "--ca", ca)
    cluster.rotate()
    cluster.wait_phase("steady")
    cluster.output("ca", "update", "--ca", ca)
    token_file(cluster, "new")
    revoke(cluster, "old", old)
    running.put("second")  # over kept connections, which have the old token
    running.expect_put("second")
    token.unlink()  # the last token stays in use, not the first one
    restart(cluster[1])
    running.put("third")
    running.expect_put("third")
    wait_renewed(cluster[1], 7)
    assert cluster.output("get", "free") == leader
    assert "ended" not in running.output() and running.messages() == []


def test_calls_wait_for_a_half_written_token(cluster, program, start):
    token = token_file(cluster, "old")
    running = begin(start(program, url(cluster[1]), cluster.ca_file, token, "callback"))
    new = create_token(cluster, "new")
    revoke(cluster, "old", token.read_text())
    token.write_text(new[:20])
    before = denials(cluster)
    running.put("second")
    eventually("the calls are refused", lambda: denials(cluster) > before + 30)
    token.write_text(new)
    running.expect_put("second")


def denials(cluster):
    lines = cluster[1].ask("GET", "/metrics").body.decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines
               if line.startswith("callsign_http_requests_denied_total"))


def test_calls_wait_for_a_renewed_certificate_and_its_key(cluster, program, start, folder):
    if (haproxy := shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")) is None:
        pytest.skip("haproxy is not installed: tools/install-deps test")
    port = clusters.free_port()
    certs.make(folder / "server", "http", api.HOST)
    (folder / "server.pem").write_text((folder / "server/http.crt").read_text()
                                       + (folder / "server/http.key").read_text())

    def start_gateway(clients):
        certs.make(folder / clients, "replica", 1)
        (folder / "gateway.cfg").write_text(GATEWAY.format(
            host=api.HOST, port=port, folder=folder, clients=clients, replica=cluster[1].http_port))
        gateway = start(haproxy, "-db", "-f", folder / "gateway.cfg")
        access = api.Access(certs.client(folder / "server", f"../{clients}/replica-1"))

        def answers():
            with contextlib.suppress(api.NotSent, api.Lost), api.Api(port, access=access) as a:
                return a.request("GET", "/livez").status == 200
            return False
        eventually("the gateway answers", answers)
        return gateway.process

    gateway = start_gateway("old")
    ca = folder / "server/ca.crt"
    cert, key = folder / "old/replica-1.crt", folder / "old/replica-1.key"
    running = begin(start(program, f"https://{api.HOST}:{port}", ca, token_file(cluster, "app"),
                          "callback", cert, key))
    gateway.kill()
    gateway.wait()
    start_gateway("new")
    trusted = ca.read_text()
    ca.write_text(trusted[:100])
    shutil.copy(folder / "new/replica-1.crt", cert)
    running.put("second")
    # These take long enough for the calls to fail, if they did not wait.
    cluster.output("get", "taken")
    ca.write_text(trusted)
    cluster.output("get", "taken")
    shutil.copy(folder / "new/replica-1.key", key)
    running.expect_put("second")


def test_the_profile_of_init_follows_a_rotation_made_elsewhere(cluster, start):
    keep, watch, run = start_commands(cluster, start)
    elsewhere = ("--ca", shutil.copy(cluster.ca_file, cluster.folder / "elsewhere.crt"))
    first = cluster.ca_file.read_text()
    cluster.output("ca", "rotate", *elsewhere)
    cluster.output("ca", "rotate", "--grace", "0", *elsewhere)
    eventually("the CA is steady", lambda: cluster.output("ca", "status", *elsewhere) == "steady")
    cluster.ca_file.write_text(first)  # whichever connection was made meanwhile
    cluster.access.context.load_verify_locations(elsewhere[1])
    restart(cluster[1])
    cluster.output("put", "later", "1", "1", *elsewhere)
    cluster.output("remove", "taken", *elsewhere)
    watch.expect("later")
    run.expect("began")
    wait_renewed(cluster[1], 8)
    assert keep.process.poll() is None


def test_a_revoked_token_is_reported_once_and_can_be_replaced(cluster, program, start):
    token = token_file(cluster, "old")
    keep, watch, run = start_commands(cluster, start, "--token-file", token)
    running = begin(start(program, url(cluster[1]), cluster.ca_file, token, "callback"))
    new = create_token(cluster, "new")
    cluster.output("token", "revoke", "old")
    for command in keep, watch, run:
        command.expect_message("token")
    for source in KEEPER, WATCH, MIRROR, LEAD:
        running.expect(f"trouble {source} {FAILING} unauthorized\n")
    token.write_text(new)
    for command in keep, watch, run:
        command.expect_message("again")
        assert len(command.messages()) == 2, command.messages()
    for source in KEEPER, WATCH, MIRROR, LEAD:
        running.expect(f"trouble {source} {RECOVERED} \n")
    for source in KEEPER, WATCH, MIRROR:
        assert running.output().count(f"trouble {source} ") == 2
    running.put("second")
    running.expect_put("second")
    cluster.output("remove", "taken")
    eventually("a candidate leads", lambda: run.output() or "leads taken" in running.output())


def test_an_outage_is_logged_by_default(cluster, program, start):
    running = begin(start(program, url(cluster[1]), cluster.ca_file, token_file(cluster, "app"),
                          "default"))
    subjects = ["the keeper of node 7", "the watch of '*' in environment 1",
                "the mirror of '*' in environment 1", "the candidate for 'taken'"]
    cluster[1].kill()
    for subject in subjects:
        running.expect_message(
            f"callsign: warning: {subject} cannot work, and keeps trying: {url(cluster[1])}: ")
    cluster[1].start()
    for subject in subjects:
        running.expect_message(f"callsign: {subject} works again")
        assert sum(subject in line for line in running.messages()) == 2


@pytest.mark.parametrize("mode", ["default", "blocks"])
def test_a_stuck_report_delays_no_heartbeat(cluster, program, start, mode):
    token = token_file(cluster, "old")
    with stuck_reader() as full:
        running = begin(start(program, url(cluster[1]), cluster.ca_file, token, mode, stderr=full))
        new = create_token(cluster, "new")
        cluster.output("token", "revoke", "old")
        eventually("the lease expires", lambda: state_of_node(cluster) == "down")
        token.write_text(new)
        eventually("the lease is taken again", lambda: state_of_node(cluster) == "up")
        running.put("second")
        running.expect_put("second")


def state_of_node(cluster):
    return cluster[1].ask("GET", "/api/nodes/7").json()["state"]


def test_a_watcher_that_gives_up_is_reported(cluster, program, start):
    """A token for another environment is no passing failure."""
    token = cluster.folder / "app.token"
    token.write_text(cluster.output("token", "create", "app", "write", "env=2", "leases"))
    running = start(program, url(cluster[1]), cluster.ca_file, token, "callback")
    running.expect(f"trouble {WATCH} {ENDED} forbidden\n")
    running.expect(f"trouble {MIRROR} {FAILING} forbidden\n")


def test_the_end_of_a_wait_has_its_cause(cluster, folder):
    certs.make(folder / "other", "http", api.HOST)
    late = callsign("run", "taken", "--wait", 2, "--ca", folder / "other/ca.crt", "--endpoint",
                    url(cluster[1]), "--", "true")
    warning, error = late.stderr.splitlines()
    assert late.returncode == UNAVAILABLE
    assert "warning: the candidate for 'taken'" in warning and "certificate" in warning
    assert "nothing was changed" in error and "certificate" in error
