"""Variables that nearly match those of the command or the daemon."""

import re

import pytest

import cluster as clusters
from command import DONE, USAGE, callsign, on_terminal, url


@pytest.fixture
def replica(shared):
    return shared[1]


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


@pytest.mark.parametrize("variable", ["CALLSIGN_ENDPOINT", "CALLSIGN_PROFIL"])
def test_destructive_commands_are_refused(replica, variable):
    env = {"CALLSIGN_ENDPOINTS": url(replica), variable: "other"}
    assert callsign("value", "set", "k", "v", env=env).returncode == DONE
    for line in ("env remove 1", "value remove --prefix k", "node down 1", "node sweep shop",
                 "member remove 2", "snapshot restore file --replace"):
        done = callsign(*line.split(), env=env)
        assert done.returncode == USAGE and f"because {variable} " in done.stderr, line
    assert callsign("value", "get", "k", env=env).stdout == "v"
    assert callsign("env", "remove", 1, env=env, endpoints=[replica]).stdout == "0\n"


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
    for other in (address[:-1], address[1:], "http://"):
        done = callsign("env", "remove", 1, env=env | {"CALLSIGN_ENDPOINT": other})
        assert done.returncode == USAGE, other


@pytest.fixture
def profiles(shared, replica, tmp_path):
    """The variables for a file in which [default] and [second] have one replica each."""
    (tmp_path / "callsign").mkdir()
    text = f"endpoint = {url(replica)}\n[second]\nendpoint = {url(shared[2])}\n"
    (tmp_path / "callsign/config").write_text(text)
    return {"XDG_CONFIG_HOME": str(tmp_path)}


def test_a_variable_that_names_the_chosen_cluster_prevents_no_removal(shared, replica, profiles):
    first, second = url(replica), url(shared[2])
    for env in ({"CALLSIGN_ENDPOINT": first},
                {"CALLSIGN_ENDPOINT": first.removeprefix("http://") + "/"},
                {"CALLSIGN_ENDPOINT": first.replace("127.0.0.1", "localhost")},
                {"CALLSIGN_ENDPOINT": f"{second}/, {first}/"},
                {"CALLSIGN_ENDPOINT": second, "CALLSIGN_PROFILE": "second"},
                {"CALLSIGN_PROFIL": "default"},
                {"CALLSIGN_PROFILES": "default second", "CALLSIGN_PROFILE": "second"}):
        assert callsign("env", "remove", 9, env=profiles | env).returncode == DONE, env


def test_a_profile_that_is_not_chosen_excuses_no_misspelling(shared, replica, profiles):
    for env in ({"CALLSIGN_ENDPOINT": url(shared[2])},
                {"CALLSIGN_ENDPOINT": url(replica), "CALLSIGN_PROFILE": "second"},
                {"CALLSIGN_ENDPOINT": url(replica), "CALLSIGN_PROFIL": "second"},
                {"CALLSIGN_ENDPOINTS": url(shared[2]), "CALLSIGN_PROFIL": "default"}):
        done = callsign("env", "remove", 9, env=profiles | env)
        assert done.returncode == USAGE, env
        assert "nothing was changed" in done.stderr


def test_a_job_may_have_its_own_file_for_the_cluster_of_its_lock(replica, profiles):
    setting = f"XDG_CONFIG_HOME={profiles['XDG_CONFIG_HOME']}"
    job = ["env", setting, clusters.BUILD / "callsign", "env", "remove", "9"]
    done = callsign("run", "clean", "--endpoint", url(replica), "--", *job,
                    env={"CALLSIGN_ENDPOINT": url(replica)})
    assert done.returncode == DONE


@pytest.mark.parametrize(("named", "status"), [("second", DONE), ("default", USAGE)])
def test_a_job_compares_a_profile_with_the_cluster_of_its_lock(profiles, named, status):
    job = [clusters.BUILD / "callsign", "env", "remove", "9"]
    done = callsign("run", "clean", "--profile", "second", "--", *job,
                    env=profiles | {"CALLSIGN_PROFIL": named})
    assert done.returncode == status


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


def test_the_lock_excuses_no_misspelling_if_the_job_has_its_own_cluster(shared, replica, tmp_path):
    (tmp_path / "callsign").mkdir()
    (tmp_path / "callsign/config").write_text(f"endpoint = {url(shared[2])}\n")
    job = ["env", f"XDG_CONFIG_HOME={tmp_path}", clusters.BUILD / "callsign", "env", "remove", "9"]
    done = callsign("run", "clean", "--endpoint", url(replica), "--", *job,
                    env={"CALLSIGN_ENDPOINT": url(replica)})
    assert done.returncode == USAGE
    assert "because CALLSIGN_ENDPOINT " in done.stderr


def test_a_name_that_resembles_the_value_does_not_hide_the_warning(replica):
    env = {"CALLSIGN_ENDPOINTS": url(replica), "CALLSIGN_PROFIL": "prod"}
    assert "CALLSIGN_PROFIL is ignored" in callsign("get", "prod/web", env=env).stderr


def test_a_terminal_shows_the_cluster_of_a_removal(replica):
    assert on_terminal(replica, "env", "remove", "9") == [f"cluster: {url(replica)}",
                                                          "names removed: 0"]
