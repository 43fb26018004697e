"""callsign batch: applies all operations of a file or of standard input, or none."""

import json
import subprocess

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, UNAVAILABLE, USAGE, callsign, url


def batch(replica, text, *arguments):
    return subprocess.run([clusters.COMMAND, "batch", *arguments, "--endpoint", url(replica)],
                          input=text, capture_output=True, text=True, timeout=40, check=False)


def test_all_at_one_revision(shared):
    first = batch(shared[1], r"""
# names with blanks, quotes and a hyphen
put 'b <x> 1' 3 42 --if-absent
  put "b \"2\"" 3 43
put b\ 3 3 44 --env 18446744073709551615
get b-none
put -- --b4 3 45
""")
    assert (first.returncode, first.stderr) == (DONE, "")
    rows = [line.split("\t") for line in first.stdout.splitlines()]
    revision = rows[0][2]
    assert rows == [["3", "42", revision, "1", "b <x> 1"], ["3", "43", revision, "1", 'b "2"'],
                    ["3", "44", revision, str(2**64 - 1), "b 3"], ["-", "-", "-", "1", "b-none"],
                    ["3", "45", revision, "1", "--b4"]]
    assert callsign("get", "b 3", "--env", 2**64 - 1, endpoints=[shared[2]]).returncode == DONE
    second = batch(shared[2], "remove b\\ 3\nput x 1 1 --env 1\nget 'b 3' --if-owner 3:44\n",
                   "--env", str(2**64 - 1), "--json", "-")
    assert second.returncode == REFUSED
    answer = json.loads(second.stdout)
    assert answer["code"] == "batch_refused" and answer["message"].startswith("line 3: ")
    assert callsign("get", "b 3", "--env", 2**64 - 1, endpoints=[shared[3]]).returncode == DONE


def test_from_a_file(shared, folder):
    lines = folder / "lines"
    lines.write_text("put f1 3 1\nput f2 3 2\nremove f3\n", encoding="utf-8")
    done = callsign("batch", lines, "--json", endpoints=[shared[1]])
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert [r["outcome"] for r in results] == ["done", "done", "not_found"]
    assert results[0]["created"] and results[1]["entry"]["process_id"] == 2
    lines.write_text("put f1 3 7\n\nput f2 3 2 --if-absent\n", encoding="utf-8")
    refused = callsign("batch", lines, endpoints=[shared[2]])
    assert refused.returncode == REFUSED and "line 3: name_taken" in refused.stderr
    assert refused.stdout.split("\t")[1] == "2", "the entry in the way"
    assert callsign("get", "f1", endpoints=[shared[3]]).stdout.split("\t")[1] == "1"
    assert callsign("batch", folder / "none", endpoints=[shared[1]]).returncode == USAGE


@pytest.mark.parametrize("line, why", [
    ("frob n", "is no command"),
    ("list", "put, get and remove"),
    ("put n 1", "takes exactly"),
    ("put n 1 x", "PROCESS_ID 'x'"),
    ("put n 1 2 --json", "does not take --json"),
    ("put n 1 2 --endpoint h:1", "does not take --endpoint"),
    ("put n 1 2 --if-owner 1:1", "does not take --if-owner"),
    ("get n --if-absent", "does not take --if-absent"),
    ("get n --help", "put, get and remove"),
    ("put 'n 1 2", "no end"),
    ("put '' 1 2", "a name is 1 to 1024 bytes"),
    (" ".join("x" * 20), "too many words"),
    ("get a\0b", "NUL"),
    ("get n\n" * 128, "up to 128"),
])
def test_an_invalid_file_is_not_sent(shared, line, why):
    done = batch(shared[1], f"put wrong 1 1\n{line}\n")
    assert done.returncode == USAGE and why in done.stderr, done.stderr
    assert callsign("get", "wrong", endpoints=[shared[1]]).returncode == NOT_FOUND


def test_a_file_that_is_missing(shared, folder):
    path = folder / "missing"
    refused = batch(shared[1], "", path)
    assert (refused.returncode, refused.stdout) == (USAGE, "")
    assert refused.stderr == f"callsign: {path}: No such file or directory\n"
    assert json.loads(batch(shared[1], "", path, "--json").stdout)["code"] == "bad_request"


def test_without_anything(shared):
    assert batch(shared[1], "\n# nothing\n").returncode == USAGE
    nobody = subprocess.run([clusters.COMMAND, "batch", "--endpoint", "127.0.0.1:1"],
                            input="put n 1 1\n", capture_output=True, text=True, timeout=40,
                            check=False)
    assert nobody.returncode == UNAVAILABLE


def test_a_check_for_absence(shared):
    lines = "value get once --if-absent\nvalue set once x\n"
    done = batch(shared[1], lines, "--json")
    assert (done.returncode, done.stdout.splitlines()[0]) == (DONE, '{"outcome":"done"}')
    assert batch(shared[1], lines).returncode == REFUSED


@pytest.mark.parametrize("word", [
    r'"a\nb\\c\"d\$e\`"', r"'a\'\''b'", r"a\ b\n", "''", "'one\n# two'", '"a\\\nb"', "a\\\nb",
    "\\\n  a", "a#b # it's a comment \\", "'#a'", "\"$'\"",
])
def test_quoting_is_that_of_the_shell(shared, word):
    assert batch(shared[1], f"value set quoted {word}\nget n\n").returncode == DONE
    stored = callsign("value", "get", "quoted", endpoints=[shared[1]]).stdout
    assert stored == clusters.run("sh", "-c", f"printf %s {word}").stdout


@pytest.mark.parametrize("key_size, size", [(4, 32768), (4, 600), (1024, 500)])
def test_chunks_fit_into_a_request(shared, key_size, size):
    lines = "".join(f"value set {n:0{key_size}} {'x' * size}\n" for n in range(130))
    done = batch(shared[1], lines, "--chunk")
    assert (done.returncode, len(done.stdout.splitlines())) == (DONE, 130), done.stderr


@pytest.mark.parametrize("words", ["'' x", "k " + "x" * 32769, "k a '#b'", r"k $'\n'"], ids=len)
def test_all_chunks_are_checked_first(shared, words):
    done = batch(shared[1], "value set early 'a\nb'\n" * 200 + f"value set {words}", "--chunk")
    assert done.returncode == USAGE and "line 401: " in done.stderr
    assert callsign("value", "get", "early", endpoints=[shared[1]]).returncode == NOT_FOUND
