"""Lists by folder, lists of linked values, and streams of keys: in HTTP, and in libcallsign, which
gives the same results with replicas that lack them."""

import base64
import itertools
import json
import subprocess
import urllib.parse

import pytest

import cluster as clusters
import watch
from command import url
from helpers.values import FULL, batch, set_op, start, write

pytestmark = pytest.mark.essential

PROGRAM = clusters.BUILD / "tests/client/values"
KEYS_ONLY = {"Callsign-Keys-Only": "1"}
# 1,366 keys. Some sort between a key and its links, and some have the greatest length.
KEYS = sorted({"".join(letters) for n in range(1, 6)
               for letters in itertools.product("!/aü", repeat=n)} | {"x" * 1023 + "/", "y" * 1024})
SELECTIONS = [("", "/"), ("a", "/"), ("a/", "/"), ("/", "//"), ("", "aü"), ("none", "/")]


def fill(replica, keys: list[str]) -> None:
    """Each value has the end of its key."""
    step = 16 if max(map(len, keys)) > 100 else 128
    for at in range(0, len(keys), step):
        ops = [set_op(key, key[-5:].encode()) for key in keys[at:at + step]]
        assert batch(replica, *ops).status == 200


def read_pages(replica, **query) -> list[list[dict]]:
    pages = []
    while True:
        page = replica.ask("GET", f"/api/values?{urllib.parse.urlencode(query)}").json()
        pages.append(page["values"])
        if "next" not in page:
            return pages
        query["cursor"] = page["next"]


def folder_of(key: str, prefix: str, separator: str) -> str | None:
    head, found, _ = key[len(prefix):].partition(separator)
    return prefix + head + separator if found else None


def select(mode: str, prefix: str, text: str) -> list[str]:
    keys = [key for key in KEYS if key.startswith(prefix)]
    if mode == "linked":
        return [key for key in keys if text in key or any(k.startswith(key + text) for k in keys)]
    groups = itertools.groupby(keys, lambda key: folder_of(key, prefix, text) or key)
    return [next(group) for _, group in groups]


def run_library(replica, *words: str) -> subprocess.CompletedProcess:
    return subprocess.run([PROGRAM, url(replica), *words], capture_output=True, encoding="utf-8",
                          check=False)


@pytest.mark.parametrize("mode", ["separator", "linked"])
def test_pages_of_any_size_give_the_same_list(new_cluster, mode):
    replica = start(new_cluster)[1]
    fill(replica, KEYS)
    assert write(replica, "%C3%BC" * 5 + "/?env_id=2", b"").status == 201
    for (prefix, text), limit in itertools.product(SELECTIONS, [3, 1000]):
        values = list(itertools.chain(*read_pages(replica, prefix=prefix, limit=limit,
                                                  **{mode: text})))
        assert [v["key"] for v in values] == select(mode, prefix, text)
        for v in values:
            folder = folder_of(v["key"], prefix, text) if mode == "separator" else None
            assert v.get("folder") == folder


def test_large_folders_take_one_page_and_searches_for_links_several(new_cluster):
    replica = start(new_cluster)[1]
    fill(replica, [f"{i % 2}/{i}" for i in range(20100)] + ["1/z", "1/z#"])
    [page] = read_pages(replica, separator="/", limit=2)
    assert [v["folder"] for v in page] == ["0/", "1/"]
    assert [len(page) for page in read_pages(replica, linked="#")] == [0, 0, 2]
    assert run_library(replica, "linked", "", "#").stdout == "1/z=1/z\n1/z#=1/z#\n"


@pytest.mark.parametrize(("count", "letter"), [(1000, "x"), (80, "\x1f")])
def test_long_folders_fit_one_page(new_cluster, count, letter):
    replica = start(new_cluster)[1]
    fill(replica, [f"{i:03}{letter * 1020}/" for i in range(count)])
    for keys_only in ("true", "false"):
        pages = read_pages(replica, separator="/", limit=count, keys_only=keys_only)
        assert [len(page) for page in pages] == [count]


def test_folders_with_many_escapes_end_a_page_early(new_cluster):
    replica = start(new_cluster)[1]
    keys = [f"{i:03}" + "\x01" * 1020 + "/" for i in range(500)]
    fill(replica, keys)
    assert len(read_pages(replica, separator="/", limit=1000)) > 1
    assert run_library(replica, "separator", "", "/").stdout.split() == [
        f"{key}={key[-5:]}" for key in keys]


def test_bad_selections_are_refused(new_cluster):
    replica = start(new_cluster)[1]
    assert replica.ask("GET", "/api/values?separator=a&linked=b").code == "bad_query"
    for mode in ("separator", "linked"):
        assert read_pages(replica, **{mode: "x" * 64}) == [[]]
        for text in ("", "x" * 65, "%00", "%ff", "a&key=a"):
            assert replica.ask("GET", f"/api/values?{mode}={text}").code == "bad_query"
        for text in ("", "x" * 65, "\udcff"):
            assert run_library(replica, mode, "", text).stderr == "bad_request"


def test_streams_with_and_without_contents_share_changes(new_cluster):
    replica = start(new_cluster)[1]
    write(replica, "old", b"abc")
    with (watch.Stream(replica.http_port, "values=true", headers=KEYS_ONLY) as keys,
          watch.Stream(replica.http_port, "values=true") as whole):
        pairs = [(keys.until("synced")[0], whole.until("synced")[0])]
        write(replica, "new", b"abc")
        pairs.append((next(keys), next(whole)))
    for short, full in pairs:
        assert full.data.pop("value") == "YWJj"
        assert short.data == full.data


