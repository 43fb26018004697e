"""Where `snapshot save` puts a backup, and where `snapshot restore` takes one from."""

import contextlib
import http.server
import json
import os
import re
import subprocess
import threading

import pytest

import api
import cluster as clusters
from command import DONE, FAILED, UNAVAILABLE, USAGE, callsign, on_terminal, script, url

pytestmark = pytest.mark.manual


@pytest.fixture
def new_replica(new_cluster):
    """Gives clusters of one replica, each with its own identity and the name `origin`."""
    made = []

    def make():
        replica = new_cluster(1, name=f"cluster-{len(made)}").start().wait_ready()[1]
        made.append(replica)
        clusters.eventually("it has an identity", lambda: replica.state()["identity"])
        set_origin(replica, len(made))
        return replica
    return make


@pytest.fixture
def one(new_replica):
    return new_replica()


def set_origin(replica, process_id):
    owner = {"node_id": 1, "process_id": process_id}
    assert replica.ask("PUT", "/api/registry/origin", owner).status in (200, 201)


def origin(replica):
    return replica.ask("GET", "/api/registry/origin").json()["process_id"]


def save(replica, path, *options):
    done = callsign("snapshot", "save", path, *options, endpoints=[replica])
    assert done.returncode == DONE, done.stderr
    return done


def add_to_series(replica, directory, keep=9):
    """Returns the new file."""
    before = set(directory.iterdir())
    save(replica, directory, "--keep", keep)
    [made] = set(directory.iterdir()) - before
    return made


def restore(replica, path):
    return callsign("snapshot", "restore", path, "--replace", endpoints=[replica])


def revision_in(path):
    done = callsign("snapshot", "inspect", path, "--json")
    assert done.returncode == DONE, done.stderr
    return json.loads(done.stdout)["revision"]


class Proxy(http.server.ThreadingHTTPServer):
    """Responds with `body`, but holds its last byte back until `may_end` is set."""

    def __init__(self, body):
        super().__init__((api.HOST, 0), self.Handler)
        self.body = body
        self.is_holding, self.may_end = threading.Event(), threading.Event()
        self.url = f"http://{api.HOST}:{self.server_port}"

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Length", str(len(self.server.body)))
            self.send_header("Callsign-Revision", "1")
            self.end_headers()
            with contextlib.suppress(OSError):
                self.wfile.write(self.server.body[:-1])
                self.server.is_holding.set()
                self.server.may_end.wait()
                self.wfile.write(self.server.body[-1:])


@contextlib.contextmanager
def serving(body):
    with Proxy(body) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.may_end.set()
            proxy.shutdown()


@contextlib.contextmanager
def held_save(replica, *words):
    """Gives a `save` that waits for its last byte, and the event that sends that byte."""
    with serving(replica.ask("GET", "/api/snapshot").body) as proxy:
        command = [clusters.COMMAND, "snapshot", "save", *words, "--endpoint", proxy.url]
        with subprocess.Popen(command) as process:
            try:
                assert proxy.is_holding.wait(clusters.WAIT_S)
                yield process, proxy.may_end
            finally:
                process.kill()


def finish(held):
    process, may_end = held
    may_end.set()
    assert process.wait(clusters.WAIT_S) == DONE


def test_overlapping_saves_publish_only_their_own_bytes(one, tmp_path):
    path = tmp_path / "backup"
    expected = one.ask("GET", "/api/snapshot").body
    with held_save(one, path) as first:
        set_origin(one, 2)
        with held_save(one, path) as second:
            finish(first)
            assert path.read_bytes() == expected
            finish(second)
    assert revision_in(path) == one.state()["revision"]
    assert list(tmp_path.iterdir()) == [path]


def make_older(path, hours):
    changed = path.stat().st_mtime - hours * 3600
    os.utime(path, (changed, changed))


def test_a_draft_is_removed_after_a_day_without_a_change(one, tmp_path):
    """Another host cannot tell a killed save from a running one."""
    with held_save(one, tmp_path / "first"):
        pass
    [draft] = tmp_path.iterdir()
    assert draft.suffix == ".part" and draft.stat().st_mode & 0o777 == 0o600
    make_older(draft, hours=23)
    save(one, tmp_path / "second")
    assert draft.exists()
    make_older(draft, hours=2)
    save(one, tmp_path / "second")
    assert list(tmp_path.iterdir()) == [tmp_path / "second"]


