"""libcallsign in programs: installed, with real replicas, while leaders are killed."""

import json
import os
import re
import shutil
import subprocess
import time

import pytest

import cluster as clusters
import sandboxes
from command import UNAVAILABLE
from helpers.c_programs import ANSWERS, HAMMER, is_sanitized, needs_check, urls

pytestmark = pytest.mark.manual

EXAMPLES = clusters.BUILD / "client" / "examples"
# The release was tested for two minutes, with a leader killed every five seconds.
SECONDS = int(os.environ.get("CALLSIGN_HAMMER_SECONDS", "14"))
EVERY_S = 5

TEN_LINES = r"""#include <callsign.h>
#include <stdio.h>
int main(int argc, char **argv) {
    struct callsign_config config = {sizeof(config), (const char **)argv + 1, argc - 1};
    struct callsign_put put = {.env_id = 1, .name = "ten", .node_id = 3, .process_id = 42};
    struct callsign_get get = {.env_id = 1, .name = "ten"};
    struct callsign *c; struct callsign_answer a;
    if (callsign_new(&config, NULL, &c) || callsign_put(c, &put, &a)) return 1;
    return callsign_get(c, &get, &a) || !printf("process %d\n", (int)a.entry.process_id);
}
"""


# Runs in a separate network namespace with a name server that does not answer.
SILENT_RESOLVER = """
import socket, subprocess, sys, time
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
subprocess.run(["mount", "--bind", sys.argv[1], "/etc/resolv.conf"], check=True)
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
    server.bind(("127.0.0.1", 53))
    began = time.monotonic()
    status = subprocess.run(sys.argv[2:], check=False).returncode
    took = time.monotonic() - began
    server.setblocking(False)
    assert b"nowhere" in server.recv(512)
print(status, took)
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """Installs into a folder. Returns the folder and the environment that pkg-config needs."""
    root = tmp_path_factory.mktemp("root")
    done = clusters.run("make", "-C", clusters.BUILD, "--no-print-directory", "install",
                        f"DESTDIR={root}", timeout=120)
    assert done.returncode == 0, done.stderr
    pc = next(root.rglob("callsign.pc"))
    return root, {**os.environ, "PKG_CONFIG_PATH": str(pc.parent),
                  "PKG_CONFIG_SYSROOT_DIR": str(root), "LD_LIBRARY_PATH": str(pc.parents[1])}


def test_ten_lines(installed, shared, folder):
    root, env = installed
    assert len(TEN_LINES.splitlines()) == 10
    (folder / "ten.c").write_text(TEN_LINES)
    asked = clusters.run("pkg-config", "--cflags", "--libs", "callsign", env=env)
    flags = asked.stdout.split()
    assert asked.returncode == 0, asked.stderr
    if is_sanitized():
        flags.append("-fsanitize=address,undefined")
    for mode, more in (("shared", []), ("static", ["-Wl,-Bstatic", "-lcallsign", "-Wl,-Bdynamic"])):
        if mode == "static":
            curl = clusters.run("pkg-config", "--libs", "libcurl").stdout.split()
            flags = [f for f in flags if f != "-lcallsign"] + more + curl
        built = clusters.run("cc", "-Wall", "-Werror", folder / "ten.c", "-o", folder / mode,
                             *flags)
        assert built.returncode == 0, built.stderr
        ran = clusters.run(folder / mode, *urls(shared), env=env)
        assert (ran.returncode, ran.stdout) == (0, "process 42\n"), ran.stderr
        assert clusters.run(folder / mode, env=env).returncode == 0, "local mode"
    linked = clusters.run("ldd", folder / "shared", env=env).stdout
    assert "libcallsign.so.0" in linked
    for page in ("man1/callsign.1", "man3/libcallsign.3", "man8/callsignd.8"):
        assert list(root.rglob(page)), page
    shown = next(root.rglob("libcallsign.3")).read_text().split(".SH EXAMPLE\n.nf\n")[1]
    (folder / "page.c").write_text(shown.split(".fi\n")[0].replace("\\e", "\\"))
    built = clusters.run("cc", "-Wall", "-Werror", folder / "page.c", "-o", folder / "page", *flags)
    assert built.returncode == 0, built.stderr
    assert list(root.rglob("callsign/guest.h")) and list(root.rglob("completions/callsign"))
    header = folder / "guest.c"
    header.write_text("#include <callsign/guest.h>\nint main(void) { return 0; }\n")
    flags = clusters.run("pkg-config", "--cflags", "callsign", env=env).stdout.split()
    assert clusters.run("cc", "-Wall", "-Werror", "-fsyntax-only", header, *flags).returncode == 0
    if shutil.which("g++"):
        header.rename(folder / "guest.cc")
        assert clusters.run("g++", "-Wall", "-Werror", "-fsyntax-only", folder / "guest.cc",
                            *flags).returncode == 0


def documented_programs():
    page = (clusters.TOP / "docs/libcallsign.3").read_text().split(".SH EXAMPLE\n.nf\n")[1]
    readme = (clusters.TOP / "client/c/README.md").read_text()
    return page.split(".fi\n")[0].replace("\\e", "\\"), re.findall(
        "^```c\n(.*?)^```$", readme, re.M | re.S)[0]


@pytest.mark.parametrize("text", documented_programs(), ids=("page", "readme"))
def test_a_documented_program_without_one_line(installed, folder, text):
    """Without one of its lines, the program does not compile or reports an error. It never crashes;
    here it has a wrong endpoint."""
    flags = clusters.run("pkg-config", "--cflags", "--libs", "callsign", env=installed[1]).stdout
    flags += "-fsanitize=address,undefined" if is_sanitized() else ""
    lines = re.sub('"http://[^"]*"', '"no URL"', text).splitlines(keepends=True)
    compiled = 0
    for i in range(len(lines)):
        (folder / "page.c").write_text("".join(lines[:i] + lines[i + 1:]))
        built = clusters.run("cc", "-w", "-Wno-implicit-function-declaration", folder / "page.c",
                             "-o", folder / "page", *flags.split())
        if built.returncode == 0:
            compiled += 1
            assert clusters.run(folder / "page", env=installed[1]).returncode >= 0, lines[i]
    assert compiled > 2


@pytest.mark.parametrize("library, table", [("libcallsign.so", "-D"), ("libcallsign.a", "-g")])
def test_only_our_names_are_exported(installed, library, table):
    shown = clusters.run("nm", table, "--defined-only", next(installed[0].rglob(library)))
    names = [line.split()[2].split("@")[0] for line in shown.stdout.splitlines() if " " in line]
    assert len(names) > 30
    ours = [n for n in names if n.startswith("callsign_") or n == "CALLSIGN_0"]
    if not is_sanitized():
        assert ours == names


def test_a_name_server_that_is_silent(folder):
    """Calls end at their deadline while a host name is being resolved, which would take a minute.
    """
    if clusters.run("unshare", "--net", "--mount", "true").returncode != 0:
        pytest.skip("a network and mounts of one's own take root")
    (folder / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30 attempts:2\n")
    ran = clusters.run("unshare", "--net", "--mount", "python3", "-c", SILENT_RESOLVER,
                       folder / "resolv.conf", clusters.COMMAND, "put", "n", 1, 2,
                       "--timeout", "0.5", "--endpoint", "http://nowhere.example:80")
    assert ran.returncode == 0, ran.stderr
    status, took = ran.stdout.split()
    assert int(status) == UNAVAILABLE and 0.4 < float(took) < 20, ran.stdout + ran.stderr


def example(name, *arguments, timeout=40):
    return clusters.run(EXAMPLES / name, *arguments, timeout=timeout)


@needs_check
@pytest.mark.smoke
def test_examples(cluster):
    all_urls = urls(cluster)
    assert example("lookup", "one", *all_urls).returncode == 1
    assert example("singleton", "count", 2, *all_urls).stdout == "1\n2\n"
    registered = cluster[1].ask("PUT", "/api/registry/one", {"node_id": 3, "process_id": 42})
    assert registered.status == 201
    cluster.leader().kill()
    found = example("lookup", "one", *all_urls)
    assert (found.returncode, found.stdout) == (0, "3 42\n"), found.stderr
    assert example("singleton", "count", 4, *all_urls).stdout == "3\n4\n"
    assert example("spawn", "one", 1).stdout.startswith("spawned 1 ")


@needs_check
def test_names_are_routed_from_memory(cluster):
    with cluster[1].api() as a:
        assert a.put("one", 3, 42).status == 201
    with subprocess.Popen([EXAMPLES / "route", *urls(cluster)], text=True, bufsize=1,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as router:
        router.stdin.write("one\nother\none\n")
        router.stdin.close()
        assert router.stdout.read() == "3 42\nnot_found\n3 42\n"
    assert router.returncode == 0


@needs_check
def test_follow(cluster):
    """The program follows one name while the leader to which it is connected is killed."""
    victim = cluster.leader()
    others = [r for r in cluster if r is not victim]
    with subprocess.Popen([EXAMPLES / "follow", "one", "3", *urls([victim, *others])], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as follower:
        with others[0].api() as a:
            assert a.put("one", 3, 42).status == 201
        assert follower.stdout.readline() == "3 42\n"
        victim.kill()
        cluster.leader()
        with others[1].api() as a:
            assert a.put("one", 5, 6).status == 200
            assert follower.stdout.readline() == "5 6\n"
            assert a.request("DELETE", "/api/registry/one").status == 200
        assert follower.stdout.readline() == "nobody\n"
        assert follower.wait(clusters.WAIT_S) == 0


@needs_check
def test_follow_across_restores(new_cluster):
    """The current state arrives again, but only what has changed is printed."""
    cluster = new_cluster(1).start().wait_ready()
    with cluster[1].api() as a:
        empty = a.request("GET", "/api/snapshot").body
        assert a.put("one", 3, 42).status == 201
        same = a.request("GET", "/api/snapshot").body
        with subprocess.Popen([EXAMPLES / "follow", "one", "2", *urls(cluster)], text=True,
                              stdout=subprocess.PIPE) as follower:
            assert follower.stdout.readline() == "3 42\n"
            for backup in same, empty:
                assert a.request("PUT", "/api/snapshot?replace=true", backup).status == 200
            assert follower.communicate(timeout=clusters.LONG_WAIT_S)[0] == "nobody\n"


@needs_check
def test_worker(cluster):
    """A name is found with the address of its node. It is registered again after a lost lease, and
    removed with its process. A later run of the node replaces the first one."""
    all_urls = urls(cluster)
    command = [EXAMPLES / "worker", "one", *all_urls]
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen([EXAMPLES / "where", "one", *all_urls], text=True,
                          stdout=subprocess.PIPE) as seeker, \
            subprocess.Popen(command, **pipes) as first:
        assert seeker.communicate(timeout=clusters.LONG_WAIT_S)[0] == "10.0.0.3:4000\n"
        with cluster.leader().api() as a:
            assert a.request("DELETE", "/api/nodes/3").status == 200
        assert first.stderr.readline() == "one: event 1\n"
        assert first.stderr.readline() == "one: event 2\n"
        assert example("lookup", "one", *all_urls).stdout == "3 1\n"
        with subprocess.Popen(command, **pipes) as second:
            assert first.stderr.readline() == "one: event 7\n"
            assert first.wait(clusters.WAIT_S) == 3
            assert example("where", "one", *all_urls).stdout == "10.0.0.3:4000\n"
            second.communicate(timeout=clusters.LONG_WAIT_S)
            assert second.returncode == 0
    assert example("lookup", "one", *all_urls).returncode == 1


@needs_check
def test_spawn(cluster):
    """Many programs call spawn at the same time: one starts the process, and the others find it."""
    all_urls = urls(cluster)
    spawners = [subprocess.Popen([EXAMPLES / "spawn", "one", str(i), *all_urls], text=True,
                                 stdout=subprocess.PIPE, stderr=subprocess.PIPE)
                for i in range(12)]
    ended = [p.communicate(timeout=clusters.LONG_WAIT_S) + (p.returncode,) for p in spawners]
    assert [status for *_, status in ended] == [0] * 12, ended
    spawned = [out for out, *_ in ended if out.startswith("spawned ")]
    assert len(spawned) == 1
    assert {out.split(None, 1)[1] for out, *_ in ended} == {spawned[0].split(None, 1)[1]}


@needs_check
def test_local_mode_gives_the_same_answers(new_cluster):
    """In local mode, the same calls give the same answers and events as a cluster, including
    revisions."""
    # An election would change the revisions.
    calm = ["--election-timeout-ms", "3000", "--heartbeat-ms", "200"]
    cluster = new_cluster(flags=calm).start().wait_ready()
    live = clusters.run(ANSWERS, *urls([cluster.leader(), *cluster.followers()]))
    local = clusters.run(ANSWERS)
    assert live.returncode == local.returncode == 0, live.stderr + local.stderr
    assert local.stdout.splitlines() == live.stdout.splitlines()


@needs_check
def test_leaders_die(cluster):
    """No outcome is wrong, no write is applied twice, and every call ends in time."""
    command = [str(HAMMER), str(SECONDS), "8", "5000", *urls(cluster)]
    with subprocess.Popen(command, text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as hammer:
        began = time.monotonic()
        kills = 0
        dead = None
        while began + EVERY_S * (kills + 1) < began + SECONDS:
            due = began + EVERY_S * (kills + 1)
            try:
                hammer.wait(max(0.01, due - time.monotonic()))
                break
            except subprocess.TimeoutExpired:
                pass
            if dead is not None:
                dead.start()
                dead.wait_ready()
            dead = cluster.leader()
            dead.kill()
            kills += 1
        out, errors = hammer.communicate(timeout=clusters.LONG_WAIT_S)
    print(f"{kills} leaders killed: {out}")
    assert hammer.returncode == 0, errors + out
    shown = json.loads(out)
    assert kills >= SECONDS // EVERY_S - 1 and shown["done"] > 100 and shown["reads"] > 100


@needs_check
def test_settings_come_from_the_variables(folder):
    def count(**changed):
        return clusters.run(EXAMPLES / "singleton", "count", 1, env=sandbox.env | changed)

    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        assert count().stdout == "1\n"
        for name, value in [("ENDPOINTS", ""), ("ENDPOINTS", "a:1,2"), ("ENDPOINTS", "a:1 " * 17),
                            ("PROFILE", "prod"), ("INSECURE_TOKEN", "perhaps")]:
            refused = count(**{f"CALLSIGN_{name}": value})
            assert refused.returncode == 2 and f"CALLSIGN_{name} must" in refused.stderr
        for name in "CERT", "KEY":
            assert "missing.pem" in count(**{f"CALLSIGN_{name}": "missing.pem"}).stderr