def test_a_stream_of_keys_resumes_after_the_contents_are_gone(new_cluster):
    replica = start(new_cluster)[1]
    first, *later = [write(replica, "large", FULL).revision for _ in range(1100)]
    with watch.Stream(replica.http_port, "values=true", after=first) as whole:
        assert next(whole).kind == "reset"
    with watch.Stream(replica.http_port, "values=true", after=first, headers=KEYS_ONLY) as keys:
        for revision in later:
            event = next(keys)
            assert (event.kind, event.id, event.data["size"]) == ("set", revision, len(FULL))


def check_library(replica) -> None:
    fill(replica, KEYS)
    for mode, (prefix, text) in itertools.product(["separator", "linked"], SELECTIONS):
        done = run_library(replica, mode, prefix, text)
        assert (done.returncode, done.stderr) == (0, "")
        assert done.stdout.split() == [f"{key}={key[-5:]}" for key in select(mode, prefix, text)]

    # Whether "k" and "k!" are linked shows only on the second page of a plain list.
    fill(replica, ["k", "k!", "k#"] + [f"k!!{i}" for i in range(1100)])
    assert run_library(replica, "linked", "k", "#").stdout == "k=k\nk#=k#\n"

    write(replica, "w/1", FULL)
    line = [PROGRAM, url(replica), "watch", "w/", "w/2"]
    with subprocess.Popen(line, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "set w/1\n"
            batch(replica, {"op": "unset", "key": "w/1"}, set_op("w/2", FULL))
            assert process.stdout.read() == "unset w/1\nset w/2\n"
        finally:
            process.kill()


def test_library(new_cluster):
    check_library(start(new_cluster)[1])


RAW_PAGE = "application/vnd.callsign.values"


def read_raw_page(answer) -> dict:
    """Returns the page as it would be in JSON."""
    line, _, rest = answer.body.partition(b"\n")
    page = json.loads(line)
    for item in filter(None, page["values"]):
        assert "value" not in item
        item["value"] = base64.b64encode(rest[:item["size"]]).decode()
        rest = rest[item["size"]:]
    assert rest == b""
    return page


def test_a_raw_page_equals_the_page_in_json(new_cluster):
    replica = start(new_cluster)[1]
    contents = [b"", b"\n", b'{"env_id":1}', bytes(range(256)), FULL]
    for n in range(200):
        assert write(replica, f"k/{n % 7}/{n}", contents[n % len(contents)]).status == 201
    for query in "limit=1000", "limit=3&ids=string", "prefix=k/&separator=/", "prefix=none":
        target = f"/api/values?{query}"
        while target:
            plain = replica.ask("GET", target)
            raw = replica.ask("GET", target, None, {"Accept": f"{RAW_PAGE}, application/json"})
            assert raw.headers["Content-Type"] == RAW_PAGE
            assert plain.headers["Vary"] == raw.headers["Vary"] == "Accept"
            assert read_raw_page(raw) == plain.json()
            cursor = plain.json().get("next")
            target = cursor and f"/api/values?{query}&cursor={cursor}"

    for query, accept in [("keys_only=true", RAW_PAGE), ("", "*/*"), ("", f"{RAW_PAGE};q=0.0, */*"),
                          ("", f"{RAW_PAGE}2")]:
        answer = replica.ask("GET", f"/api/values?{query}", None, {"Accept": accept})
        assert answer.headers["Content-Type"] == "application/json"
    answer = replica.ask("GET", "/api/values", None, {"Accept": f"*/*;q=0, {RAW_PAGE} ; q=0.5"})
    assert answer.headers["Content-Type"] == RAW_PAGE


def test_a_raw_lookup_equals_the_lookup_in_json(new_cluster) -> None:
    replica = start(new_cluster)[1]
    contents = [b"", b"\n", b'{"env_id":1}', bytes(range(256)), FULL]
    for n, data in enumerate(contents):
        assert write(replica, str(n), data).status == 201

    def look_up(keys: list[str], accept: str, query: str = ""):
        return replica.ask("POST", f"/api/lookup/values{query}", {"keys": keys}, {"Accept": accept})

    for keys in ["none"], ["0"], ["3", "none", "0", "1", "2", "4", "3"], ["4", "none"] * 64:
        for query in "", "?ids=string", "?consistency=stale":
            plain = look_up(keys, "application/json", query)
            raw = look_up(keys, RAW_PAGE, query)
            assert raw.headers["Content-Type"] == RAW_PAGE
            assert plain.headers["Vary"] == raw.headers["Vary"] == "Accept"
            assert read_raw_page(raw) == plain.json()

    for accept in ("*/*", "application/*", f"x{RAW_PAGE}", f"{RAW_PAGE}+json", f"{RAW_PAGE} x",
                   f"{RAW_PAGE};q=0", f"{RAW_PAGE};aq=1; Q=0.000, */*;q=1", f"{RAW_PAGE};q=",
                   f"a/b;c={RAW_PAGE}", f'a/b;c="\\",{RAW_PAGE},"', '"\\', ",;"):
        assert look_up(["1"], accept).headers["Content-Type"] == "application/json", accept
    for accept in (RAW_PAGE.upper(), f"{RAW_PAGE}2,{RAW_PAGE}", f"{RAW_PAGE};aq=0",
                   f"a/b;q=0 , {RAW_PAGE} ;q=0.001", f'{RAW_PAGE};a=";q=0", a/b;q=0'):
        assert look_up(["1"], accept).headers["Content-Type"] == RAW_PAGE, accept
    refused = look_up([], RAW_PAGE)
    assert refused.headers["Content-Type"] == "application/problem+json"
    assert refused.json()["code"] == "bad_json"
