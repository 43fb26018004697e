"""All clients use values through a real HAProxy that changes requests and responses."""

import contextlib
import subprocess

import drivers
import pytest
from lock_scene import LONG_TTL_S, LockScene

import api
import cluster as clusters

TEXT = "a" * 100
COMPRESS = "compression algo gzip"
PROXIES = {
    "compresses": [COMPRESS],
    "compresses_and_drops_the_tag": [
        COMPRESS, "http-request set-var(txn.codings) req.fhdr(Accept-Encoding)",
        "http-response del-header ETag if { var(txn.codings) -m sub gzip }"],
    "weakens_the_tag": [r"http-response replace-header ETag (.*) 'W/\1'"],
    "extends_the_tag": [r"""http-response replace-header ETag '(.*)"' '\1-gzip"'"""],
    "adds_a_charset": [r"http-response replace-header Content-Type (.*) '\1; charset=utf-8'"],
}

pytestmark = pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.SMALL])


class ProxyScene(LockScene):
    def start_holder(
        self, client: str, rules: list[str], timeout_s: int = clusters.WAIT_S
    ) -> drivers.Locker:
        port = clusters.free_port()
        lines = ["global", "maxconn 100", "nbthread 1", "defaults", "mode http",
                 "timeout connect 5s", "timeout client 100s", "timeout server 100s",
                 "listen callsign", f"bind {api.HOST}:{port}", *rules,
                 f"server one {api.HOST}:{self.replica.http_port}"]
        path = self.folder / "haproxy.cfg"
        path.write_text("\n".join(lines) + "\n")
        proxy = self.stack.enter_context(subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", path]))
        self.stack.callback(proxy.kill)

        def listens() -> bool:
            with contextlib.suppress(api.NotSent), api.Api(port) as connection:
                return connection.request("GET", "/livez").status == 200
            return False

        clusters.eventually("the proxy listens", listens)
        env = self.environment(timeout_s) | {"CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{port}",
                                             "CALLSIGN_FIXED_ENDPOINTS": "1"}
        locker = drivers.Locker(client, env, self.folder / "locker", LONG_TTL_S)
        self.stack.enter_context(locker).lock("a")
        locker.save("a", TEXT)
        return locker


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield ProxyScene(stack, folder)


@pytest.mark.parametrize("proxy", PROXIES)
def test_a_value_keeps_its_bytes_and_revision(scene, client, proxy):
    locker = scene.start_holder(client, PROXIES[proxy])
    revision = scene.ask("GET", "/api/values/a").headers["ETag"].strip('"')
    locker.tell("load", "a")
    assert locker.expect("loaded", "a") == [revision, TEXT]


def test_encoded_bytes_are_not_taken_for_the_value(scene, client):
    rule = "http-response set-header Content-Encoding x if { res.hdr(Content-Type) -m sub octet }"
    locker = scene.start_holder(client, [rule], timeout_s=4)
    locker.tell("load", "a")
    locker.expect("unloaded", "a")


def test_an_overtaken_change_that_times_out_names_the_cause(scene, client):
    silence = f"http-request tarpit if {{ req.hdr(Callsign-Sequence) -m str {2**52} }}"
    locker = scene.start_holder(client, [silence], timeout_s=4)
    target = f"/api/values/a?lock=a&token={scene.tickets('a')[0]['token']}"
    scene.replica.ask("PUT", target, b"", {"Callsign-Sequence": str(2**52)})
    locker.tell("save", "a", "late")
    assert "give this writer its own lock" in " ".join(locker.expect("unsaved", "a"))
