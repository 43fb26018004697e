"""An operator follows the manual on a host with systemd. The tests are the steps of one story:
each continues with the machine that the one before it has left."""

import json
import re

import pytest

import operations
from guest import Guest
from release import TOP

MANUAL = operations.commands(operations.PAGES)
VARIABLES = "".join(re.findall(r"(?m)^export .*\n", MANUAL["Run commands against the cluster"]))
GATEWAY = "curl -sSf http://127.0.0.1:8500/v1"

# Two instances compete for one lock, as two hosts would. Their accounts tell them apart.
MAILER = "callsign-run@mailer"
SPARE = "callsign-run@spare-mailer"
DAEMONS = [MAILER, SPARE, "callsign-gateway", "lunatic-node", "callsignd"]
UNITS = [*DAEMONS, "callsign-backup", "callsign-backup.timer"]
HOLDS = "Holds the lock mailer"
WAITS = "Waits for the lock mailer"


def follow(guest: Guest, heading: str) -> str:
    return guest.run(VARIABLES + MANUAL[heading])


def wait_for_status(guest: Guest, unit: str, text: str) -> None:
    guest.wait_for(f"systemctl status --full --lines=0 {unit}", f'Status: "{text}')


def expect_events(guest: Guest, *events: str) -> None:
    """The mailers have recorded exactly these events since the last call."""
    assert guest.wait_for("cat /srv/events", events[-1]).splitlines() == list(events)
    guest.run(": >/srv/events")


def started(account: str) -> str:
    return f"{account} started --queue outgoing"


def processes(guest: Guest, *units: str) -> list[str]:
    found = guest.show(" ".join(units), "MainPID").split()
    assert "0" not in found
    return found


def wait_for_log(guest: Guest, unit: str, text: str) -> None:
    """Looks only at the current start of the unit."""
    guest.wait_for(f"journalctl _SYSTEMD_INVOCATION_ID={guest.show(unit, 'InvocationID')}", text)


def count_copied_backups(guest: Guest) -> int:
    copied = guest.run("""rm -rf copy
        rsync -a /var/lib/callsign-backup copy
        for file in copy/callsign-backup/*; do callsign snapshot inspect $file >/dev/null; done
        find copy -type f | wc -l""")
    assert guest.run("tar -cC /var/lib callsign-backup | tar -tv | grep -c ^-") == copied
    return int(copied)


def test_the_story_covers_every_unit() -> None:
    shipped = {path.name.removesuffix(".service") for path in (TOP / "deploy/systemd").iterdir()}
    assert shipped == {re.sub("@.*", "@", unit) for unit in UNITS}


def test_the_release_is_set_up(guest: Guest) -> None:
    guest.run("apt-get install --yes ./released/*.deb")
    guest.run(MANUAL["Bootstrap a cluster"].splitlines()[0])
    follow(guest, "Get access from your machine")
    follow(guest, "Scheduled backups")
    guest.run("systemctl start callsign-backup")

    settings = re.search(r"```ini\n(.*?)```", (TOP / "docs/consul.md").read_text(), re.S)[1]
    follow(guest, "Give a host the CA")
    guest.run(f"""{VARIABLES} umask 077
        callsign token create gateway write >/etc/callsign/gateway.token
        echo '{settings}' >/etc/callsign/gateway.env
        systemctl enable --now callsign-gateway""")
    guest.wait_for(f"{GATEWAY}/kv/colour -X PUT -d blue", "true")
    guest.run(f"""{GATEWAY}/agent/service/register -X PUT -d '{{"Name": "shop"}}'""")


def test_the_upgrade_restarts_only_the_replica(guest: Guest) -> None:
    replica, gateway = processes(guest, "callsignd", "callsign-gateway")
    guest.run(MANUAL["Upgrades"].replace("1 2 3", "1"))
    assert processes(guest, "callsignd") != [replica]
    assert processes(guest, "callsign-gateway") == [gateway]
    assert guest.show("callsign-gateway", "NeedDaemonReload") == "no"
    assert guest.show("callsign-backup.timer", "ActiveState") == "active"
    guest.wait_for(f"{GATEWAY}/kv/colour?raw", "blue")


