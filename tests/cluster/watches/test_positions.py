"""A client has a position in the history of a registry, and then finds another registry at the same
address."""

import json
import shutil
import subprocess

import pytest

import api
import cluster as clusters
import command
import watch


def put(replica, numbers, process):
    for i in numbers:
        assert replica.ask("PUT", f"/api/registry/svc%2F{i}",
                           {"node_id": 1, "process_id": process}).status in (200, 201)


def registered(replica):
    entries = replica.ask("GET", "/api/registry?limit=1000").json()["entries"]
    return {entry["name"]: watch.owner(entry) for entry in entries}


class Watching:
    """Runs `callsign watch`, and keeps the table of names that follows from its output."""

    def __init__(self, cluster, path):
        endpoints = [part for r in cluster for part in ("--endpoint", command.url(r))]
        self.path = path
        with open(path, "wb") as out:
            self.process = subprocess.Popen([clusters.COMMAND, "watch", "--json", *endpoints],
                                            stdin=subprocess.DEVNULL, stdout=out)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def events(self):
        """Returns the events of all complete lines."""
        return [json.loads(line) for line in self.path.read_text().split("\n")[:-1]]

    def believes(self):
        names = {}
        for event in self.events():
            if event["event"] == "reset":
                names = {}
            elif event["event"] == "put":
                names[event["entry"]["name"]] = watch.owner(event["entry"])
            elif event["event"] == "remove":
                del names[event["name"]]
        return names

    def resets(self):
        return sum(event["event"] == "reset" for event in self.events())


def position_of(replica):
    """Returns the revision and the mark of a stream that has received everything."""
    with watch.Stream(replica.http_port) as stream:
        data = stream.until("synced")[-1].data
        return data["revision"], data["mark"]


def copy(cluster, folder):
    """Copies all data directories."""
    for replica in cluster:
        shutil.copytree(replica.data_dir, folder / replica.data_dir.name)


def put_back(cluster, folder):
    for replica in cluster:
        shutil.rmtree(replica.data_dir)
        shutil.copytree(folder / replica.data_dir.name, replica.data_dir)


def begin_anew(how, cluster, new_cluster, folder):
    """Restarts the cluster, or starts another registry at the same addresses, as `how` says."""
    cluster.stop()
    if how == "wiped":
        for replica in cluster:
            shutil.rmtree(replica.data_dir)
    elif how == "image":
        put_back(cluster, folder / "images")
    elif how == "switched":
        other = new_cluster(name="other")
        for replica, old in zip(other, cluster):
            replica.http_port = old.http_port
        cluster = other
    return cluster.start().wait_ready()


@pytest.mark.parametrize("how", ["restarted", "wiped", "image", "switched"])
def test_a_position_belongs_to_one_history(new_cluster, folder, how):
    cluster = new_cluster().start().wait_ready()
    put(cluster[1], [1], 1)
    if how == "image":
        cluster.stop()
        copy(cluster, folder / "images")
        cluster.start().wait_ready()
    put(cluster[1], range(2, 6), 1)
    revision, mark = position_of(cluster[1])
    same = how == "restarted"
    with Watching(cluster, folder / "events") as watching:
        clusters.eventually("all is told", lambda: watching.believes() == registered(cluster[1]))
        cluster = begin_anew(how, cluster, new_cluster, folder)

        # Immediately, while the new registry does not have this revision yet.
        poll = f"/api/registry/svc%2F1?after={revision}&wait=1"
        answer = cluster[2].ask("GET", poll, headers={"Callsign-Mark": mark})
        assert answer.status == (304 if same else 404 if how != "image" else 200)
        # The same when it has this revision, with other names.
        put(cluster[1], range(4, 12), 2)
        with watch.Stream(cluster[3].http_port, after=f"{revision}-{mark}") as stream:
            event = next(stream)
        assert event.kind == ("put" if same else "reset")
        assert not same or event.id == revision + 1
        answer = cluster[2].ask("GET", poll, headers={"Callsign-Mark": mark})
        assert answer.status == (304 if same else 404 if how != "image" else 200)

        clusters.eventually("what is registered is told",
                            lambda: watching.believes() == registered(cluster[1]))
        assert watching.resets() == (0 if same else 1)


def test_elections_do_not_begin_a_new_history(new_cluster):
    """After elections, with and without writes between them, and after snapshots, every replica
    knows the positions that another one has given."""
    cluster = new_cluster(flags=["--snapshot-threshold", "20", "--snapshot-trailing", "1"])
    cluster.start().wait_ready()
    put(cluster[1], range(30), 1)
    positions = {position_of(r) for r in cluster}
    for turn in range(4):
        leader = cluster.leader()
        leader.kill()
        cluster.leader()
        leader.start()
        cluster.wait_ready()
        if turn % 2 == 1:
            put(cluster[1], [turn], 2 + turn)
            positions = {position_of(r) for r in cluster}
    cluster.stop()
    cluster.start().wait_ready()
    put(cluster[1], [99], 1)
    for revision, mark in positions:
        for replica in cluster:
            with watch.Stream(replica.http_port, after=f"{revision}-{mark}") as stream:
                assert next(stream).id == revision + 1


def test_browsers_keep_positions(new_cluster):
    """An EventSource sends only the last id when it reconnects."""
    replica = new_cluster(count=1).start().wait_ready()[1]
    put(replica, [1], 1)
    ids = []
    connection = api.Access().connection(replica.http_port, 10)
    connection.request("GET", "/api/watch?ids=positions")
    answer = connection.getresponse()
    while len(ids) < 2:
        line = answer.readline().decode()
        if line.startswith("id: "):
            ids.append(line[4:].rstrip("\n"))
    connection.close()
    revision, mark = position_of(replica)
    assert ids == ["0", f"{revision}-{mark}"]
    put(replica, [2], 1)
    with watch.Stream(replica.http_port, after=ids[1]) as stream:
        assert next(stream).id == revision + 1


@pytest.mark.parametrize("mark", ["1", "0000000000000000", "729040BB1A380B34", "x" * 16])
def test_what_is_no_mark_is_refused(new_cluster, mark):
    replica = new_cluster(count=1).start().wait_ready()[1]
    answer = replica.ask("GET", "/api/registry/a?after=1", headers={"Callsign-Mark": mark})
    assert (answer.status, answer.code) == (400, "bad_header")
    answer = replica.ask("GET", f"/api/registry/a?after=1-{mark}")
    assert (answer.status, answer.code) == (400, "bad_query")
    with pytest.raises(watch.Refused, match="bad_header"):
        watch.Stream(replica.http_port, after=f"1-{mark}")
