"""Variables that nearly match those of the command or the daemon."""

import contextlib
import http.server
import re
import socket
import ssl
import threading

import pytest

import api
import cluster as clusters
from command import DONE, UNAVAILABLE, USAGE, callsign, on_terminal, url


@pytest.fixture
def replica(shared):
    return wait_identified(shared[1])


def warnings(env):
    """Returns {variable: suggestion} from both programs."""
    said = callsign("--version", env=env).stderr
    said += callsign("--check-config", env=env, program=clusters.DAEMON).stderr
    assert "secret" not in said
    return dict(re.findall(r"(\w+) is ignored: did you mean (\w+)", said))


def test_both_programs_suggest_the_right_name():
    meant = {"CALLSIGN_ENDPOINT": "CALLSIGN_ENDPOINTS", "CALSIGN_PROFILE": "CALLSIGN_PROFILE",
             "callsign_ca": "CALLSIGN_CA", "CALLSIGN_TOKENFILE": "CALLSIGN_TOKEN_FILE",
             "CALLSIGN_DATADIR": "CALLSIGN_DATA_DIR", "CALLSIGND_PEER": "CALLSIGN_PEER"}
    assert warnings(dict.fromkeys(meant, "secret")) == meant


def test_our_own_variables_and_those_of_kubernetes_cause_no_warning():
    names = {f"CALLSIGN{service}_{part}" for service in ("", "_HTTP", "_PEER", "_PEERS")
             for part in ("PORT", "SERVICE_HOST", "SERVICE_PORT_HTTP", "PORT_8101_TCP_ADDR")}
    names |= {"CALLSIGN_CI", "CALLSIGN_ENDPOINTS_B", "CALLSIGN_ENDPOINTS2"}
    names |= {"CALLSIGN_ENDPOINT1", "CALLSIGN_ENDPOINT_B"}
    for pattern in ("src/daemon/*.def", "command/**/*.[ch]", "client/go/*.go", "lunatic/*/src/*.rs",
                    "deploy/systemd/*.service", "deploy/helm/**/*.yaml", "tests/lib/*.py"):
        for path in clusters.TOP.glob(pattern):
            names.update(re.findall(r"\bCALLSIGN_\w+", path.read_text(encoding="utf-8")))
    assert {"CALLSIGN_TOKENS", "CALLSIGN_LOCK", "CALLSIGN_APP", "CALLSIGN_BUILDDIR"} <= names
    assert warnings({name: name for name in names}) == {}


@pytest.fixture
def other(new_cluster):
    """The replica of another cluster."""
    return start_identified(new_cluster(1, name="other"))


def start_identified(cluster):
    return wait_identified(cluster.start().wait_ready()[1])


def wait_identified(replica):
    clusters.eventually("it has an identity", lambda: replica.state()["identity"])
    return replica


def write_profiles(folder, text):
    """Returns the variables that select the file."""
    (folder / "callsign").mkdir(exist_ok=True)
    (folder / "callsign/config").write_text(text)
    return {"XDG_CONFIG_HOME": str(folder)}


@pytest.fixture
def profiles(shared, replica, other, tmp_path):
    """[default] and [second] have one replica each of the same cluster, and [other] has another."""
    text = (f"endpoint = {url(replica)}\n[second]\nendpoint = {url(shared[2])}\n"
            f"[other]\nendpoint = {url(other)}\n")
    return write_profiles(tmp_path, text)


def check_removes(replica, run):
    """`run` takes the words of a removal, which must reach the cluster of `replica`."""
    assert callsign("value", "set", "old", "v", endpoints=[replica]).returncode == DONE
    done = run("value", "remove", "--prefix", "old")
    assert (done.returncode, done.stdout) == (DONE, "1\n"), done
    return done


def check_accepted(replica, env):
    return check_removes(replica, lambda *words: callsign(*words, env=env))


def check_refused(env):
    done = callsign("env", "remove", 9, env=env)
    assert done.returncode == USAGE, env
    assert "nothing was changed" in done.stderr


def as_job(options, env, *settings):
    """Returns a function that runs the command under `run`, with more variables in `settings`."""
    job = ["env", *settings, clusters.COMMAND]
    return lambda *words: callsign("run", "clean", *options, "--", *job, *words, env=env)


