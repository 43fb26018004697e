"""Output in a terminal. For scripts the output changes only with an option."""

import json
import subprocess

import pytest

import cluster as clusters
from command import DONE, FAILED, NOT_FOUND, REFUSED, UNKNOWN, USAGE, callsign, on_terminal, url

TOKEN = "callsign_" + "x" * 43


def test_several_names(shared):
    for number, name in enumerate(("s1", "s2", "s3")):
        callsign("put", name, 3, number, endpoints=[shared[1]])
    found = callsign("get", "s1", "s2", endpoints=[shared[2]])
    assert found.returncode == DONE
    assert [line.split("\t")[4] for line in found.stdout.splitlines()] == ["s1", "s2"]
    some = callsign("get", "s1", "missing", "s3", endpoints=[shared[2]])
    assert some.returncode == NOT_FOUND and len(some.stdout.splitlines()) == 2
    assert some.stderr == "callsign: missing is not registered in environment 1\n"
    refused = callsign("remove", "s1", "s2", "--if-owner", "3:0", endpoints=[shared[3]])
    assert refused.returncode == REFUSED
    assert callsign("get", "s1", "s2", endpoints=[shared[3]]).returncode == DONE, "all or none"
    gone = callsign("remove", "s1", "missing", "s2", "--json", endpoints=[shared[3]])
    assert gone.returncode == NOT_FOUND
    rows = [json.loads(line) for line in gone.stdout.splitlines()]
    assert [row.get("name", row.get("outcome")) for row in rows] == ["s1", "not_found", "s2"]
    assert callsign("get", "s1", "s2", "s3", endpoints=[shared[1]]).stdout.count("\n") == 1


def test_headers(shared):
    ask = [shared[1]]
    callsign("put", "h/1", 3, 42, endpoints=ask)
    columns = ["NODE", "PROCESS", "REVISION", "ENV", "NAME"]
    for command in (["list", "h/"], ["get", "h/1"]):
        plain = callsign(*command, endpoints=ask).stdout
        headed = callsign(*command, "--headers", endpoints=ask).stdout.splitlines(keepends=True)
        assert headed[0].rstrip("\n").split("\t") == columns
        assert "".join(headed[1:]) == plain and plain.count("\n") == 1
    none = callsign("list", "none/", "--headers", endpoints=ask).stdout
    assert none.splitlines() == ["\t".join(columns)], "programs that need headings get them"
    members = callsign("member", "list", "--headers", endpoints=ask).stdout.splitlines()
    assert members[0].startswith("ID\tROLE\t") and members[0].endswith("\tLEVEL")
    assert len(members) == 4 and {line.count("\t") for line in members} == {8}
    status = callsign("status", "--headers", endpoints=ask).stdout
    labels = [line.split("\t")[0] for line in status.split("\n\n")[0].splitlines()]
    assert labels == ["health", "identity", "seen by", "leader", "revision", "log"]
    shown = on_terminal(shared[1], "status", "--color", "never")
    assert len(shown) == status.count("\n"), "as much as on a terminal"


def test_changes_are_confirmed_on_a_terminal(shared, folder):
    said = on_terminal(shared[1], "node", "up", "91", "--ttl", "10s")
    assert said == ["node 91 is up for 10.0 s"]
    assert on_terminal(shared[1], "put", "c/1", "91", "1")[-1] == "registered"
    assert on_terminal(shared[1], "put", "c/1", "91", "2")[-1] == "replaced the previous process"
    assert on_terminal(shared[1], "remove", "c/1")[-1] == "removed"
    saved = on_terminal(shared[1], "snapshot", "save", folder / "backup")
    assert saved[-1].startswith("saved ") and " values at revision " in saved[-1]
    leader = next(r for r in shared if r.state()["leader"] == r.id)
    assert on_terminal(shared[1], "member", "lead", str(leader.id)) == [
        f"replica {leader.id} is the leader"]
    silent = callsign("snapshot", "save", folder / "backup", endpoints=[shared[1]])
    assert (silent.returncode, silent.stdout, silent.stderr) == (DONE, "", "")
    assert on_terminal(shared[1], "list", "none/") == ["no names in environment 1 begin with none/"]
    assert on_terminal(shared[1], "list", "--env", "815") == ["no names in environment 815"]


