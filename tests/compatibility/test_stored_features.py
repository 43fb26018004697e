"""Single features meet the data of releases (tests/stored), also of those that lacked them."""

import os
import shutil

import cluster as clusters
import pytest
import stored


def environment_of(scene: stored.Scene, name: str) -> str:
    """The query for the environment in which the release has locked the name."""
    targets = (read["request"]["target"] for read in scene.record["reads"])
    target, = (target for target in targets if target.endswith(f"&name={name}"))
    return target.removeprefix("/api/locks?").partition("&")[0]


@pytest.mark.parametrize("version", ["0.4.0", "0.8.0"])
def test_an_upgrade_adopts_held_locks(version, folder, new_cluster):
    """Locks that were released before it get no record."""
    scene = stored.Scene(version, "three", folder)
    cluster = stored.wait_upgraded(scene.adopt(new_cluster(3)).start())
    query = environment_of(scene, "running")

    def singletons(replica: clusters.Replica) -> dict[str, dict]:
        listed = replica.ask("GET", f"/api/singletons?{query}").json()["singletons"]
        return {item["name"]: item for item in listed}

    adopted = singletons(cluster[1])
    assert list(adopted) == ["passed", "running"]
    holder = adopted["running"]["holder"]
    assert holder["host"] == "host-a" and "held_before" in holder and "start" not in holder
    body = {"node_id": holder["node_id"], "release": [{"name": "running", "process_id": 1}]}
    failed = {"Callsign-Outcome": "failed"}
    assert cluster[3].ask("POST", f"/api/locks?{query}", body, failed).status == 200
    assert singletons(cluster[2])["running"]["last_end"]["bad"]
    cluster.wait_same()


def test_prefixes_cover_the_values_of_an_old_backup(folder, new_cluster):
    scene = stored.Scene("0.6.0", "backup", folder)
    cluster = stored.wait_upgraded(new_cluster().start())
    backup = (scene.path / "backup").read_bytes()
    assert cluster.leader().ask("PUT", "/api/snapshot", backup).status == 200
    old = [value for read in scene.record["reads"]
           for value in read["response"]["body"].get("values", [])
           if value["key"].startswith("tree/")]
    ops = [{"op": "set", "key": "tree/new", "value": ""}, {"op": "unset_prefix", "prefix": "tree/"}]
    response = cluster[2].ask("POST", f"/api/batch?env_id={old[0]['env_id']}", {"ops": ops})
    assert response.json()["results"][1]["removed"] == len(old) + 1
    cluster.wait_same()


def test_an_upgrade_knows_the_earlier_hosts(folder, new_cluster):
    """Release 0.11.0 kept no list of hosts. host-c is only in the records of singletons, and
    drained-1000 only has a waiter."""
    scene = stored.Scene("0.11.0", "three", folder)
    for replica in stored.wait_upgraded(scene.adopt(new_cluster(3)).start()):
        hosts = [row["host"] for row in replica.ask("GET", "/api/hosts").json()["hosts"]]
        assert hosts == ["drained-1000", "ended-1000", "host-a", "host-b", "host-c"]


@pytest.mark.parametrize("version", stored.releases(since="0.12.0"))
@pytest.mark.parametrize("name", ["log", "snapshot"])
def test_the_floor_of_a_writer_is_kept(version, name, folder, new_cluster):
    scene = stored.Scene(version, name, folder)
    replica = stored.wait_upgraded(scene.adopt(new_cluster(1)).start())[1]
    for number, status in (4, 409), (5, 201):
        headers = {"Callsign-Writer": f"{1000:016x} {number} 0", "Idempotency-Key": "late"}
        assert replica.ask("PUT", "/api/values/late", b"", headers).status == status


def test_a_literal_configuration_finds_its_data(folder, new_cluster):
    """Release 0.1.0 read quotes and comments as part of the value."""
    scene = stored.Scene("0.1.0", "literal", folder)
    replica = new_cluster(1)[1]
    file, literal = scene.path / "callsignd.conf", scene.path / "one   # the big disk"
    scene.relocate(file, [replica])
    replica.command = lambda: [*scene.clock(), clusters.DAEMON, "--config", file]

    def start_and_find_warnings() -> list[str]:
        replica.start()
        replica.wait_ready()
        stored.check_responses(replica, scene.record["reads"])
        assert replica.terminate() == 0
        return [line for line in replica.log.splitlines() if "event=config_literal" in line]

    warnings = start_and_find_warnings()
    assert not (scene.path / "one").exists()
    assert len(warnings) == 2
    assert f"write data-dir = '{literal}'" in warnings[0]
    advice = "cluster-name = '\"prod\"'"
    assert f"write {advice}" in warnings[1].replace('\\"', '"')

    literal.rename(scene.path / "one")
    file.write_text(file.read_text().replace('cluster-name = "prod"', advice))
    assert start_and_find_warnings() == warnings


def test_a_full_disk_keeps_no_replica_from_serving(folder):
    """The replica learns the identity of its cluster from the log, but cannot store it in its
    directory until there is space."""
    scene = stored.Scene("0.1.0", "log", folder)
    disk = folder / "disk"
    disk.mkdir()
    with (clusters.mounted(disk, "-t", "tmpfs", "-o", "size=128m", "tmpfs") as mount,
          clusters.Cluster(folder, 1, ["--disk-low-mib", "1"]) as cluster):
        if mount is None:
            pytest.skip("mounting is not allowed here: needs root")
        replica = scene.adopt(cluster)[1]
        replica.data_dir = shutil.copytree(replica.data_dir, disk / "data")
        identity = replica.data_dir / "identity"
        without = identity.read_bytes()
        assert without.startswith(b"callsign data directory, version 1\n")
        # The identity is logged before the disk is full, because later there is no space for
        # entries.
        replica.start()
        clusters.eventually("the log has it", lambda: "event=cluster_known" in replica.log)
        assert replica.terminate() == 0
        identity.write_bytes(without)
        clusters.fill_up(disk / "balloon")
        before = len(replica.log)
        replica.start()
        clusters.eventually("it says what is missing",
                            lambda: "event=marker_failed" in replica.log[before:])
        assert "No space left" in replica.log[before:]
        clusters.eventually("it serves", lambda: "event=http_listening" in replica.log[before:])
        stored.check_responses(replica, scene.record["reads"])
        (disk / "balloon").unlink()
        clusters.eventually("it has written it",
                            lambda: "event=cluster_known" in replica.log[before:])
        assert replica.terminate() == 0


def test_the_package_moves_a_linked_backup_directory(folder):
    """Up to release 0.6.0, systemd kept the backups in /var/lib/private."""
    backup = stored.Scene("0.6.0", "backup", folder).path / "backup"
    lib = folder / "lib"
    (lib / "private/callsign-backup").mkdir(parents=True)
    shutil.copy(backup, lib / "private/callsign-backup")
    directory = lib / "callsign-backup"
    directory.symlink_to("private/callsign-backup")
    if os.geteuid() != 0 or clusters.run("unshare", "--mount", "true").returncode != 0:
        pytest.skip("mounting is not allowed here: needs root")
    # With an empty /run, the script cannot reach the systemd of this machine.
    script = 'mount -t tmpfs tmpfs /run && mount --bind "$1" /var/lib && sh "$2" configure 0.6.0'
    done = clusters.run("unshare", "--mount", "sh", "-c", script, "sh", lib,
                        clusters.TOP / "deploy/debian/callsignd.postinst")
    assert done.returncode == 0, done.stderr
    assert not directory.is_symlink()
    assert (directory / "backup").read_bytes() == backup.read_bytes()
