"""callsign doctor on managed clusters: its commands are those of such a cluster, and they work.
Also wrong clocks, in doctor and in the errors of other commands."""

import datetime
import json
import os
import re

import pytest

import api
import certs
import cluster as clusters
from clocks import shifted
from command import DONE, url
from managed import Managed


@pytest.fixture
def one(folder):
    with Managed(folder) as cluster:
        yield cluster.init()


@pytest.fixture
def three(one):
    one.join()
    one.join()
    return one


def environment(cluster):
    """That of the user who has run init."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("CALLSIGN_", "XDG_"))}
    return {**kept, "HOME": str(cluster.folder), "PATH": f"{clusters.BUILD}:{kept['PATH']}"}


def expect(cluster, code, *options, wrapper=()):
    """Waits until doctor has this finding, and returns all of them by code."""
    def reported():
        done = clusters.run(*wrapper, clusters.COMMAND, "doctor", "--json", *options,
                            env=environment(cluster))
        found = {f["code"]: f for f in json.loads(done.stdout)["findings"]}
        print(found)
        return found if code in found else None
    found = clusters.eventually(f"doctor reports {code}", reported)
    assert not re.search(r"member add|token new|own-certificates|initial-cluster", str(found))
    return found


def paste(cluster, command, **variables):
    done = clusters.run("bash", "-c", command, cwd=cluster.folder,
                        env={**environment(cluster), **variables})
    assert done.returncode == DONE, (command, done.stdout, done.stderr)
    return done.stdout


def join_with(cluster, printed):
    host = cluster.new_host()
    done = host.prepare("join", "-", input=printed)
    assert done.returncode == 0, done.stderr
    return cluster.start_joined(host)


def test_a_refused_token_and_a_single_voter(one, folder):
    for name, token in (("wrong", "callsign_" + 43 * "x"), ("admin", one.access.token)):
        (folder / name).touch(0o600)
        (folder / name).write_text(token)
    found = expect(one, "token_refused", "--token-file", folder / "wrong")
    paste(one, found["token_refused"]["command"], ADMIN_TOKEN_FILE="admin")
    assert re.search(r"\tdoctor\tread\t", one.output("token", "list"))
    assert (folder / "doctor.token").stat().st_mode & 0o077 == 0

    join_with(one, paste(one, expect(one, "single_voter")["single_voter"]["command"]))


def test_a_dead_member_holds_a_rotation_and_is_replaced(three):
    three[3].kill()
    three.wait_ready()
    three.output("ca", "rotate")
    found = expect(three, "rotation_waits")
    assert found["rotation_waits"]["what"].endswith("replica 3")
    invite = re.search(r"callsign member invite --replace 3", found["no_failure_left"]["advice"])
    join_with(three, paste(three, invite[0]))
    assert set(three.roles()) == {1, 2, 4}


def test_a_host_that_is_no_member_joins_again(one):
    host = one.new_host()
    assert host.prepare("join", one.invite()).returncode == 0
    assert "invite --replace 2" in expect(one, "not_a_voter")["not_a_voter"]["advice"]
    one.output("member", "remove", 2)
    host.start()
    found = expect(one, "not_a_member", "--profile", "default", "--endpoint", url(one[1]),
                   "--endpoint", url(host))
    # The test takes the place of systemd, and the host has its own directory.
    host.kill()
    command = found["not_a_member"]["command"].replace("sudo ", "")
    command = re.sub(r"systemctl \w+ callsignd", "true", command)
    command = command.replace("/var/lib/callsignd", str(host.data_dir))
    assert command.count("callsignd join -") == 1
    paste(one, command.replace("callsignd join -", f"callsignd join - --dir {host.dir}"))
    host.id = int(re.search(r"^id = (\d+)", (host.dir / "callsignd.conf").read_text(), re.M)[1])
    one.start_joined(host)


def test_a_replica_with_a_wrong_clock(three):
    three[2].kill()
    three[2].wrapper = shifted("+3h")
    three[2].start()
    found = expect(three, "clock_differs")
    assert re.fullmatch(r"the clock of replica 2 \S+ is 3 hours ahead of those of replicas 1, 3",
                        found["clock_differs"]["what"])
    assert "own_clock_differs" not in found


def test_peers_tell_the_clock_of_a_replica_that_doctor_cannot_ask(new_cluster, folder):
    cluster = new_cluster(3)
    certs.make(folder / "certs", "http", api.HOST)
    cluster[3].flags += certs.http_flags(folder / "certs")
    cluster[3].wrapper = shifted("-3h")
    cluster.start()
    found = expect(cluster, "clock_differs", "--endpoint", url(cluster[1]))
    assert f"replica 3 ({cluster[3].peer_address}) is 3 hours behind" in \
        found["clock_differs"]["what"]


def test_a_wrong_clock_on_this_machine(one):
    found = expect(one, "own_clock_differs", wrapper=shifted("-10m"))
    assert found["own_clock_differs"]["what"].endswith("10 minutes behind that of replica 1")
    found = expect(one, "certificate_ended", wrapper=shifted("+200d"))
    assert "The clock of this machine has " in found["certificate_ended"]["why"]


@pytest.mark.parametrize("days, fault", [(200, "has expired"), (-10, "is not yet valid")])
def test_a_refused_certificate_names_the_clock(new_cluster, days, fault):
    cluster = new_cluster(1).secure()
    certs.make(cluster.certs, "http", api.HOST, days=100)
    replica = cluster.start().wait_ready()[1]
    options = ["--endpoint", url(replica), "--ca", cluster.certs / "ca.crt", "--timeout", 2]
    done = clusters.run(*shifted(f"{days:+}d"), clusters.COMMAND, "list", *options)
    said = re.search(f"{fault} at (\\S+), the time of this machine: check the clocks", done.stderr)
    assert done.returncode != DONE and said, done.stderr
    shift = datetime.datetime.fromisoformat(said[1]) - datetime.datetime.now(datetime.UTC)
    assert round(shift / datetime.timedelta(days=1)) == days
    doctor = clusters.run(*shifted(f"{days:+}d"), clusters.COMMAND, "doctor", *options)
    assert "clock" in doctor.stdout and "callsign-ca.crt" not in doctor.stdout
    assert "clock" not in clusters.run(clusters.COMMAND, "list", *options[:2], *options[4:]).stderr