@pytest.mark.parametrize("variable", ["CALLSIGN_ENDPOINT", "CALLSIGN_PROFIL"])
def test_destructive_commands_are_refused(replica, other, profiles, variable):
    env = profiles | {variable: url(other) if variable == "CALLSIGN_ENDPOINT" else "other"}
    assert callsign("value", "set", "k", "v", env=env).returncode == DONE
    for line in ("env remove 1", "value remove --prefix k", "node down 1", "node sweep shop",
                 "member remove 2", "snapshot restore file --replace"):
        done = callsign(*line.split(), env=env)
        assert done.returncode == USAGE and f"because {variable} " in done.stderr, line
    assert callsign("value", "get", "k", env=env).stdout == "v"
    assert callsign("env", "remove", 1, env=env, endpoints=[replica]).stdout == "0\n"


def test_another_cluster_is_recognized_in_each_form(other, profiles):
    down = f"{api.HOST}:{clusters.free_port()}"
    for value in (url(other).removeprefix("http://"), url(other) + "/api/registry?name=a",
                  url(other).replace(api.HOST, "localhost"), f"{down}, {url(other)}"):
        check_refused(profiles | {"CALLSIGN_ENDPOINT": value})


def test_clusters_with_tokens_and_different_cas_are_told_apart(new_cluster, tmp_path):
    own, foreign = (new_cluster(1, name=name).secure() for name in ("own", "foreign"))
    first, second = start_identified(own), start_identified(foreign)
    (tmp_path / "token").write_text(first.access.token)
    env = write_profiles(tmp_path, f"endpoint = {url(first)}\nca = {own.certs}/ca.crt\n"
                                   f"token-file = {tmp_path}/token\n")
    for value in url(second), url(second).removeprefix("https://"):
        check_refused(env | {"CALLSIGN_ENDPOINT": value})
    by_name = url(first).replace(api.HOST, "localhost")
    assert callsign("env", "remove", 9, env=env | {"CALLSIGN_ENDPOINT": by_name}).returncode == DONE


