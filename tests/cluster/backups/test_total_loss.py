"""Backups with credentials, and the clusters that `callsignd init --from-backup` makes of them."""

import http.server
import json
import os
import subprocess
import threading

import pytest

import api
import cluster as clusters
import lunatic
from command import FAILED, UNAVAILABLE, callsign
from managed import Managed
from operations import PAGES, READY, commands

pytestmark = pytest.mark.manual

HEADING = "After the loss of all hosts"
HOLDER = {"node_id": 3, "process_id": 42}


@pytest.fixture
def old(folder):
    (folder / "old").mkdir()
    with Managed(folder / "old") as one:
        one.init().output("token", "list")  # waits until the vault is in the log
        yield one


@pytest.fixture
def new(folder):
    (folder / "new").mkdir()
    with Managed(folder / "new") as one:
        yield one


def save(cluster, name="backup"):
    path = cluster.folder / name
    cluster.output("snapshot", "save", path, "--with-credentials")
    return path


def ask(client, token, replica, *request):
    """A request of a client that trusts the CA of the cluster `client`."""
    with api.Api(replica.http_port, access=api.Access(client.access.context, token)) as one:
        return one.request(*request)


def token_names(cluster):
    return sorted(line.split("\t")[1] for line in cluster.output("token", "list").splitlines())


def test_clients_wait_for_the_names_and_then_continue(old, new):
    writer = old.output("token", "create", "app", "write")
    nightly = old.output("token", "create", "nightly", "backup")
    invitation = old.invite()
    assert old[1].ask("PUT", "/api/registry/leader", HOLDER).status == 201
    backup = save(old)
    last = old[1].ask("PUT", "/api/registry/later", HOLDER).revision
    old[1].kill()

    def clients_wait(replica):
        for token, *request in [(writer, "GET", "/api/registry/leader"),
                                (writer, "GET", "/api/registry?consistency=stale"),
                                (writer, "GET", "/api/watch"),
                                (writer, "PUT", "/api/registry/leader", HOLDER),
                                (writer, "POST", "/api/nodes/3/heartbeat"),
                                (old.access.token, "PUT", "/api/registry/leader", HOLDER),
                                (nightly, "GET", "/api/snapshot")]:
            answer = ask(old, token, replica, *request)
            assert answer.status == 503 and answer.code in ("not_caught_up", "no_leader"), request
    new.init("--from-backup", backup)
    clients_wait(new[1])
    clients_wait(new.join())
    new[1].restart()
    clusters.eventually("it listens", lambda: new[1].events("started") == 2)
    clients_wait(new[1])
    new.wait_ready()
    assert new.run("put", "leader", "1", "1", "--timeout", "1").returncode == UNAVAILABLE
    assert "\trestore_due\t" in new.run("doctor").stdout
    assert b"snapshot restore" in new[1].ask("GET", "/api/registry/leader").body
    assert new.new_host().prepare("join", invitation).returncode != 0

    # The old admin token is enough for the restore.
    clusters.eventually("it is restored", lambda: ask(
        old, old.access.token, new[2], "PUT", "/api/snapshot", backup.read_bytes()).status == 200)
    for replica in new[1], new[2]:
        clusters.eventually("the client finds its name", lambda r=replica: ask(
            old, writer, r, "GET", "/api/registry/leader").status == 200)
    assert ask(old, writer, new[1], "PUT", "/api/registry/next", HOLDER).revision > last
    new[1].restart()
    new.wait_ready()
    clusters.eventually("it stays open", lambda: ask(
        old, writer, new[1], "GET", "/api/registry/next").status == 200)


def test_a_later_ordinary_backup_brings_the_names(old, new, folder):
    """Also with many tokens, and if the restore comes at once."""
    with old[1].api() as one:
        tokens = [one.request("POST", "/api/tokens", {"name": f"t{i}", "role": "read"}).json()
                  for i in range(200)]
    backup = save(old)
    assert old[1].ask("PUT", "/api/registry/later", HOLDER).status == 201
    node = lunatic.Node(old[1], lunatic.new_registration(folder)).start(old[1])
    old.output("snapshot", "save", folder / "nightly")
    new.init("--from-backup", backup)
    assert node.ask(new[1], "GET", "/nodes").status == 503
    new.output("snapshot", "restore", folder / "nightly")
    for token in tokens[::20]:
        assert ask(old, token["token"], new[1], "GET", "/api/registry/later").status == 200
    assert node.ask(new[1], "GET", "/nodes").status == 200
    assert len(token_names(new)) == len(set(token_names(new))) == 202


def test_a_rotation_continues(old, new):
    old.output("ca", "rotate")
    old.output("ca", "update")
    old.load_ca()
    backup = save(old)
    new.init("--from-backup", backup)
    new.output("snapshot", "restore", backup)
    assert new.json("ca", "status")["phase"] == "trusting"
    assert old.status_with(old.access.token, new[1]) == 404
    new.output("ca", "update")
    new.output("ca", "rotate", "--grace", "0s")
    new.wait_phase("steady")
    assert old.status_with(old.access.token, new[1]) == 404


def test_only_an_admin_gets_the_credentials(old, new_cluster, tmp_path):
    target = "/api/snapshot?credentials=true"
    old.invite()
    for role in "backup", "write":
        token = old.output("token", "create", role, role)
        assert old.status_with(token, old[1], target) == 403
    assert old[1].ask("GET", target + "&consistency=stale").code == "bad_query"
    assert b"PRIVATE KEY" not in old[1].ask("GET", "/api/snapshot").body
    assert b"PRIVATE KEY" in old[1].ask("GET", target).body
    unmanaged = new_cluster(1, name="plain").start().wait_ready()
    done = callsign("snapshot", "save", tmp_path / "b", "--with-credentials", endpoints=unmanaged)
    assert "not_managed" in done.stderr and not list(tmp_path.iterdir())