def test_the_last_release_leaves_a_running_draft(one, tmp_path, released):
    with held_save(one, tmp_path, "--keep=2") as held:
        done = callsign("snapshot", "save", tmp_path, "--keep=2", endpoints=[one],
                        program=released.COMMAND)
        assert done.returncode == DONE, done.stderr
        finish(held)
    assert len(list(tmp_path.glob("*.backup"))) == 2


@pytest.fixture(scope="module")
def storage(tmp_path_factory):
    """Gives the variables with which a directory has a fault of tests/lib/storageshim.c."""
    library = tmp_path_factory.mktemp("shim") / "storageshim.so"
    built = clusters.run("cc", "-shared", "-fPIC", "-o", library,
                         clusters.TOP / "tests/lib/storageshim.c", "-ldl")
    assert built.returncode == 0, built.stderr

    def variables(directory, fault):
        sanitizer = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
        return {"LD_PRELOAD": str(library), "ASAN_OPTIONS": sanitizer,
                "STORAGESHIM": fault, "STORAGESHIM_DIRECTORY": str(directory.resolve())}
    return variables


def test_the_age_of_a_draft_is_that_on_its_file_server(one, tmp_path, storage):
    with held_save(one, tmp_path / "first") as held:
        done = callsign("snapshot", "save", tmp_path / "second", endpoints=[one],
                        env=storage(tmp_path, "clock"))
        assert done.returncode == DONE, done.stderr
        finish(held)


def test_a_draft_is_renamed_before_a_mount_with_a_cache_uploads_it(one, tmp_path, storage):
    done = callsign("snapshot", "save", tmp_path / "backup", endpoints=[one],
                    env=storage(tmp_path, "upload"))
    assert done.returncode == DONE, done.stderr


@pytest.mark.parametrize("fault", ["fsync", "close"])
@pytest.mark.parametrize("words", [
    "snapshot save . --keep 1", "snapshot save former", "snapshot save - >new",
    "snapshot save /dev/fd/3 3>new", "value export '' former", "value export '' - >new"])
def test_a_file_that_its_storage_refuses_replaces_nothing(one, tmp_path, storage, words, fault):
    assert callsign("value", "set", "offset", "100", endpoints=[one]).returncode == DONE
    add_to_series(one, tmp_path)
    (tmp_path / "former").write_text("former")
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    printed = script(f"callsign 2>&1 {words} || echo $?", tmp_path, CALLSIGN_ENDPOINTS=url(one),
                     **storage(tmp_path, fault))
    assert printed.endswith(f"No space left on device\n{FAILED}\n")
    (tmp_path / "new").unlink(missing_ok=True)
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before


def test_overlapping_rotations_do_not_remove_each_other(one, tmp_path):
    oldest = add_to_series(one, tmp_path)
    with (held_save(one, tmp_path, "--keep=1") as first,
          held_save(one, tmp_path, "--keep=1") as second):
        finish(second)
        finish(first)
    assert not oldest.exists() and len(list(tmp_path.iterdir())) == 2
    newest = add_to_series(one, tmp_path, keep=1)
    assert list(tmp_path.iterdir()) == [newest]


def test_a_rotation_removes_only_backups_of_its_cluster(new_replica, tmp_path):
    production, staging = new_replica(), new_replica()
    kept = {add_to_series(production, tmp_path) for _ in range(3)}
    add_to_series(staging, tmp_path)
    kept.add(add_to_series(staging, tmp_path))

    done = save(staging, tmp_path, "--keep", 2)
    assert "has left 3 backups" in done.stderr
    left = set(tmp_path.iterdir())
    assert kept < left and len(left) == len(kept) + 1


def cut(path, end=-1):
    """By default, the identity is still readable."""
    path.write_bytes(path.read_bytes()[:end])


@pytest.mark.parametrize("end", [-1, 80, 0])
def test_a_rotation_removes_nothing_after_a_damaged_backup(one, tmp_path, end):
    *good, damaged = [add_to_series(one, tmp_path) for _ in range(3)]
    cut(damaged, end)
    done = save(one, tmp_path, "--keep", 2)
    assert f"removed nothing, because the previous backup is damaged: {damaged.name}" in done.stderr
    [previous] = set(tmp_path.iterdir()) - {*good, damaged}
    assert all(path.exists() for path in good)

    newest = add_to_series(one, tmp_path, keep=2)
    assert set(tmp_path.iterdir()) == {damaged, previous, newest}