@contextlib.contextmanager
def recording_proxy(folder, identity):
    """Imitates a proxy that asks for a client certificate. Yields its URL, and a list that gets
    the headers and the certificate of each request."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self):
            requests.append((self.headers, self.connection.getpeercert()))
            self.send_response(200)
            self.send_header("Callsign-Cluster", identity)
            self.end_headers()

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder / "ca.crt")
    context.load_cert_chain(folder / "http.crt", folder / "http.key")
    context.verify_mode = ssl.CERT_OPTIONAL
    with http.server.HTTPServer((api.HOST, 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://{api.HOST}:{server.server_port}", requests
        finally:
            server.shutdown()


def test_the_misspelt_address_gets_no_credentials(new_cluster, tmp_path):
    own = new_cluster(1, name="own").secure()
    first = start_identified(own)
    (tmp_path / "token").write_text(first.access.token)
    env = write_profiles(tmp_path, f"endpoint = {url(first)}\nca = {own.certs}/ca.crt\n"
                                   f"cert = {own.certs}/replica-1.crt\n"
                                   f"key = {own.certs}/replica-1.key\n"
                                   f"token-file = {tmp_path}/token\n")
    with recording_proxy(own.certs, "b" * 32) as (named, at_named):
        check_refused(env | {"CALLSIGN_ENDPOINT": named.replace("://", "://user:password@")})
    [(headers, certificate)] = at_named
    assert "Authorization" not in headers
    assert certificate is None


def test_the_default_cluster_is_recognized_through_its_cached_members(new_cluster, other, tmp_path):
    own = new_cluster(3, name="own").start().wait_healthy()
    given, remaining = map(wait_identified, own.followers())
    env = write_profiles(tmp_path, f"endpoint = {url(given)}\n")
    env["CACHE_DIRECTORY"] = str(tmp_path)

    def has_cached_all():
        assert callsign("value", "set", "k", "v", env=env).returncode == DONE
        saved = "".join(file.read_text() for file in tmp_path.glob("callsign/members/*"))
        return all(f":{replica.http_port}" in saved for replica in own)

    clusters.eventually("the members are cached", has_cached_all)
    given.kill()
    check_refused(env | {"CALLSIGN_ENDPOINT": url(other)})
    check_accepted(remaining, env | {"CALLSIGN_ENDPOINT": url(remaining)})


def test_a_replica_that_has_not_joined_is_passed_over(new_cluster, replica, other, tmp_path):
    waiting = new_cluster(3, name="waiting")[1]
    waiting.start()
    clusters.eventually("it responds", lambda: waiting.state().get("id"))
    assert waiting.state()["identity"] is None
    env = write_profiles(tmp_path, f"endpoint = {url(waiting)},{url(replica)}\n")
    done = callsign("env", "remove", 9, env=env | {"CALLSIGN_ENDPOINT": url(replica)})
    assert done.returncode == DONE, done
    check_refused(env | {"CALLSIGN_ENDPOINT": url(other)})


def test_an_unreachable_default_cluster_is_reported_as_such(other, tmp_path):
    env = write_profiles(tmp_path, f"endpoint = {api.HOST}:{clusters.free_port()}\n")
    done = callsign("env", "remove", 9, env=env | {"CALLSIGN_ENDPOINT": url(other)})
    assert done.returncode == UNAVAILABLE, done


def test_a_harmless_misspelling_prevents_no_removal(replica):
    for other in ({"CALLSIGN_ENDPOINT": url(replica)}, {"CALLSIGN_ENDPOINT": ""},
                  {"CALLSIGN_CERTS": "file"}):
        env = {"CALLSIGN_ENDPOINTS": url(replica), **other}
        assert callsign("env", "remove", 1, env=env).returncode == DONE


def test_a_script_may_keep_one_of_the_endpoints_in_its_own_variable(replica):
    address = url(replica).removeprefix("http://")
    env = {"CALLSIGN_ENDPOINTS": f"{address},{address}"}
    for path in ("", "/", "/api"):
        done = callsign("env", "remove", 1, env=env | {"CALLSIGN_ENDPOINT": url(replica) + path})
        assert (done.returncode, done.stderr) == (DONE, "")
    for part in (address[:-1], address[1:], "http://"):
        done = callsign("--version", env=env | {"CALLSIGN_ENDPOINT": part})
        assert "CALLSIGN_ENDPOINT is ignored" in done.stderr, part


def test_a_correctly_spelt_variable_decides(shared, replica, other, profiles):
    for right in {"CALLSIGN_ENDPOINTS": url(replica)}, {"CALLSIGN_PROFILE": "second"}:
        for wrong in ({"CALLSIGN_ENDPOINT": url(shared[3])}, {"CALLSIGN_ENDPOINT": url(other)},
                      {"CALLSIGN_PROFIL": "other"}):
            assert "is ignored" in check_accepted(replica, profiles | right | wrong).stderr


def test_a_variable_may_lead_to_the_default_cluster(shared, replica, other, profiles):
    first, second = url(replica), url(shared[2])
    for value in (first, second, second.removeprefix("http://") + "/", second + "/api",
                  second.replace(api.HOST, "localhost"), f"{url(other)}, {second}"):
        check_accepted(replica, profiles | {"CALLSIGN_ENDPOINT": value})
    for name in "default", "second":
        check_accepted(replica, profiles | {"CALLSIGN_PROFIL": name})


def test_a_variable_without_an_address_prevents_no_removal(replica, profiles):
    for value in "http://", "file:///", ",":
        check_accepted(replica, profiles | {"CALLSIGN_ENDPOINT": value})
    check_accepted(replica, profiles | {"CALLSIGN_PROFIL": "absent"})


def test_a_silent_address_protects_the_default_cluster(replica, other, profiles):
    assert callsign("value", "set", "kept", "v", env=profiles).returncode == DONE
    other.kill()
    with socket.create_server((api.HOST, 0)) as listener:
        silent = f"{api.HOST}:{listener.getsockname()[1]}"
        for wrong in ({"CALLSIGN_ENDPOINT": url(other)}, {"CALLSIGN_ENDPOINT": silent},
                      {"CALLSIGN_ENDPOINT": ",".join([url(other)] * 40)},
                      {"CALLSIGN_PROFIL": "other"}):
            done = callsign("value", "remove", "--prefix", "kept", env=profiles | wrong)
            assert done.returncode == USAGE, done
            assert "may lead to another cluster" in done.stderr
    assert callsign("value", "get", "kept", endpoints=[replica]).stdout == "v"


def test_a_silent_address_may_belong_to_the_default_cluster(new_cluster, tmp_path):
    own = new_cluster(3, name="own").start().wait_healthy()
    given, failed = own.followers()
    failed.kill()
    balancer = f"{api.HOST}:{clusters.free_port()}"
    env = write_profiles(tmp_path, f"endpoint = {url(given)},http://{balancer}\n")
    for value in url(failed) + "/api", url(failed).removeprefix("http://"), balancer:
        check_accepted(given, env | {"CALLSIGN_ENDPOINT": value})
    done = callsign("member", "remove", failed.id, env=env | {"CALLSIGN_ENDPOINT": url(failed)})
    assert done.returncode == DONE, done


def test_an_option_of_the_enclosing_run_decides(replica, other, profiles):
    for options in ["--endpoint", url(replica)], ["--profile", "second"]:
        for wrong in {"CALLSIGN_ENDPOINT": url(other)}, {"CALLSIGN_PROFIL": "other"}:
            check_removes(replica, as_job(options, profiles | wrong))


def test_a_job_need_not_read_the_profile_that_a_variable_names(replica, profiles, tmp_path):
    env = profiles | {"CALLSIGN_PROFIL": "second"}
    check_removes(replica, as_job(["--profile", "second"], env, f"XDG_CONFIG_HOME={tmp_path}/none"))


def test_a_job_may_have_its_own_file_for_the_cluster_of_its_lock(replica, other, profiles):
    setting = f"XDG_CONFIG_HOME={profiles['XDG_CONFIG_HOME']}"
    for named in replica, other:
        env = {"CALLSIGN_ENDPOINT": url(named)}
        check_removes(replica, as_job(["--endpoint", url(replica)], env, setting))


def test_a_compared_profile_does_not_lend_its_token(replica, tmp_path):
    (tmp_path / "callsign").mkdir()
    text = "".join(f"[{name}]\nendpoint = {url(replica)}\ntoken-file = {name}.missing\n"
                   for name in ("default", "other"))
    (tmp_path / "callsign/config").write_text(text)
    env = {"XDG_CONFIG_HOME": str(tmp_path), "CALLSIGN_PROFIL": "other"}
    assert "default.missing" in callsign("env", "remove", 9, env=env).stderr


def test_a_cron_job_may_pass_its_own_variable_as_an_option(replica):
    job = [clusters.BUILD / "callsign", "value", "remove", "--prefix", "old/"]
    done = callsign("run", "clean", "--endpoint", url(replica), "--", *job,
                    env={"CALLSIGN_ENDPOINT": url(replica)})
    assert (done.returncode, done.stderr) == (DONE, "")


def test_the_lock_excuses_no_misspelling_if_the_job_has_its_own_cluster(replica, other, tmp_path):
    write_profiles(tmp_path, f"endpoint = {url(other)}\n")
    run = as_job(["--endpoint", url(replica)], {"CALLSIGN_ENDPOINT": url(replica)},
                 f"XDG_CONFIG_HOME={tmp_path}")
    done = run("env", "remove", 9)
    assert done.returncode == USAGE
    assert "because CALLSIGN_ENDPOINT " in done.stderr


def test_a_name_that_resembles_the_value_does_not_hide_the_warning(replica):
    env = {"CALLSIGN_ENDPOINTS": url(replica), "CALLSIGN_PROFIL": "prod"}
    assert "CALLSIGN_PROFIL is ignored" in callsign("get", "prod/web", env=env).stderr


def test_a_terminal_shows_the_cluster_of_a_removal(replica):
    assert on_terminal(replica, "env", "remove", "9") == [f"cluster: {url(replica)}",
                                                          "names removed: 0"]
