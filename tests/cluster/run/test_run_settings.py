"""A job of `callsign run` uses the cluster, the credentials and the environment of its lock."""

import pytest

import certs
import cluster as clusters
from command import DONE, USAGE, callsign, script, url


@pytest.fixture(scope="module")
def shell(shared, tmp_path_factory):
    """Runs a script with the profiles [default] and [secure], and returns its output."""
    home = tmp_path_factory.mktemp("home")
    with clusters.Cluster(home, 1).secure() as secure:
        token = certs.new_token(clusters.DAEMON, secure.certs / "tokens", "job", "write")
        bound = certs.new_token(clusters.DAEMON, secure.certs / "tokens", "bound", "write", "env=7")
        (home / "bound.token").write_text(bound)
        secure.start().wait_ready()
        (home / "job.token").write_text(token)
        (home / "job.ca").symlink_to(secure.certs / "ca.crt")
        (home / "callsign").mkdir()
        (home / "callsign/config").write_text(
            f"endpoint = {url(shared[1])}\n[secure]\nendpoint = {url(secure[1])}\n"
            "token-file = ../job.token\nca = ../job.ca\ntimeout = 30\n")

        (home / "app/.config/callsign").mkdir(parents=True)
        (home / "app/.config/callsign/config").write_text(f"endpoint = {url(shared[1])}\n")
        (home / "link").symlink_to(home)

        def run(text):
            return script(text, home, XDG_CONFIG_HOME=home, SECURE=url(secure[1]),
                          DEFAULT=url(shared[1]))
        run("callsign value set where default; callsign value set where secure --profile secure\n"
            "callsign value set where seven --profile secure --env 7")
        yield run


@pytest.mark.parametrize("start", [
    "callsign run n --profile secure",
    "CALLSIGN_PROFILE=secure callsign run n",
    "CALLSIGN_ENDPOINTS=$DEFAULT callsign run n --profile secure",
    "CALLSIGN_ENDPOINTS=$SECURE CALLSIGN_CA=job.ca CALLSIGN_TOKEN_FILE=job.token callsign run n",
    "callsign run n --endpoint $SECURE --ca job.ca --token-file job.token",
    "callsign run n --endpoint $SECURE --ca <(cat job.ca) --token-file <(cat job.token)",
    "callsign run n --profile secure -- callsign run inner",
    "callsign run n -- callsign run inner --profile secure",
])
def test_the_job_reaches_the_cluster_of_its_lock(shell, start):
    job = "cd /; callsign value set k v --if-held >/dev/null; callsign value get where"
    assert shell(f"{start} -- sh -ec '{job}'") == "secure"


@pytest.mark.parametrize("job, output", [
    ("$GET", "seven"),
    ("$GET --env 1", "secure"),
    ("$GET --profile secure", "seven"),
    ("$GET --profile default", "default"),
    ("CALLSIGN_PROFILE=default $GET", "default"),
    ("CALLSIGN_ENDPOINTS=$DEFAULT $GET", "default"),
    ("callsign run inner --profile default -- $GET", "default"),
    ("XDG_CONFIG_HOME= HOME=$PWD/app $GET", "default"),
    ("XDG_CONFIG_HOME=app/.config $GET", "default"),
    ("XDG_CONFIG_HOME=app/.config callsign run inner -- $GET", "default"),
    ("XDG_CONFIG_HOME= HOME=$PWD/absent $GET", "seven"),
    ("XDG_CONFIG_HOME=link $GET", "seven"),
    ("$GET --endpoint $SECURE --ca job.ca", "unauthorized"),
    ("CALLSIGN_ENDPOINTS=$SECURE $GET --ca job.ca", "unauthorized"),
    ("CALLSIGN_TOKEN_FILE=missing $GET", "missing: No such file"),
    ("callsign get n", "not registered in environment 1"),
    ("(echo get n; echo value get where) | callsign batch --if-held | cut -f 4", "1\n7\n"),
    ("callsign run inner -- printenv CALLSIGN_LOCK_TIMEOUT", "30"),
])
def test_what_the_job_chooses(shell, job, output):
    if output == "unauthorized":
        job += " --json"
    assert output in shell("export GET='callsign value get where'\n"
                           f"callsign run n --profile secure --env 7 -- sh -c '{job}; true' 2>&1")


@pytest.mark.parametrize("option", ["--json", "--env=2", "-h", "--version", "-x"])
def test_an_option_after_the_program_is_refused(shared, option):
    start = ("--endpoint", url(shared[1]), "run", "n", "--ttl", "20")
    refused = callsign(*start, "echo", "a", option)
    assert (refused.returncode, refused.stdout) == (USAGE, "")
    assert callsign(*start, "--", "echo", "a", option).stdout == f"a {option}\n"
    assert callsign(*start, "echo", "a").returncode == DONE


@pytest.mark.parametrize("job, warns", [
    ("callsign value get old/a", True),
    ("callsign value get old/a --json", True),
    ("callsign value list old/", True),
    ("callsign value export old/ -", True),
    ("callsign value remove old/a", True),
    ("callsign value remove --prefix old/", True),
    ("callsign value set old/a 0 --if-absent", True),
    ("echo value get old/a | callsign batch", True),
    ("callsign value get old/a --env 7", False),
    ("callsign value get old/", False),
    ("callsign value list new/", False),
    ("callsign value set old/a 0; callsign value get old/a", False),
    ("callsign value set old/a 0; echo value get old/a | callsign batch", False),
])
def test_a_value_in_environment_1_causes_a_warning(shell, job, warns):
    shell("callsign value set old/a 9000; callsign value remove --prefix old/ --env 7")
    messages = shell(f"callsign run n --env 7 -- sh -c '{job}; true' 2>&1 >/dev/null")
    assert ("warning" in messages) == warns
    assert ("old/a exists in environment 1, but this job uses environment 7" in messages) == warns
    assert shell("callsign value get old/a") == "9000"


def test_a_token_for_one_environment_gets_a_plain_not_found(shell):
    shell("callsign value set private 1 --profile secure")
    get = "callsign value get private --profile secure --token-file bound.token"
    alone = shell(f"{get} --env 7 2>&1 || echo $?")
    assert shell(f"callsign run n --profile secure --env 7 -- {get} 2>&1 || echo $?") == alone


def test_a_job_with_another_endpoint_is_warned_of_the_value_of_its_lock(shared, shell):
    shell("callsign value set late 1 --env 7")
    messages = shell(f"callsign run n --env 7 --endpoint {url(shared[2])} -- "
                     "env XDG_CONFIG_HOME=app/.config callsign value get late 2>&1 || true")
    assert "late exists in environment 7, but this job uses environment 1" in messages


def test_the_commands_of_the_upgrade_notes_move_the_values(shell):
    shell("callsign value set import/offset 9000\n"
          "callsign value export import/ import.jsonl --env 1 &&\n"
          "callsign run import --env 7 -- callsign value import import.jsonl --env 7 --if-held &&\n"
          "callsign value remove --prefix import/ --env 1")
    assert shell("callsign run import --env 7 -- callsign value get import/offset 2>&1") == "9000"
    assert shell("callsign value list import/") == ""
