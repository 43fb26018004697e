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
        secure.start().wait_ready()
        (home / "job.token").write_text(token)
        (home / "job.ca").symlink_to(secure.certs / "ca.crt")
        (home / "callsign").mkdir()
        (home / "callsign/config").write_text(
            f"endpoint = {url(shared[1])}\n[secure]\nendpoint = {url(secure[1])}\n"
            "token-file = ../job.token\nca = ../job.ca\ntimeout = 30\n")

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