def test_a_rotation_names_a_damaged_backup_instead_of_removing_it(one, tmp_path):
    damaged, _ = add_to_series(one, tmp_path), add_to_series(one, tmp_path)
    cut(damaged)
    done = save(one, tmp_path, "--keep", 1)
    assert f"has left a damaged backup: {damaged.name}" in done.stderr
    assert damaged.exists() and len(list(tmp_path.iterdir())) == 2


def callsign_without_privileges(replica, *words):
    """Even root cannot open a file with mode 0 then."""
    wrapper = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
    return callsign(*wrapper, clusters.COMMAND, *words, endpoints=[replica], program="env")


def test_bad_backups_of_another_cluster_do_not_stop_a_rotation(new_replica, tmp_path):
    production, staging = new_replica(), new_replica()
    old = add_to_series(production, tmp_path)
    cut(add_to_series(staging, tmp_path))
    add_to_series(staging, tmp_path).chmod(0)
    done = callsign_without_privileges(production, "snapshot", "save", tmp_path, "--keep=1")
    assert "has left 2 backups" in done.stderr and not old.exists()


def test_a_rotation_does_not_read_the_backups_that_it_keeps(one, tmp_path):
    def bytes_read():
        """The counters of a shell include its finished children."""
        printed = script("callsign snapshot save . --keep 50; cat /proc/$$/io; true", tmp_path,
                         CALLSIGN_ENDPOINTS=url(one))
        return int(re.search(r"rchar: (\d+)", printed)[1])

    if not os.path.exists("/proc/self/io"):
        pytest.skip("the kernel does not count the bytes that a process reads")
    for number in range(200):  # names precede the identity in a backup
        owner = {"node_id": 1, "process_id": number}
        assert one.ask("PUT", f"/api/registry/{number:0>900}", owner).status == 201
    alone = bytes_read()
    [first] = tmp_path.iterdir()
    for second in range(20):
        os.link(first, tmp_path / f"callsign-20200101T0000{second:02}.000000000Z.backup")
    assert bytes_read() - alone < 3 * first.stat().st_size


def test_a_rotation_of_one_cluster_prints_nothing(one, tmp_path):
    add_to_series(one, tmp_path)
    done = save(one, tmp_path, "--keep", 1)
    assert (done.stdout, done.stderr) == ("", "")


def test_a_restore_takes_the_newest_backup_of_its_cluster(new_replica, tmp_path):
    production, staging = new_replica(), new_replica()
    for process_id in (10, 11):
        set_origin(production, process_id)
        add_to_series(production, tmp_path)
    add_to_series(staging, tmp_path)
    set_origin(production, 12)
    assert restore(production, tmp_path).returncode == DONE
    assert origin(production) == 11


def test_a_new_cluster_does_not_choose_among_others(new_replica, tmp_path):
    production, staging, new = new_replica(), new_replica(), new_replica()
    files = {replica: add_to_series(replica, tmp_path) for replica in (production, staging)}
    refused = restore(new, tmp_path)
    assert refused.returncode == FAILED and origin(new) == 3
    for replica, file in files.items():
        identity = replica.state()["identity"]
        assert f"{file.name} is the newest backup of the cluster {identity}" in refused.stderr

    files[staging].unlink()
    assert restore(new, tmp_path).returncode == DONE
    assert origin(new) == 1


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_restore_does_not_take_the_backup_of_a_replacement(new_replica, tmp_path, is_shared):
    lost, staging, new = new_replica(), new_replica(), new_replica()
    last = add_to_series(lost, tmp_path)
    for _ in range(2):
        if is_shared:
            add_to_series(staging, tmp_path)
        add_to_series(new, tmp_path)
    set_origin(new, 4)
    refused = restore(new, tmp_path)
    assert refused.returncode == FAILED and origin(new) == 4
    assert last.name in refused.stderr and "name the file" in refused.stderr

    # A cluster that still saves has not been replaced.
    last.unlink()
    assert restore(new, tmp_path).returncode == DONE
    assert origin(new) == 3


@pytest.mark.parametrize("spoil", [cut, lambda path: path.chmod(0)], ids=["damaged", "forbidden"])
def test_a_restore_names_the_unreadable_backup_of_a_lost_cluster(new_replica, tmp_path, spoil):
    lost, new = new_replica(), new_replica()
    last = add_to_series(lost, tmp_path)
    add_to_series(new, tmp_path)
    spoil(last)
    refused = callsign_without_privileges(new, "snapshot", "restore", tmp_path, "--replace")
    assert refused.returncode == FAILED and f"{last.name} cannot be read" in refused.stderr


