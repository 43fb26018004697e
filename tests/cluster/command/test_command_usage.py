"""Options mean the same for all commands, and mistakes are explained."""

import json
import re

import pytest

import cluster as clusters
from command import DONE, UNAVAILABLE, USAGE, callsign, on_terminal, script, url

pytestmark = pytest.mark.manual


def test_each_time_of_the_command_takes_a_sum():
    page = (clusters.TOP / "docs/callsign.1").read_text().replace("\\-", "-")
    options = re.findall(r"(--\S+) \\fITIME", page)
    assert len(options) >= 10
    for line in (*options, "sandbox --timeout", "sandbox drill --within"):
        assert callsign(*line.split(), "1m30s", "--help").returncode == DONE, line
        assert callsign(*line.split(), "1m30x", "--help").returncode == USAGE, line


def test_the_times_of_the_daemon_take_units():
    shown = callsign("--check-config", "--stop-wait-s=1m30s", "--request-timeout-ms=1.5s",
                     program=clusters.DAEMON).stdout
    assert re.search(r"stop-wait-s = 90\b", shown)
    assert re.search(r"request-timeout-ms = 1500\b", shown)


@pytest.mark.parametrize("line", ["get", "get n --frob", "get n --env", "get n -xy",
                                  "get n --endpoint ftp://x", "get n --token-file /missing",
                                  "get n --env x" + "\u00e9" * 200])
def test_usage_errors_have_json(line):
    for words in (["--json", *line.split()], [*line.split(), "--json"]):
        done = clusters.run(clusters.COMMAND, *words, errors="surrogateescape")
        assert done.returncode == USAGE and done.stderr.startswith("callsign: ")
        failure = json.loads(done.stdout.encode())
        assert (failure["outcome"], failure["code"]) == ("invalid", "usage")


def test_the_options_of_a_job_do_not_ask_for_json():
    assert callsign("run", "n", "--frob", "--", "ls", "--json").stdout == ""


def test_value_list_takes_a_prefix(shared, folder):
    replica = shared[1]
    shown = script("callsign value set a/1 x >&2; callsign value set b/1 x >&2\n"
                   "callsign value list --prefix a/", folder, CALLSIGN_ENDPOINTS=url(replica))
    assert "a/1" in shown and "b/1" not in shown
    assert callsign("value", "list", "a", "--prefix", "b", endpoints=[replica]).returncode == USAGE


def test_a_backup_is_not_written_to_a_terminal(shared):
    assert "binary data" in on_terminal(shared[1], "snapshot", "save", "-", status=USAGE)[0]


def test_history_shows_up_to_500_changes(shared, folder):
    replica = shared[1]
    script("callsign node up 1 --ttl 10m --attribute callsign.host=a --attribute callsign.pid=7\n"
           "seq -f 'put n 1 %g' 501 | callsign batch --chunk",
           folder, CALLSIGN_ENDPOINTS=url(replica))
    for options, count in (((), 100), (("--limit", 500), 500)):
        done = callsign("history", "n", *options, endpoints=[replica])
        assert len(done.stdout.splitlines()) == count, done.stderr
        assert f"{501 - count} earlier changes" in done.stderr


def test_a_failure_long_before_the_timeout_is_explained(folder):
    done = callsign("get", "n", "--timeout", 400, endpoints=[clusters.Replica(folder, 1)])
    assert done.returncode == UNAVAILABLE and "--timeout waits only" in done.stderr