def test_old_and_new_backups_can_be_copied(guest: Guest) -> None:
    before = count_copied_backups(guest)
    # Only the time of the timer differs from the shipped one.
    guest.run(r"""mkdir /run/systemd/system/callsign-backup.timer.d
        printf '[Timer]\nOnCalendar=\nOnActiveSec=1\nAccuracySec=1\nRandomizedDelaySec=0\n' \
            >/run/systemd/system/callsign-backup.timer.d/soon.conf
        systemctl stop callsign-backup.timer
        systemctl clean --what=state callsign-backup.timer
        systemctl daemon-reload
        systemctl start callsign-backup.timer""")
    guest.wait_for(f"[ $(ls /var/lib/callsign-backup | wc -l) -gt {before} ]")
    guest.wait_for("systemctl show --property=ActiveState callsign-backup", "=inactive")
    assert count_copied_backups(guest) == before + 1


def test_a_backup_replaces_the_link_without_the_package(guest: Guest) -> None:
    """As after `make install`."""
    before = count_copied_backups(guest)
    guest.run("""cd /var/lib
        chown -R 61234:61234 callsign-backup
        mkdir -p -m 700 private
        mv callsign-backup private
        ln -s private/callsign-backup .
        systemctl start callsign-backup""")
    assert count_copied_backups(guest) == before + 1
    assert guest.run("stat -c '%U %a' /var/lib/callsign-backup") == "callsignd 700"


def test_the_gateway_reads_the_ca_as_it_was_fetched(guest: Guest) -> None:
    assert guest.run("cp -p ca.crt /etc/callsign; stat -c %a /etc/callsign/ca.crt") == "600"
    guest.run("systemctl restart callsign-gateway")
    guest.wait_for(f"{GATEWAY}/kv/colour?raw", "blue")
    assert "shop" in guest.run(f"{GATEWAY}/agent/services")


def test_a_service_starts(guest: Guest) -> None:
    guest.run("""install mailer /usr/local/bin
        install -m 666 /dev/null /srv/events
        cp -p ca.crt /etc/callsign""")
    # No lease expires during a test, so each takeover proves a release.
    guest.run(r"""mkdir /etc/systemd/system/callsign-run@.service.d
        printf '[Service]\nEnvironment="RUN_OPTIONS=--ttl 600"\n' \
            >/etc/systemd/system/callsign-run@.service.d/ttl.conf""")
    follow(guest, "Add a service")
    expect_events(guest, started("mail"))
    guest.wait_for(MANUAL["See which host runs it"], HOLDS)
    guest.wait_for("ls /var/cache/callsign-run/mailer/callsign/members/*")


def test_a_standby_names_the_holder(guest: Guest) -> None:
    commands = re.sub("(run[-@])mailer", r"\1spare-mailer", MANUAL["Add a service"])
    settings = "User=spare\nDynamicUser=yes\nReadWritePaths=/srv\nEnvironment=RUN_LOCK=mailer"
    guest.run(VARIABLES + commands.replace("User=mail", settings))
    wait_for_status(guest, SPARE, WAITS)
    holder, = processes(guest, MAILER)
    guest.wait_for(f"systemctl show --property=StatusText {SPARE} | grep -w {holder}", "guest")


def test_an_upgrade_leaves_the_services_running(guest: Guest) -> None:
    before = processes(guest, MAILER, SPARE)
    guest.run("dpkg --install build/deb/callsign_*.deb")
    assert processes(guest, MAILER, SPARE) == before
    assert guest.run("cat /srv/events") == ""


def test_a_lunatic_node_starts(guest: Guest) -> None:
    follow(guest, "Install the proxy")
    follow(guest, "Start a node")
    guest.wait_for("journalctl --unit=lunatic-node", "job 1 with token")


def test_a_reload_ends_nothing(guest: Guest) -> None:
    before = processes(guest, *DAEMONS)
    guest.run(f"systemctl reload {SPARE} {MAILER} callsignd")
    expect_events(guest, "mail reloaded")
    wait_for_log(guest, "callsignd", "reload")
    for unit in "callsign-gateway", "lunatic-node", "callsign-backup", "callsign-backup.timer":
        assert "not applicable" in guest.attempt(f"systemctl reload {unit}")[1]
    assert processes(guest, *DAEMONS) == before