def test_the_file_is_private_and_a_restore_changes_no_token(old):
    old.output("token", "create", "revoked", "read")
    (old.folder / "backup").touch()
    (old.folder / "backup").chmod(0o666)
    backup = save(old)
    assert backup.stat().st_mode & 0o777 == 0o600
    assert old.json("snapshot", "inspect", backup)["credentials"] is True
    assert "credentials\tyes" in old.output("snapshot", "inspect", backup)
    old.output("token", "revoke", "revoked")
    old.output("token", "create", "later", "read")
    old.output("snapshot", "restore", backup)
    assert token_names(old) == ["admin", "later"]


def test_no_file_silently_lacks_the_credentials(old, tmp_path):
    """A proxy may drop the query."""
    bodies = [old[1].ask("GET", "/api/snapshot").body]

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Callsign-Served-By", "1")
            self.send_header("Content-Length", str(len(bodies[-1])))
            self.end_headers()
            self.wfile.write(bodies[-1])
    with http.server.HTTPServer((api.HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        words = ["--with-credentials", "--endpoint", f"http://{api.HOST}:{server.server_port}"]
        for target in tmp_path / "backup", "-":
            done = callsign("snapshot", "save", target, *words)
            assert (done.returncode, done.stdout) == (FAILED, "")
            assert "without credentials" in done.stderr and not list(tmp_path.iterdir())
        bodies.append(old[1].ask("GET", "/api/snapshot?credentials=true").body)
        printed = subprocess.check_output([clusters.BUILD / "callsign", "snapshot", "save", "-",
                                           *words], env={"HOME": str(tmp_path)})
        assert printed == bodies[-1]
        server.shutdown()


def test_init_refuses_other_files_and_can_be_repeated(old, new):
    backup = save(old)
    old.output("snapshot", "save", old.folder / "ordinary")
    assert old.json("snapshot", "inspect", old.folder / "ordinary")["credentials"] is False
    (old.folder / "short").write_bytes(backup.read_bytes()[:-1])
    for name, why in [("ordinary", "--with-credentials"), ("short", "not a complete backup"),
                      ("absent", "No such file"), (".", "Is a directory")]:
        done = new[1].prepare("init", "--from-backup", old.folder / name)
        assert done.returncode == 2 and why in done.stderr, done.stderr
    done = new[1].prepare("init", "--from-backup", backup)
    assert done.returncode == 0 and "callsign snapshot restore" in done.stdout
    new.init("--from-backup", backup)
    other = new.new_host()
    assert other.prepare("init").returncode == 0
    done = other.prepare("init", "--from-backup", backup)
    assert done.returncode == 2 and "but the backup is of" in done.stderr


def test_a_rehearsal_keeps_the_profile_of_the_running_cluster(old):
    backup = save(old)
    profiles = old.folder / ".config/callsign"
    before = {path: path.read_bytes() for path in profiles.glob("callsign-*")}
    host = old.new_host()
    done = host.prepare("init", "--from-backup", backup)
    assert done.returncode == 0, done.stderr
    assert {path: path.read_bytes() for path in before} == before
    host.start()
    host.wait_ready()
    advised = next(line for line in done.stdout.splitlines() if "snapshot restore" in line)
    done = callsign(*advised.split()[1:-1], backup, "--json",
                    env={"HOME": str(old.folder), "XDG_CONFIG_HOME": ""})
    assert json.loads(done.stdout)["revision"] == host.state()["revision"]
    assert old[1].state()["revision"] == 0


@pytest.mark.parametrize("source", [1, 2, 3])
def test_the_commands_of_the_page(folder, source):
    if os.geteuid() != 0:
        pytest.skip("namespaces are made by root only")
    page = commands(PAGES)
    story = [
        page["Bootstrap a cluster"],
        page["Get access from your machine"],
        READY,
        page["Run commands against the cluster"],
        "callsign token create app write >app.token; callsign put kept 3 42\n",
        f"(CALLSIGN_ENDPOINTS=https://10.0.0.{source}:8101\n{page['Back up the credentials']})\n",
        "last=$(callsign put later 3 43 | cut -f 3)\n",
        "for n in 1 2 3; do ssh root@10.0.0.$n 'systemctl stop callsignd\n"
        f"    find /var/lib/callsignd /etc/callsignd {folder}/$HOST/home -mindepth 1 -delete'\n"
        "done\n",
        page[HEADING],
        READY,
        "for n in 1 2 3; do\n"
        "    app=\"callsign --token-file app.token --endpoint https://10.0.0.$n:8101\"\n"
        "    [ \"$($app get kept | cut -f 1,2)\" = $'3\\t42' ]\n"
        "    [ \"$($app put next $n 1 | cut -f 3)\" -gt \"$last\" ]\n"
        "done\n",
        "echo the clients continue\n",
    ]
    machines = [clusters.TOP / "tests/lib/machines", folder, clusters.BUILD, clusters.TOP]
    done = subprocess.run(machines, input="".join(story), text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False)
    if done.returncode == 77:
        pytest.skip(f"no namespaces here: {done.stdout.strip()}")
    assert done.returncode == 0 and done.stdout.endswith("continue\n"), done.stdout[-8000:]
