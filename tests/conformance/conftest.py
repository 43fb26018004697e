"""One suite for the clients in C, Go, Python, Rust, Erlang, Node.js and Java.
tests/conformance/build makes a driver for each, which reads the usual variables and
DRIVER_TIMEOUT_MS:

    put NAME NODE PROCESS [if-absent] | get NAME | remove NAME | list PREFIX
        prints one of: ok NODE PROCESS REVISION (remove: ok; list: ok COUNT), not_found,
        refused CODE, unavailable, unknown. The message of the last two is on standard error
    watch PREFIX [exact] [outages] [addresses] [values] [session]
        prints put NAME NODE PROCESS REVISION, remove NAME REVISION and synced; the C client also
        node_down NODE and reset, which the others turn into removals. outages adds disconnected and
        (not C) reconnected. addresses (not C) adds ADDRESS ZONE to put, with - for none.
        values adds set KEY TEXT REVISION and unset KEY REVISION.
        session (only Go) opens a session first, whose heartbeats tell the client of a crowd
    node ID
        prints ok ADDRESS ZONE, where ZONE is the attribute "zone", or a failure as above
    session TTL_MS ADDRESS ZONE
        prints node ID, and closes the session at the end of its input. For each line
            put NAME PROCESS [if-absent] | remove NAME PROCESS | zone ZONE (not C)
        it prints ok, or a failure as above. SIGUSR1 cancels the call, which prints cancelled (not
        C). Callbacks print lost NAME, and (not C) error MESSAGE
    writes
        prints ready. Each line is a call with that time limit, and prints ok or a failure as above:
            put NAME PROCESS TIMEOUT_MS | remove NAME TIMEOUT_MS  (not Erlang)
            set KEY TEXT TIMEOUT_MS  (not Rust)
    elect NAME TTL_MS
        campaigns until SIGTERM. While it leads, it prints work TOKEN NS every 20 ms, with the time
        of CLOCK_MONOTONIC from before it checked that it leads
    locks TTL_MS [NODE]
        opens a session, with that node id if the client lets programs choose one, and prints ready.
        It closes the session at the end of its input. Each line begins a call, and the next line is
        read without waiting for it. There is one attempt on a name at a time:
            lock NAME     waits without a limit, and prints held NAME TOKEN NS
            try NAME      prints held NAME TOKEN NS, or taken NAME
            cancel NAME   cancels the waiting lock, which prints cancelled NAME
            release NAME  ends the work, releases the lock, and prints released NAME in any case
            save NAME TEXT  (not Rust) sets the value NAME under that lock, and prints saved NAME
                          or unsaved NAME MESSAGE. Such calls overlap
            load NAME     (not Rust) prints loaded NAME REVISION TEXT, or unloaded NAME MESSAGE
        A lock or try that fails prints failed NAME MESSAGE. A holder that is told to stop prints
        lost NAME NS CAUSE, where CAUSE is removed, lease_ended or no_proof. Its work counts as
        running until the line release; only Erlang's is killed. NS is CLOCK_MONOTONIC
    lead TTL_MS
        prints ready. For each line lock NAME, it calls lead, and prints held, lost and failed as
        above. The work ends with the loss, and only then is the next line read. The line
        prepare NAME does the same with the option to report the start, and its work starts with
        the next line. All work says twice that it has started, also without the option
    fail NAME [REASON]
        (only C) leads once, with work that reports a failure
    lookups
        prints ready. For each line, which is a name, it begins a lookup without waiting for the
        others (C and Rust may wait). Each prints found NAME, not_found NAME or failed NAME MESSAGE
    settings
        prints "refused MESSAGE", or with tabs between them: the endpoints, the files of the token,
        CA, certificate and key, insecure-token, and (not Python) the timeout in ms. It does not
        connect. The C library reads no profiles; settings.c does the same for the command

Standard error has what the client logs by default. The Go driver reads FAKETIME_TIMESTAMP_FILE
itself, because libfaketime does not affect it.

The Rust client is that of lunatic nodes: it has one endpoint and only put, get, remove, writes,
lookups and locks, and prints failed for all errors. Its locks have no try. It takes a plain lease,
and again when that has ended, as the cluster does for a lunatic node.

The Erlang client registers processes, and has get, put, session, elect, locks and settings. put
ignores the ids, never replaces a holder, and prints ok without them. A session prints no node and
has no callbacks. Its lines are put NAME, remove NAME and get NAME, with percent-encoded names; get
prints ok PROCESS, or foreign NODE for the name of another client. settings prints the endpoints as
SCHEME://HOST:PORT, and the four files. watch has no options, and may print no synced. For each line
of input, it prints one line: copy, and NAME NODE for each name of an Erlang node in its mirror.
Only this driver has set KEY TEXT, which sets a value without a guard, and prints ok or a failure.

The small clients, for Node.js and Java, have put, get, remove, list, writes, elect, watch without
options, session without zone and error, and lead without prepare. Their sessions have no locks. So
in locks, which has no try, each line lock is a concurrent call of lead, whose work returns at the
line release. Their holders poll their tickets, and are told to stop when a quarter of the ttl is
left. Their waiters may poll or repeat the acquire.
"""

import contextlib
import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
pytest.register_assert_rewrite("member_scene", "move_scene")

import layout_network as networks  # noqa: E402

import cluster as clusters  # noqa: E402
import fixtures  # noqa: E402

# Otherwise OpenSSL parses the CAs of the system at each start of a driver.
os.environ["SSL_CERT_FILE"] = os.devnull

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder
new_managed = fixtures.new_managed


@pytest.fixture
def stack(folder):
    """It ends before the folder is removed."""
    with contextlib.ExitStack() as one:
        yield one


@pytest.fixture
def run_isolated(monkeypatch):
    """Runs a Python program, which must succeed, in a network of its own."""
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    monkeypatch.setenv("PYTHONPATH", str(clusters.TOP / "tests/lib"), prepend=":")
    why = networks.why_unavailable()
    if why is not None:
        pytest.skip(f"needs user namespaces with networks of their own: {why}")

    def run(*words):
        done = clusters.run(*networks.UNSHARE, sys.executable, *words,
                            timeout=5 * clusters.LONG_WAIT_S)
        if done.returncode != 0:
            pytest.fail(done.stdout + done.stderr)

    return run
