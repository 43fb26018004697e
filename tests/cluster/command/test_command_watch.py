"""A script resumes callsign watch from the position of the last line that it has handled."""

import json
import subprocess

import pytest

import cluster as clusters
from command import url


def put_together(replica, *names):
    """Returns the revision."""
    operations = "".join(f"put {name} 3 42\n" for name in names)
    done = clusters.run(clusters.COMMAND, "batch", "--endpoint", url(replica), input=operations)
    assert done.returncode == 0, done
    return done.stdout.split()[2]


def read_watch(replica, prefix, is_end, *options):
    """Returns the lines up to the first one that `is_end` accepts."""
    words = ["timeout", str(clusters.WAIT_S), clusters.COMMAND, "watch", "--prefix", prefix,
             "--json", "--endpoint", url(replica)]
    lines = []
    with subprocess.Popen([*words, *options], text=True, stdout=subprocess.PIPE) as watcher:
        try:
            while not lines or not is_end(lines[-1]):
                lines.append(json.loads(watcher.stdout.readline()))
        finally:
            watcher.terminate()
    return lines


def name_in(line):
    return line.get("entry", {}).get("name")


def names_in(lines):
    return [name_in(line) for line in lines if line["event"] == "put"]


@pytest.mark.parametrize("handled", range(1, 7))
def test_the_rest_of_a_revision_is_not_skipped(shared, handled):
    prefix = f"resumed-{handled}/"
    names = [prefix + letter for letter in "abcdefg"]
    start = put_together(shared[1], f"before-{handled}")
    for together in names[:3], names[3:6], names[6:]:
        put_together(shared[1], *together)

    def read_until(name, position):
        return read_watch(shared[2], prefix, lambda line: name_in(line) == name,
                          "--after", position)

    position = read_until(names[handled - 1], start)[-1]["position"]
    complete = handled - handled % 3
    assert names_in(read_until(names[-1], position)) == names[complete:]


@pytest.mark.parametrize("is_foreign", [False, True], ids=["first", "after_a_reset"])
def test_an_incomplete_listing_begins_again(shared, is_foreign):
    prefix = f"listed-{is_foreign}/"
    names = [prefix + "a", prefix + "b"]
    revision = put_together(shared[1], *names)

    def read_listing(*options):
        return read_watch(shared[1], prefix, lambda line: line["event"] == "synced", *options)

    options = ["--after", f"{revision}-0123456789abcdef"] if is_foreign else []
    *listing, synced = read_listing(*options)
    assert names_in(listing) == names
    assert synced["position"] == f"{synced['revision']}-{synced['mark']}"
    for line in listing:
        again = read_listing("--after", line["position"])
        assert again[0]["event"] == "reset"
        assert names_in(again) == names