def test_the_units_follow_a_rotation_of_the_ca(guest: Guest) -> None:
    """The next test makes them connect again."""
    update = "callsign ca update &&"
    copy = MANUAL["Give a host the CA"].strip()
    commands = MANUAL["Rotate the CA with proxies"].replace(update, f"{update} {copy} &&")
    before = guest.run("cat /etc/callsign/ca.crt")
    guest.run(VARIABLES + commands)
    assert before not in guest.run("cat /etc/callsign/ca.crt")
    guest.run("systemctl start callsign-backup")


def test_the_status_shows_an_outage(guest: Guest) -> None:
    before = processes(guest, MAILER, SPARE, "callsign-gateway")
    guest.run("systemctl stop callsignd")
    wait_for_status(guest, SPARE, "Cannot reach the cluster")
    guest.run("systemctl start callsignd")
    wait_for_status(guest, SPARE, WAITS)
    wait_for_status(guest, MAILER, HOLDS)
    guest.wait_for(f"{GATEWAY}/kv/colour?raw", "blue")
    assert processes(guest, MAILER, SPARE, "callsign-gateway") == before


def test_the_standby_takes_over_after_a_stop(guest: Guest) -> None:
    guest.run(f"systemctl stop {MAILER}")
    assert guest.show(MAILER, "ActiveState") == "inactive"
    expect_events(guest, "mail terminated", "mail exited", started("spare"))
    wait_for_status(guest, SPARE, HOLDS)
    guest.run(f"systemctl start {MAILER}; systemctl reload {MAILER}")
    wait_for_status(guest, MAILER, WAITS)
    assert guest.show(MAILER, "NRestarts") == "0"


def test_a_service_that_exits_becomes_the_standby(guest: Guest) -> None:
    guest.run(f"kill $(pgrep --uid {guest.show(SPARE, 'UID')} --exact mailer)")
    expect_events(guest, "spare terminated", "spare exited", started("mail"))
    wait_for_status(guest, SPARE, WAITS)


def test_a_program_that_dies_of_the_stop_is_no_failure(guest: Guest) -> None:
    commands = re.sub("RUN_COMMAND=[^\"]*", "RUN_COMMAND=sh -c 'exec sleep 600'",
                      MANUAL["Add a service"]).replace("mailer", "my-app")
    guest.run(VARIABLES + commands)
    wait_for_status(guest, "callsign-run@my-app", "Holds the lock my-app")
    guest.wait_for("pgrep --uid mail --exact sleep")
    guest.run("systemctl disable --now callsign-run@my-app")
    assert guest.show("callsign-run@my-app", "ActiveState") == "inactive"


def test_services_get_their_own_accounts_and_percent_signs(guest: Guest) -> None:
    page = operations.SERVICES_PAGE.read_text()
    advice = re.search(r"`(DynamicUser=yes)`, also set `(.*?)`", page)
    commands = MANUAL["Add a service"].replace("User=mail", "\n".join(advice.groups()))
    command = "RUN_COMMAND=sh -c 'echo %H %%H; exec sleep 600'"
    commands = re.sub('RUN_COMMAND=[^"]*', command, commands)
    for name in "one", "two":
        guest.run(VARIABLES + commands.replace("mailer", name))
        wait_for_log(guest, f"callsign-run@{name}", "guest %H")
    assert guest.show("callsign-run@one", "UID") != guest.show("callsign-run@two", "UID")
    guest.run("systemctl disable --now callsign-run@one callsign-run@two")