def test_a_restore_skips_no_damaged_backup(one, tmp_path):
    assert "has no backup" in restore(one, tmp_path).stderr
    older, newer = add_to_series(one, tmp_path), add_to_series(one, tmp_path)
    whole = newer.read_bytes()
    newer.write_bytes(whole[:-1])
    refused = restore(one, tmp_path)
    assert refused.returncode == FAILED and newer.name in refused.stderr

    older.write_bytes(b"")
    assert restore(one, tmp_path).returncode == FAILED
    newer.write_bytes(whole)
    assert restore(one, tmp_path).returncode == DONE


def test_a_restore_does_not_take_another_cluster_for_a_damaged_one(new_replica, tmp_path):
    production, staging = new_replica(), new_replica()
    own = add_to_series(production, tmp_path)
    cut(own)
    foreign = add_to_series(staging, tmp_path)
    refused = restore(production, tmp_path)
    assert refused.returncode == FAILED and origin(production) == 1
    assert f"{own.name} cannot be read" in refused.stderr and foreign.name in refused.stderr


def test_a_restore_fails_while_the_disk_is_low(one, tmp_path):
    """The replica used to retry for 20 s, even after its client had gone."""
    save(one, tmp_path / "backup")
    set_origin(one, 2)
    assert one.terminate() == 0
    one.flags += ["--disk-low-mib", "1048576"]
    one.start()
    clusters.eventually("it leads", lambda: (one.state() or {}).get("state") == "leader")
    clusters.eventually("writes are refused", lambda: one.ask(
        "PUT", "/api/registry/origin", {"node_id": 1, "process_id": 2}).code == "disk_low")
    refused = callsign("snapshot", "restore", tmp_path / "backup", "--replace", "--timeout", 1,
                       endpoints=[one])
    assert refused.returncode == UNAVAILABLE and "disk_low" in refused.stderr
    assert origin(one) == 2


def recipe_for_a_pipe(age="cat"):
    page = (clusters.TOP / "docs/operations/backup-and-upgrade.md").read_text(encoding="utf-8")
    recipe = re.search(r"^set -o pipefail.*?(?=```)", page, re.M | re.S)[0]
    return f"key=unused; age() {{ {age}; }}\n{recipe}"


def test_the_recipe_for_a_pipe_survives_an_overlap(one, tmp_path):
    (tmp_path / "second").write_text(recipe_for_a_pipe())
    first = recipe_for_a_pipe("cat >/dev/null; bash second; echo late; false")
    script(first + "test $? = 1", tmp_path, CALLSIGN_ENDPOINTS=url(one))
    assert revision_in(tmp_path / "callsign.backup.age") == one.state()["revision"]


def test_the_recipe_for_a_pipe_keeps_the_last_backup_in_an_outage(one, tmp_path):
    line = recipe_for_a_pipe()
    script(line, tmp_path, CALLSIGN_ENDPOINTS=url(one))
    saved = revision_in(tmp_path / "callsign.backup.age")
    one.kill()
    script(line + f"test $? = {UNAVAILABLE}", tmp_path, CALLSIGN_ENDPOINTS=url(one))
    assert revision_in(tmp_path / "callsign.backup.age") == saved
    assert not list(tmp_path.glob("new.*"))


def test_the_recipe_for_a_pipe_keeps_the_last_backup_if_close_fails(one, tmp_path, storage):
    (tmp_path / "callsign.backup.age").write_text("former")
    script(recipe_for_a_pipe() + "test $? = 1", tmp_path, CALLSIGN_ENDPOINTS=url(one),
           **storage(tmp_path, "close"))
    assert (tmp_path / "callsign.backup.age").read_text() == "former"


def test_a_save_writes_into_an_open_file(one, tmp_path):
    script("exec 3<>held; callsign snapshot save /dev/fd/1 >&3; cat <&3 >copy\n"
           "echo title >log; callsign snapshot save /dev/fd/1 >>log\n",
           tmp_path, CALLSIGN_ENDPOINTS=url(one))
    assert revision_in(tmp_path / "copy") == one.state()["revision"]
    assert (tmp_path / "log").read_bytes() == b"title\n" + (tmp_path / "copy").read_bytes()