def test_an_empty_registry(new_cluster):
    only = new_cluster(1).start().wait_ready()[1]
    assert on_terminal(only, "env", "list") == ["no names or values in any environment"]


def piped(replica, words, reader):
    """Pipes the output of the command to `reader`. Returns the exit status of both, and the
    standard error of the command."""
    line = f'"$0" {words} --endpoint {url(replica)} | {reader}; echo "${{PIPESTATUS[*]}}"'
    shown = subprocess.run(["bash", "-c", line, clusters.COMMAND], capture_output=True, text=True,
                           timeout=40, check=False)
    return shown.stdout.splitlines(), shown.stderr


def test_a_reader_that_has_enough(shared, folder):
    lines = folder / "lines"
    lines.write_text("".join(f"put 'pipe/{i} {'x' * 900}' 3 {i}\n" for i in range(600)))
    assert callsign("batch", "--chunk", lines, endpoints=[shared[1]]).returncode == DONE
    assert callsign("list", "pipe/", endpoints=[shared[2]]).stdout.count("\n") == 600
    shown, errors = piped(shared[2], "list pipe/", "head -1")
    assert len(shown) == 2 and shown[1] == "0 0" and errors == ""
    assert piped(shared[2], "get nothing", "true")[0] == ["1 0"], "other failures stay"
    # An incomplete backup must not look complete.
    shown, errors = piped(shared[2], "snapshot save -", "head -c 10 >/dev/null")
    assert shown == [f"{FAILED} 0"] and "Broken pipe" in errors


def test_a_write_whose_result_is_lost(shared):
    """The write had an effect, so the exit status differs from that of a command without an effect.
    """
    with open("/dev/full", "w", encoding="ascii") as full:
        lost = subprocess.run([clusters.COMMAND, "put", "lost", "3", "42", "--endpoint",
                               url(shared[1])], stdout=full, stderr=subprocess.PIPE, text=True,
                              timeout=40, check=False)
    assert lost.returncode == UNKNOWN and "the change was made" in lost.stderr
    assert callsign("get", "lost", endpoints=[shared[1]]).returncode == DONE


def test_chunks(shared, folder):
    lines = folder / "lines"
    lines.write_text("".join(f"put k/{i} 3 {i}\n" for i in range(300)))
    too_long = callsign("batch", lines, endpoints=[shared[1]])
    assert too_long.returncode == USAGE and "line 129: " in too_long.stderr
    assert "--chunk" in too_long.stderr
    done = callsign("batch", lines, "--chunk", endpoints=[shared[1]])
    assert done.returncode == DONE and len(done.stdout.splitlines()) == 300
    assert len({line.split("\t")[2] for line in done.stdout.splitlines()}) == 3, "revisions"
    assert on_terminal(shared[1], "batch", lines, "--chunk")[-1].endswith("300 operations applied")
    # All lines are checked before the first one is sent.
    lines.write_text("put k/0 4 0\n" * 200 + "put k/0 x\n")
    wrong = callsign("batch", lines, "--chunk", endpoints=[shared[1]])
    assert wrong.returncode == USAGE and "line 201: " in wrong.stderr
    assert callsign("get", "k/0", endpoints=[shared[1]]).stdout.startswith("3\t0\t")
    # The first group remains applied, and the message says at which line to continue.
    lines.write_text("\n" + "put k/0 5 0\n" * 128 + "put k/1 5 1\nput k/2 5 2 --if-absent\n")
    refused = callsign("batch", lines, "--chunk", endpoints=[shared[1]])
    assert refused.returncode == REFUSED
    assert "line 131: name_taken" in refused.stderr
    assert "lines 130 to 131 were not applied, all before were" in refused.stderr
    assert callsign("get", "k/0", endpoints=[shared[1]]).stdout.startswith("5\t0\t")
    assert callsign("get", "k/1", endpoints=[shared[1]]).stdout.startswith("3\t1\t")
    assert callsign("batch", "--chunk", "/dev/null", endpoints=[shared[1]]).returncode == USAGE