def test_everything_returns_after_a_reboot(guest: Guest) -> None:
    guest.reboot()
    assert guest.show("callsign-backup.timer", "ActiveState") == "active"
    for status in HOLDS, WAITS:
        guest.wait_for(f"systemctl show --property=StatusText {MAILER} {SPARE}", status)
    events = guest.wait_for("cat /srv/events", "started").splitlines()
    assert events[:2] == ["mail terminated", "mail exited"]
    guest.wait_for(f"{GATEWAY}/kv/colour?raw", "blue")
    assert "shop" in guest.run(f"{GATEWAY}/agent/services")
    guest.wait_for("journalctl --boot --unit=lunatic-node", "job 1 with token")
    guest.run("systemctl start callsign-backup")


def test_the_shutdown_stopped_clients_then_the_replica_then_the_network(guest: Guest) -> None:
    lines = guest.run("journalctl --boot=-1 --output=json --output-fields=UNIT,JOB_RESULT "
                      "JOB_TYPE=stop").splitlines()
    last = {(entry["UNIT"], entry.get("JOB_RESULT", "begun")): position
            for position, entry in enumerate(map(json.loads, lines))}
    for client in set(DAEMONS) - {"callsignd"}:
        assert last[f"{client}.service", "done"] < last["callsignd.service", "begun"]
    assert last["callsignd.service", "done"] < last["networking.service", "begun"]


def test_the_gateway_says_that_a_copied_secret_needs_a_restart(guest: Guest) -> None:
    guest.run("""cd /etc/callsign; umask 077
        echo first >gateway.secret
        echo OPTIONS=--secret-file /run/credentials/callsign-gateway.service/secret >>gateway.env
        systemctl restart callsign-gateway""")
    guest.wait_for(f"{GATEWAY}/kv/colour?raw -H X-Consul-Token:first", "blue")
    guest.run("echo second >/etc/callsign/gateway.secret; systemctl kill -s HUP callsign-gateway")
    wait_for_log(guest, "callsign-gateway", "event=restart_needed")
    assert "403" in guest.attempt(f"{GATEWAY}/kv/colour -H X-Consul-Token:second")[1]


def test_the_gateway_serves_tls_and_reloads_the_original_files(guest: Guest) -> None:
    page = TOP / "docs/consul/operations.md"
    settings = re.search(r"```ini\n(.*?)```", page.read_text(), re.S)[1]
    write_files = """umask 077
        echo {0} >/etc/callsign/gateway.secret
        /usr/share/callsignd/make-certificates {0} http 127.0.0.1
        for end in crt key; do cp {0}/http.$end /etc/callsign/gateway.$end; done"""
    read_key = ("curl -sSf --cacert {0}/ca.crt -H X-Consul-Token:{0} "
                "https://127.0.0.1:8500/v1/kv/colour?raw")
    guest.run(write_files.format("old"))
    guest.run(operations.commands([page])["Under systemd"])
    guest.run(f"echo '{settings}' >>/etc/callsign/gateway.env; systemctl restart callsign-gateway")
    guest.wait_for(read_key.format("old"), "blue")

    before = processes(guest, "callsign-gateway")
    guest.run(write_files.format("new"))
    guest.run("systemctl reload callsign-gateway")
    wait_for_log(guest, "callsign-gateway", "event=reloaded")
    guest.wait_for(read_key.format("new"), "blue")
    assert processes(guest, "callsign-gateway") == before


@pytest.mark.parametrize("unit", UNITS)
def test_a_unit_stops(guest: Guest, unit: str) -> None:
    guest.run(f"systemctl stop {unit}")
    assert guest.show(unit, "ActiveState") == "inactive"


def test_a_service_starts_before_its_cluster(guest: Guest) -> None:
    guest.run(f": >/srv/events; systemctl start {MAILER}")
    wait_for_status(guest, MAILER, "Cannot reach the cluster")
    guest.run("systemctl start callsignd")
    expect_events(guest, started("mail"))


def add_settings(guest: Guest, unit: str, keyword: str) -> None:
    """Takes the settings from the manual. They keep the long lease of these tests."""
    blocks = re.findall(r"```ini\n(.*?)```", operations.SERVICES_PAGE.read_text(), re.S)
    settings, = (block for block in blocks if keyword in block)
    settings = settings.replace("RUN_OPTIONS=", "RUN_OPTIONS=--ttl 600 ")
    guest.run(f"cat >/etc/systemd/system/{unit}.service.d/with-{keyword}.conf <<'END'\n"
              f"{settings}END")