def test_a_save_replaces_the_target_of_links(one, tmp_path):
    (tmp_path / "disk").mkdir()
    link, inner, target = tmp_path / "link", tmp_path / "disk/inner", tmp_path / "disk/backup"
    link.symlink_to(inner)
    inner.symlink_to("backup")
    save(one, link)
    with target.open("rb") as reader:
        first = target.read_bytes()
        set_origin(one, 2)
        save(one, link)
        assert reader.read() == first
    assert link.is_symlink() and inner.is_symlink()
    assert revision_in(target) == one.state()["revision"]
    assert set(target.parent.iterdir()) == {inner, target}


def test_a_save_refuses_what_cannot_take_a_backup(one, tmp_path):
    (tmp_path / "loop").symlink_to("loop")
    (tmp_path / "unmounted").symlink_to("disk/backup")
    for path, cause in ((tmp_path / "loop", "symbolic links"), (tmp_path, "Is a directory"),
                        (tmp_path / "unmounted", "No such file")):
        done = callsign("snapshot", "save", path, endpoints=[one])
        assert done.returncode == FAILED and cause in done.stderr
    assert all(path.is_symlink() for path in tmp_path.iterdir())


def test_a_save_writes_into_a_pipe(one, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    script("cat pipe >named & callsign snapshot save pipe; wait\n"
           "callsign snapshot save >(cat >substituted); wait $!\n"
           "callsign snapshot save /dev/fd/1 --json | cat >standard\n",
           tmp_path, CALLSIGN_ENDPOINTS=url(one))
    assert (tmp_path / "pipe").is_fifo()
    for name in ("named", "substituted", "standard"):
        assert revision_in(tmp_path / name) == one.state()["revision"]


def test_a_save_reports_a_full_device(one):
    with open("/dev/full", "wb") as full:
        done = callsign("snapshot", "save", f"/proc/{os.getpid()}/fd/{full.fileno()}",
                        endpoints=[one])
    assert done.returncode == FAILED and "No space left" in done.stderr


@pytest.mark.parametrize("fault", ["cut", "flipped", "longer", "a page"])
def test_a_save_to_standard_output_fails_without_a_complete_backup(one, tmp_path, fault):
    whole = one.ask("GET", "/api/snapshot").body
    body = {"cut": whole[:-16], "flipped": whole[:80] + b"\xff" + whole[81:],
            "longer": whole + b"\n", "a page": b"<html>Sign in</html>" * 9}[fault]
    with serving(body) as proxy, open(tmp_path / "out", "wb") as out:
        proxy.may_end.set()
        done = subprocess.run([clusters.COMMAND, "snapshot", "save", "-", "--endpoint", proxy.url],
                              stdout=out, stderr=subprocess.PIPE, text=True, check=False,
                              timeout=clusters.WAIT_S)
    assert done.returncode == FAILED and "incomplete backup" in done.stderr


@pytest.mark.parametrize("line", [
    "cat backup | {} -", "{} <(cat backup)", "{} - <backup", "cat backup | {} /dev/stdin",
    "dd if=backup bs=1 status=none | {} -",
    "(echo title; cat backup) >titled; (read -r; {} -) <titled"])
def test_a_restore_reads_pipes(one, tmp_path, line):
    save(one, tmp_path / "backup")
    set_origin(one, 2)
    assert "names\t1\n" in script(line.format("callsign snapshot inspect"), tmp_path)
    script(line.format("callsign snapshot restore --replace"), tmp_path,
           CALLSIGN_ENDPOINTS=url(one))
    assert origin(one) == 1


@pytest.mark.parametrize("source", ["head -c -1 backup", "cat backup backup", "true", "yes"])
def test_a_restore_sends_nothing_of_a_damaged_stream(one, tmp_path, source):
    save(one, tmp_path / "backup")
    set_origin(one, 2)
    before = one.state()["commit_index"]
    status = script(f"callsign snapshot restore --replace - < <({source}) || echo $?", tmp_path,
                    CALLSIGN_ENDPOINTS=url(one))
    assert int(status) == FAILED
    assert (one.state()["commit_index"], origin(one)) == (before, 2)


def test_a_terminal_is_no_place_for_a_backup(one):
    for words in (["save", "/dev/fd/1"], ["restore", "-"]):
        assert "binary data" in on_terminal(one, "snapshot", *words, status=USAGE)[0]
