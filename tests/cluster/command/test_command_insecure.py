"""The command never sends a token without encryption to another machine, unless an option allows
it."""

import json

import pytest

import cluster as clusters
from command import DONE, USAGE

# Runs in a separate network namespace with one address other than loopback. A server there records
# what it receives, and answers like a replica. Prints how each command ended and what the server
# received.
SCENE = r"""
import json, os, socket, subprocess, sys, threading
hosts = sys.argv[1]
for words in (["link", "set", "lo", "up"], ["address", "add", "192.0.2.1/32", "dev", "lo"]):
    subprocess.run(["ip", *words], check=True)
subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
BODY = b'{"node_id":1,"process_id":2,"name":"n","env_id":1,"revision":3}'
came = []

def serve(listener):
    while True:
        connection = listener.accept()[0]
        came.append("")
        connection.settimeout(5)
        try:
            came[-1] = connection.recv(65536).decode("latin-1")
            connection.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
                               % len(BODY) + BODY)
        except OSError:
            pass
        connection.close()

listener = socket.create_server(("0.0.0.0", 8101))
threading.Thread(target=serve, args=(listener,), daemon=True).start()
clean = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
told = []
for words, more in json.loads(sys.argv[2]):
    came.clear()
    ran = subprocess.run(words, env={**clean, **more}, capture_output=True, text=True, timeout=30)
    told.append([ran.returncode, ran.stdout + ran.stderr, list(came)])
print(json.dumps(told))
"""
TOKEN = "s3cret-t0ken"

PROGRAM = r"""#include <callsign.h>
#include <stddef.h>
#include <stdio.h>
int main(int argc, char **argv) {
    struct callsign_config config = {.size = sizeof(config), .endpoints = (const char **)argv + 1,
        .endpoints_count = argc - 1, .token = "s3cret-t0ken"};
    struct callsign_get get = {.env_id = 1, .name = "n"};
    struct callsign *c; struct callsign_answer a; char why[CALLSIGN_MESSAGE_MAX];
    SETTING;
    if (callsign_new(&config, why, &c) != CALLSIGN_DONE) return puts(why), 2;
    callsign_get(c, &get, &a);
    return printf("%s %s\n", a.code, a.message), a.result;
}
"""


@pytest.fixture
def scene(folder):
    """Runs commands in this namespace. Returns the exit status, the output, and what the server
    received."""
    if clusters.run("unshare", "--net", "--mount", "true").returncode != 0:
        pytest.skip("a network and mounts of one's own take root")
    (folder / "hosts").write_text("127.0.0.1 localhost here.example\n192.0.2.1 there.example\n"
                                  "192.0.2.1 both.example\n127.0.0.1 both.example\n")
    (folder / "token").write_text(TOKEN + "\n")

    def run(*commands, program=clusters.COMMAND):
        commands = [(f"{program} {words}".split(), more) for words, more in commands]
        ran = clusters.run("unshare", "--net", "--mount", "python3", "-c", SCENE, folder / "hosts",
                           json.dumps(commands))
        assert ran.returncode == 0, ran.stderr
        return json.loads(ran.stdout)

    run.token = f"--token-file {folder / 'token'}"
    return run


def test_a_token_stays_on_this_machine(scene):
    there = "--endpoint http://there.example:8101"
    for status, shown, came in scene(
            (f"get n {there} {scene.token}", {}),
            (f"put n 1 2 {there} {scene.token}", {}),
            (f"watch n {there} {scene.token}", {}),
            (f"get n --endpoint there.example:8101 {scene.token}",
             {"CALLSIGN_INSECURE_TOKEN": "no"}),
            (f"get n --endpoint http://192.0.2.1:8101 {scene.token}", {})):
        assert status == USAGE and came == [], (shown, came)
        assert "https://" in shown and "--insecure-token" in shown


def test_doctor_keeps_the_token_secret_too(scene):
    (_, shown, came), = scene((f"doctor --endpoint http://there.example:8101 {scene.token}", {}))
    assert came == [] and "\tinsecure_token\t" in shown and "https://there.example:8101" in shown


def test_what_may_be_sent(scene):
    there = "--endpoint http://there.example:8101"
    for status, shown, came in scene(
            (f"get n {there} {scene.token} --insecure-token", {}),
            (f"get n {there} {scene.token}", {"CALLSIGN_INSECURE_TOKEN": "yes"}),
            (f"get n {scene.token}", {}),
            (f"get n --endpoint here.example:8101 {scene.token}", {}),
            # Only one of the two addresses may get the token.
            (f"get n --endpoint both.example:8101 {scene.token}", {}),
            # If one endpoint may not get the token, the other one is used.
            (f"get n {there} --endpoint localhost:8101 {scene.token}", {})):
        assert status == DONE and len(came) == 1, (shown, came)
        assert f"Authorization: Bearer {TOKEN}\r\n" in came[0]
    (status, _, came), = scene((f"get n {there}", {}))
    assert status == DONE and "Authorization" not in came[0], "without a token all is as it was"


def test_an_authority_means_https(scene, folder):
    """Also for a URL without a scheme, and if the authority or the endpoint is not given as an
    option."""
    ca = folder / "ca.crt"
    clusters.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                 "-nodes", "-keyout", folder / "ca.key", "-out", ca, "-subj", "/CN=a")
    for _, shown, came in scene(
            (f"get n --endpoint 127.0.0.1:8101 --ca {ca} {scene.token}", {}),
            (f"get n --ca {ca} {scene.token}", {}),
            (f"get n {scene.token}", {"CALLSIGN_CA": str(ca)}),
            (f"get n --ca {ca} {scene.token}", {"CALLSIGN_ENDPOINTS": "there.example:8101"}),
            program=f"{clusters.COMMAND} --timeout 2"):  # there is no handshake
        assert came and all(c.startswith("\x16\x03") for c in came), (shown, came)
    (status, shown, came), = scene(
        (f"get n --endpoint http://127.0.0.1:8101 --ca {ca} {scene.token}", {}))
    assert status == DONE and came[0].startswith("GET ") and "warning" in shown


def test_programs_of_the_library(scene, folder):
    """Programs that were built with the last release still work: their configuration ends before
    `insecure_token`."""
    libraries = clusters.BUILD.resolve() / ".libs"
    if "-fsanitize" in (clusters.BUILD / "config.log").read_text(errors="replace"):
        pytest.skip("the program is not built with sanitizers")
    (folder / "program.c").write_text(PROGRAM)
    released = "config.size = offsetof(struct callsign_config, insecure_token)"
    for setting, host, sends in (("config.insecure_token = false", "there.example", False),
                                 ("config.insecure_token = true", "there.example", True),
                                 (released, "there.example", True)):
        built = clusters.run("cc", "-Wall", "-Werror", f"-DSETTING={setting}",
                             folder / "program.c", f"-I{clusters.TOP / 'client'}",
                             libraries / "libcallsign.so", f"-Wl,-rpath,{libraries}",
                             "-o", folder / "program")
        assert built.returncode == 0, built.stderr
        (status, shown, came), = scene((f"http://{host}:8101", {}), program=folder / "program")
        if sends:
            assert status == DONE and f"Authorization: Bearer {TOKEN}\r\n" in came[0], shown
        else:
            assert status == USAGE and came == [] and shown.startswith("insecure_token "), shown