@pytest.mark.parametrize("encode", [
    lambda text: "\ufeff" + text,
    lambda text: text.replace("\n", "\r\n"),
    lambda text: text.rstrip("\n"),
    lambda text: text.replace("put", "callsign put"),
    lambda text: text.replace("42", "42   # the new one"),
])
def test_batches_as_people_save_them(shared, folder, encode):
    lines = folder / "lines"
    lines.write_text(encode("put b/1 3 42\nget b/1\n"), encoding="utf-8", newline="")
    done = callsign("batch", lines, endpoints=[shared[1]])
    assert done.returncode == DONE, done.stderr
    assert [row.split("\t")[1::3] for row in done.stdout.splitlines()] == [["42", "b/1"]] * 2


def test_batches_that_cannot_be_read(shared, folder):
    lines = folder / "lines"
    lines.write_bytes("put u/1 3 42\n".encode("utf-16"))
    assert "UTF-16" in callsign("batch", lines, endpoints=[shared[1]]).stderr
    lines.write_bytes(b"# names\rput u/1 3 42\r")
    assert "CR" in callsign("batch", lines, endpoints=[shared[1]]).stderr
    # A name may begin with #.
    lines.write_text("put '#1' 3 42\nget #1\n")
    assert callsign("batch", lines, endpoints=[shared[1]]).stdout.count("3\t42\t") == 2


def test_a_token_from_a_pipe(shared):
    """As with <(pass show token): such a file can be read only once."""
    shown, errors = piped(shared[1], f"get pipe --token-file <(echo {TOKEN})", "cat")
    assert shown == [f"{NOT_FOUND} 0"] and "pipe is not registered" in errors


def test_a_profile(shared, folder):
    config = folder / "callsign" / "config"
    config.parent.mkdir()
    (config.parent / "token").write_text(TOKEN + "\r\n")
    config.write_text(f"[default]\nendpoint = {url(shared[1])}\n\n[second]   # of three\n"
                      f"endpoint = {url(shared[2])}\ntoken-file = 'token'\n")
    env = {"XDG_CONFIG_HOME": str(folder)}

    def replica(*arguments, **more):
        shown = callsign("status", "--json", *arguments, env={**env, **more})
        assert shown.returncode == DONE, shown.stderr
        return json.loads(shown.stdout)["id"]

    assert replica() == 1
    assert replica("--profile", "second") == 2
    assert replica(CALLSIGN_PROFILE="second") == 2
    assert replica("--endpoint", url(shared[3])) == 3
    assert replica(CALLSIGN_ENDPOINTS=url(shared[3])) == 3
    missing = callsign("status", "--profile", "third", env=env)
    assert missing.returncode == USAGE and "has no section [third]" in missing.stderr


def test_a_name_cannot_reorder_its_line(shared):
    """Bidirectional controls are escaped; letters that are written from right to left are not."""
    name, shown = "bidi/\u202egpj.\u2066\u05d0", "bidi/\\xE2\\x80\\xAEgpj.\\xE2\\x81\\xA6\u05d0"
    for words in (["put", name, "3", "1"], ["get", name], ["list", "bidi/"], ["history", name]):
        said = "\n".join(on_terminal(shared[1], *words))
        assert "\u202e" not in said and "\u2066" not in said, words
        assert shown in said or words[0] == "history", words
    as_json = callsign("get", name, "--json", endpoints=[shared[1]]).stdout
    assert "\u202e" not in as_json and json.loads(as_json)["name"] == name
    passed_on = callsign("history", name, "--json", endpoints=[shared[1]]).stdout
    assert "\u202e" not in passed_on and "\\u202e" in passed_on and json.loads(passed_on)
    assert callsign("remove", name, endpoints=[shared[1]]).returncode == DONE
    assert shown in callsign("get", name, endpoints=[shared[1]]).stderr