def outlast_watchdog(guest: Guest, unit: str, periods: int) -> None:
    """Waits until systemd has got a ping that many periods of 10 s after the present one."""
    last = f"$(systemctl show --value --property=WatchdogTimestampMonotonic {unit})"
    goal = int(guest.run(f"echo {last}")) + periods * 10_000_000
    guest.wait_for(f"[ {last} -gt {goal} ]")


def test_the_watchdog_spares_holder_and_standby(guest: Guest) -> None:
    add_settings(guest, "callsign-run@", "Watchdog")
    add_settings(guest, SPARE, "health")
    guest.run(f"systemctl daemon-reload; systemctl restart {MAILER}")
    expect_events(guest, "mail terminated", "mail exited", started("mail"))
    guest.run(f"systemctl start {SPARE}")
    assert guest.show(SPARE, "WatchdogUSec") == "10s"
    before = processes(guest, MAILER, SPARE)
    outlast_watchdog(guest, SPARE, 2)
    guest.run("systemctl stop callsignd")
    outlast_watchdog(guest, SPARE, 1)
    guest.run("systemctl start callsignd")
    wait_for_status(guest, SPARE, WAITS)
    wait_for_status(guest, MAILER, f"{HOLDS}; sending")
    assert guest.show(MAILER, "SubState") == "running"
    assert processes(guest, MAILER, SPARE) == before
    assert guest.run("cat /srv/events") == ""


def test_a_program_that_stops_pinging_is_replaced(guest: Guest) -> None:
    before = processes(guest, MAILER, SPARE)
    guest.run("pkill -STOP --uid mail --exact mailer")
    expect_events(guest, "mail terminated", "mail exited", started("spare"))
    wait_for_status(guest, MAILER, WAITS)
    assert "the watchdog got no ping for 10 s" in guest.show(MAILER, "StatusText")
    assert processes(guest, MAILER, SPARE) == before


def test_a_program_that_fails_its_check_is_replaced(guest: Guest) -> None:
    reason = "the health check failed (3 of 3): exit status 1: the queue is stuck"
    guest.run("echo the queue is stuck | install -m 644 /dev/stdin /srv/fault-spare")
    expect_events(guest, "spare terminated", "spare exited", started("mail"))
    assert reason in guest.run(f"systemctl status --full --lines=0 {SPARE}")
    wait_for_log(guest, SPARE, reason)
    guest.run(f"systemctl stop {SPARE}")


def test_the_setting_for_wrappers_leaves_only_the_period(guest: Guest) -> None:
    add_settings(guest, MAILER, "Unset")
    guest.run(f"systemctl daemon-reload; systemctl restart {MAILER}")
    expect_events(guest, "mail terminated", "mail exited", started("mail"))
    wait_for_status(guest, MAILER, f"{HOLDS}; sending")
    variables = guest.run("tr '\\0' ' ' </proc/$(pgrep --oldest --uid mail --exact mailer)/environ")
    assert "WATCHDOG_USEC=" in variables and "WATCHDOG_PID" not in variables


def test_purging_stops_the_units_and_keeps_the_backups(guest: Guest) -> None:
    guest.run("systemctl start callsign-gateway callsign-backup.timer")
    guest.run("dpkg --purge callsign; dpkg --purge callsignd")
    expect_events(guest, "mail terminated", "mail exited")
    assert set(guest.show(" ".join(UNITS), "ActiveState").split()) == {"inactive"}
    guest.run("ls /var/lib/callsign-backup/*")


def test_no_unit_has_failed(guest: Guest) -> None:
    assert guest.run("systemctl --failed --no-legend") == ""
    # A restart hides a failure from that list. A lunatic node exits if it loses its lease, or
    # cannot join yet, so only the units of the packages must never have failed.
    log = guest.run("journalctl --output=cat _PID=1")
    assert re.findall(r"(?m)^callsign.*Failed with result.*", log) == []
    assert re.findall(r"(?m)^/.*/(?:callsign|lunatic).*:\d+: .*", log) == []  # bad settings
