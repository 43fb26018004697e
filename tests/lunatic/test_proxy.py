"""deploy/haproxy/node.cfg, the proxy beside a node, without nodes."""

import concurrent.futures
import urllib.parse

import api
import cluster as clusters


def ask_all(url, method, bodies, headers=None):
    """Sends the requests at the same time, and returns their status codes in order."""
    port = urllib.parse.urlsplit(url).port

    def ask(body):
        with api.Api(port, timeout=30) as one:
            target = "/api/registry" if body else "/api/registry/known"
            return one.request(method, target, body, headers).status
    with concurrent.futures.ThreadPoolExecutor(len(bodies)) as pool:
        return list(pool.map(ask, bodies))


def put_bodies(names):
    return [{"name": name, "node_id": 1, "process_id": 1} for name in names]


def test_a_hung_replica_is_asked_once_for_a_write(cluster, proxy):
    """Reads are repeated on the next replica; a write gets 504, because it may have arrived.
    HAProxy can change its order between two rounds, but six requests contain a whole round."""
    assert ask_all(proxy, "POST", put_bodies(["known"])) == [201]
    hung, healthy = cluster.followers()
    hung.pause()
    assert ask_all(proxy, "GET", [None] * 6) == [200] * 6
    hung.resume()
    clusters.eventually("all replicas answer", lambda: len(served_by(proxy)) == 3)

    names = "abcdef"
    hung.pause()
    written = ask_all(proxy, "POST", put_bodies(names))
    found = [healthy.ask("GET", f"/api/registry/{name}").status for name in names]
    hung.resume()
    assert set(zip(written, found, strict=True)) == {(201, 200), (504, 404)}


def served_by(url):
    """The replicas that answer six requests."""
    with api.Api(urllib.parse.urlsplit(url).port) as one:
        return {one.request("GET", "/version").headers["Callsign-Served-By"] for _ in range(6)}


def test_web_pages_are_refused(proxy):
    assert ask_all(proxy, "GET", [None], {"Origin": "http://example.org"}) == [403]
