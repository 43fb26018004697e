"""The commands in docs/operations/ work without changes, on a cluster bootstrapped with them."""

import pathlib
import re
import sys

import pytest

import cluster as clusters
import operations
import rehearsal
import release
from helpers.monitoring import needs
from operations import BOOTSTRAP, READY

pytestmark = pytest.mark.manual

RUN_ELSEWHERE = (operations.LUNATIC_PAGE, operations.SERVICES_PAGE, operations.SHARING_PAGE,
                 operations.MAINTENANCE_PAGE)
PAGES = [page for page in operations.PAGES if page not in RUN_ELSEWHERE]

KEPT = "[ \"$(callsign get kept | cut -f 1,2)\" = $'3\\t42' ]\n"

# Headings of the pages whose commands are run, in this order, and what happens between them.
MANAGED = [
    *BOOTSTRAP,
    "Tokens",
    "callsign token create shop read >shop.token\n",
    "Rotate a token",  # here without bindings
    "callsign token list | grep -v $old | grep shop.read\n",
    "Rotate the CA",
    "Rolling restart",
    "Add a replica",
    "Remove a replica",
    "Behind NAT or in a container",
    "until curl -sf --cacert ca.crt https://10.0.0.4:8104/readyz; do sleep 0.1; done\n",
    "Scheduled backups",
    "ssh root@10.0.0.1 'callsign snapshot inspect /var/lib/callsign-backup/*'\n",
    "Back up the credentials",
    "for n in 1 2 3 4; do ssh root@10.0.0.$n 'systemctl kill callsignd\n"
    "rm -rf /var/lib/callsignd /etc/callsignd/* ~/.config'; done\n",
    "After the loss of all hosts",
    KEPT,
]
OWN_CERTIFICATES = [
    "Bootstrap with own certificates",
    READY,
    "Run commands against the cluster",
    "callsign put kept 3 42\n",
    "The configuration file",
    "Renew certificates",
    "Replace the CA",
    "Token files",
    "Tokens",
    "Rolling restart",
    "mkdir -p build/deb && touch build/deb/callsign{,d}_2_amd64.deb\n",
    "Upgrades",
    "Prevent a second bootstrap",
    "Add a replica by hand",
    "Transfer leadership",
    "Remove a replica",
    "Back up",
    "Restore a backup",
    "What is wrong?",
    "A damaged replica",
    READY,
    "All replicas in doubt",
    READY,
    ("Move an initial member", {1: 3, 4: 5}),
    "until curl -sf --cacert ca.crt https://10.0.0.1:8101/readyz; do sleep 0.1; done\n",
    "ssh root@10.0.0.3 systemctl stop callsignd\n",
    "callsign member remove 3\n",
    "ssh root@10.0.0.2 systemctl stop callsignd\n",
    "A lost majority",
    KEPT,
]


def voters(count):
    """Waits until that many voters are connected."""
    pattern = r"^\d+\tvoter\t\w+\t(yes|self)"
    found = f"$(callsign member list | grep -cP '{pattern}')"
    return f"until [ {found} = {count} ]; do sleep 0.1; done\n"


def emergencies(survivor):
    """A step (heading, {N: M}) is run with host and replica M in place of N."""
    wiped, dead = survivor % 3 + 1, (survivor + 1) % 3 + 1
    return [
        *BOOTSTRAP,
        "rm admin.token\n",
        ("A lost admin token", {1: survivor}),
        "mv bob.token admin.token\n",
        "A stolen admin token",
        f"ssh root@10.0.0.{survivor} callsign member list\n" if survivor == 1 else "",
        f"ssh root@10.0.0.{wiped} rm -r /var/lib/callsignd\n",
        ("A lost data directory", {3: wiped}),
        voters(3),
        f"ssh root@10.0.0.{dead} systemctl kill callsignd\n",
        voters(2),
        ("Replace a dead replica", {3: dead}),
        voters(3),
        f"for n in {wiped} 5; do ssh root@10.0.0.$n systemctl kill callsignd; done\n",
        ("A lost majority", {1: survivor}),
        # The operator has lost all files too.
        f"rm admin.token; ssh root@10.0.0.{survivor} cat /var/lib/callsignd/ca.crt >ca.crt\n",
        ("A lost admin token", {1: survivor}),
        "mv bob.token admin.token\n",
        "Add a replica",
        f"ssh root@10.0.0.{dead} rm -r /var/lib/callsignd\n",
        ("Add a replica", {4: dead}),
        voters(3),
        KEPT,
    ]


def rebuild(host: int) -> str:
    return (f"ssh root@10.0.0.{host} 'systemctl kill callsignd\n"
            "rm -rf /var/lib/callsignd /etc/callsignd/* ~/.config'\n")


RECIPE = "bash -x recipe\n"
FACTS = "{ cat ../?/etc/* ../?/service; callsign token list; callsign invitation list; }"
UNATTENDED = [
    "cat >recipe <<'END'\n",
    "Unattended setup",
    "END\n",
    RECIPE,
    "Run commands against the cluster",
    "callsign put kept 3 42\n",
    voters(3),
    f"{FACTS} >before\n",
    RECIPE,
    f"{FACTS} | diff before -\n",
    *(step for n in (1, 2, 3) for step in (rebuild(n), RECIPE, voters(3), KEPT)),
    "[ \"$(callsign member list | cut -f 1 | xargs)\" = '4 5 6' ]\n",
    "sed -i s/registry.example/other.example/ recipe\n",
    RECIPE,
    "for n in 1 2 3; do curl -sf --cacert ca.crt --resolve other.example:8101:10.0.0.$n "
    "--noproxy '*' https://other.example:8101/livez; done\n",
    *(rebuild(n) for n in (1, 2, 3)),
    "deploy/setup-cluster 10.0.0.1:8101 2>&1 | grep 'must list the hosts'\n",
    "bash recipe 2>&1 | grep 'restore a backup'\n",
    "ssh root@10.0.0.1 test ! -e /var/lib/callsignd\n",
]

STORIES = {"managed": MANAGED, "own": OWN_CERTIFICATES, "unattended": UNATTENDED,
           **{f"emergencies-{n}": emergencies(n) for n in (1, 2, 3)}}


PRODUCTION = list(operations.commands([operations.PRODUCTION_PAGE]))
(REPLICAS, CONNECT, SERVICE, ALERTS, BACKUPS, REPLICA_CRASH, SERVICE_CRASH, HANG, PAUSE,
 LIBRARY) = PRODUCTION
# The service of that page. It records each start, and whether another copy is still running.
INSTALL_MAILER = """
install -m 666 /dev/null ../starts
for n in 11 12; do ssh root@10.0.0.$n install /dev/stdin /usr/local/bin/mailer <<'END'
#!/usr/bin/python3
import fcntl, http.server, os, socket, socketserver

class Health(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()

starts = open(os.environ["MACHINES"] + "/starts", "a", buffering=1)
try:
    fcntl.flock(starts, fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError:
    print("overlap", file=starts)
print(socket.gethostname(), file=starts)
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("127.0.0.1", 8025), Health).serve_forever()
END
done
"""


def mailer_ran_on(*hosts: int) -> str:
    """It was started on exactly these hosts, and still runs."""
    starts = " ".join(f"host-{n}" for n in hosts)
    return (f"until [ $(wc -l <../starts) -ge {len(hosts)} ]; do sleep 0.1; done\n"
            f"[ \"$(xargs <../starts)\" = '{starts}' ]\n"
            "flock --nonblock ../starts true && exit 1\n")


def start_programs(group: str, host: int) -> str:
    """They get only the address of that host, which is harder than the page's three."""
    return (f"sed 's|https://.*|https://10.0.0.{host}:8101|' shop.env >{group}.env\n"
            f"programs start {group} {group}.env\n")


def unplug(host: int) -> str:
    return f"ip address delete 10.0.0.{host}/32 dev lo\n"


def renumber(old: int, new: int) -> str:
    """The machine has only the new address from now on, and the operator uses that."""
    return (f"{unplug(old)}mv ../{new} ../{new}.unused && ln -s {old} ../{new}\n"
            f"CALLSIGN_ENDPOINTS=${{CALLSIGN_ENDPOINTS/10.0.0.{old}/10.0.0.{new}}}\n")


def reuse(host: int) -> str:
    """An unplugged machine returns with empty disks."""
    return f"{rebuild(host)}ip address add 10.0.0.{host}/32 dev lo\n"


def point_name(*hosts: int) -> str:
    """The machines have their own /etc/hosts."""
    addresses = " ".join(f"10.0.0.{n}" for n in hosts)
    return (f"printf '%s registry.example\\n' {addresses} >/etc/hosts.new\n"
            "mv /etc/hosts.new /etc/hosts\n")


CHECK = "programs check\n"
MOVE = "Move to another cluster"
# Packets for an unplugged address get no response.
SILENT_NETWORK = """
ip link add void arp off type veth peer name void-end
ip address add 10.0.0.100/24 dev void
ip link set void up
ip link set void-end up
"""
# It follows production.md, and then does the planned work of the other pages.
# Each group of programs loses its only address in another way. All run until the move.
REHEARSAL = [
    SILENT_NETWORK,
    "Bootstrap the first replica",
    CONNECT,
    LIBRARY,
    start_programs("moved", 1),
    "Bootstrap the other replicas",
    *BOOTSTRAP[2:],
    INSTALL_MAILER,
    SERVICE,
    ALERTS,
    BACKUPS,
    CHECK,
    "mkdir -p build/deb && touch build/deb/callsign{,d}_2_amd64.deb\n",
    "Upgrades",
    CHECK,
    "programs outage\n",  # the crash of the leader can leave the outcome of a write unknown
    REPLICA_CRASH,
    CHECK,
    "programs crash $(callsign get mailer --env 2 | cut -f 1)\n",
    SERVICE_CRASH,
    CHECK,
    "Rolling restart",
    CHECK,
    "Rotate the CA",
    CHECK,
    "Rotate a token",
    "[ $(callsign token list | grep -c $old) = 0 ]\n",
    CHECK,
    "Move an initial member",
    renumber(1, 4),
    voters(3),
    CHECK,
    "Move a later member",
    renumber(3, 5),
    voters(3),
    start_programs("dead", 2),
    # With the long election timeout of these machines, a silent leader would be an outage.
    "callsign member lead 1\n",
    unplug(2),
    "ssh root@10.0.0.2 systemctl kill callsignd\n",
    "curl -s --max-time 1 https://10.0.0.2:8101 || [ $? = 28 ]\n",  # it times out
    voters(2),
    ("Replace a dead replica", {3: 2, 5: 9}),
    voters(3),
    start_programs("replaced", 4),
    ("Replace all replicas", {1: 4, 2: 5, 3: 9}),
    *(unplug(n) for n in (4, 5, 9)),
    "[ \"$(callsign member list | cut -f 1 | xargs)\" = '5 6 7' ]\n",
    CHECK,
    "for n in 6 7 8; do ssh root@10.0.0.$n "
    "'echo http-name = registry.example >>/etc/callsignd/callsignd.conf'; done\n",
    "Restart the new replicas",
    "programs outlast\n",
    mailer_ran_on(11, 12),
    KEPT,
    "programs stop\n",  # their IP addresses will belong to the second cluster
    *(f"ssh root@10.0.0.{n} systemctl stop callsign-run@mailer\n" for n in (11, 12)),
    *(reuse(n) for n in (1, 2, 3)),
    point_name(6, 7, 8),
    "sed 's|https://.*|https://registry.example:8101|' shop.env >named.env\n",
    "programs name named.env\n",
    MOVE,
    "programs follow\n",
    KEPT,
]


def script(page, step):
    if isinstance(step, str):
        return page.get(step, step)
    heading, hosts = step
    return re.sub(r"(10\\?\.0\\?\.0\\?\.|--replace )(\d)\b",
                  lambda m: f"{m[1]}{hosts.get(int(m[2]), m[2])}", page[heading])


def test_all_commands_are_run():
    stories = [*STORIES.values(), PRODUCTION, REHEARSAL]
    steps = {s if isinstance(s, str) else s[0] for story in stories for s in story}
    in_image = {operations.DOCKER_RUN, operations.DOCKER_COMPOSE}
    assert set(operations.commands(PAGES)) - steps == in_image


@pytest.mark.parametrize("story", STORIES)
def test_the_commands_of_the_page(folder, story):
    page = operations.commands(PAGES)
    operations.run(folder, [script(page, step) for step in STORIES[story]])


def machines_in(folder: pathlib.Path) -> pathlib.Path:
    """The machines hide their directory, so files that outlast them must be outside of it."""
    machines = folder / "machines"
    machines.mkdir()
    folder.chmod(0o755)
    return machines


def rotate_ca_with_services() -> str:
    """As services.md says, the hosts of a service get each new CA."""
    page = operations.commands(operations.PAGES)
    give_ca = page["Give a host the CA"]
    copies = "".join(give_ca.replace("10.0.0.4", f"10.0.0.{n}") for n in (11, 12))
    return page["Rotate the CA"].replace("ca update\n", f"ca update\n{copies}")


# The page shows `ps` and `history` on a terminal, after the holder's first health check.
ON_TERMINAL = """
on_terminal() {
    while callsign ps --timeout 30 --json | grep -q '"phase":"starting"'; do sleep 0.1; done
    NO_COLOR=1 script --quiet --return --command "$*" /dev/null </dev/null | tr -d '\\r'
}
"""
# After the crash of replica 1, the reader waits for an alert. Meanwhile the new leader gets
# heartbeats, from the holder and the standby in turn. It needs one of the holder to say later when
# that went silent.
AWAIT_HEARTBEATS = """
count_heartbeats() {
    sed 's/^/Authorization: Bearer /' admin.token |
        curl --silent --cacert ca.crt --header @- 'https://10.0.0.[2-3]:8101/metrics' |
        awk '$1 == "callsign_leases_renewed_total" { sum += $2 } END { print sum + 0 }'
}
enough=$(($(count_heartbeats) + 3))
until [ "$(count_heartbeats)" -ge $enough ]; do sleep 0.1; done
"""


def with_terminal(commands: str) -> str:
    return re.sub(r"^callsign (ps|history)\b", r"on_terminal \g<0>", commands, flags=re.M)


def pattern_of(shown: str) -> str:
    """Matches the output that a page shows, with any times and process ids."""
    words = []
    for word in re.findall(r"\d+[sm]\b|\d+\.\d+m?s\b|host-\d+|\d+| +|.", shown, re.S):
        if re.fullmatch(r"[\d.]+(m?s|m)", word):
            words.append(r"[\d.]+ ?(m?s|m)(\d+s)?")
        elif word.isdigit() and len(word) > 1:
            words.append(r"\d+")
        elif word[0] == " ":
            words.append(" +")
        else:
            words.append(re.escape(word))
    return "".join(words)


def test_the_production_page_from_top_to_bottom(folder: pathlib.Path) -> None:
    page = operations.commands(PAGES)
    page.update({heading: with_terminal(page[heading]) for heading in PRODUCTION})
    page[REPLICA_CRASH] += AWAIT_HEARTBEATS
    restore = page["After the loss of all hosts"].replace("restore credentials.backup",
                                                          "restore callsign-backup")
    operations.run(machines_in(folder), [
        INSTALL_MAILER,
        ON_TERMINAL,
        "rm deploy\n",  # the page needs nothing from the source tree
        f"exec 3>&1 >'{folder}/output'\n",
        *(page[heading] for heading in PRODUCTION if heading not in (HANG, PAUSE, LIBRARY)),
        mailer_ran_on(11, 12),
        page[HANG],
        mailer_ran_on(11, 12, 11),
        page[PAUSE].replace("callsign pause", mailer_ran_on(11, 12, 11, 12) + "callsign pause"),
        page[LIBRARY],
        # The next day's backup has the name of that step.
        "ssh root@10.0.0.1 systemctl start callsign-backup\n",
        "ssh root@10.0.0.1 tar -cC /var/lib callsign-backup | tar -x\n",
        f"exec >&3; cp -r prometheus '{folder}'\n",
        f"callsign token list >'{folder}/tokens'\n",
        page["Rotate a token"],
        "[ $(callsign token list | grep -c $old) = 0 ]\n",
        f"diff <(cut -f 2,3,6 '{folder}/tokens' | sort) "
        "<(callsign token list | cut -f 2,3,6 | sort)\n",
        rotate_ca_with_services(),
        page["Back up the credentials"],
        mailer_ran_on(11, 12, 11, 12, 11),
        # The copied backups suffice, and the program needs no new settings.
        *(rebuild(n) for n in (1, 2, 3)),
        restore,
        "env $(cat shop.env) callsign get shop/cart --env 3\n",
    ])

    # The page shows the real results.
    text = operations.PRODUCTION_PAGE.read_text(encoding="utf-8")
    output = (folder / "output").read_text(encoding="utf-8")
    for shown in re.findall(r"```text\n(.*?)```", text, re.S):
        found = re.search(pattern_of(shown), output)
        assert found, f"{shown}is not in:\n{output}"
        output = output[found.end():]

    # Each program has its own environment, and the alerts watch that of the service.
    tokens = (folder / "tokens").read_text(encoding="utf-8")
    envs = dict(re.findall(r"(\w+)\twrite\t.*env=(\d+)", tokens))
    assert len({"1", envs["shop"], envs["mailer"]}) == 3
    config = folder / "prometheus/prometheus.yml"
    assert f"env_id: ['{envs['mailer']}']" in config.read_text(encoding="utf-8")
    checked = clusters.run(needs("promtool"), "check", "config", config)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def prepare_rehearsal(folder: pathlib.Path) -> str:
    """Installs the last release, and defines `programs`, which sends a request to rehearsal.py."""
    return f"""
        for n in 1 2 3; do install '{release.DAEMON}' '{release.COMMAND}' ../$n/bin; done
        trap 'sort -u ../?/log >"{folder}/replicas.log"' EXIT
        coproc env CALLSIGN_BUILDDIR='{clusters.BUILD}' \\
            '{sys.executable}' '{rehearsal.__file__}' '{folder}'
        programs() {{ echo "$@" >&"${{COPROC[1]}}" && read -r <&"${{COPROC[0]}}"; }}
        PS4='+ \\t '
    """


def test_programs_keep_working(folder: pathlib.Path) -> None:
    """No lock is lost, no checkpoint goes back, and no watch misses a change. In the final move
    to another cluster, no lock has two holders."""
    if not all(driver.exists() for driver in rehearsal.DRIVERS.values()):
        pytest.skip("the drivers are missing: run tests/conformance/build")
    try:
        release.require()
    except release.Missing as why:
        pytest.skip(str(why))
    page = operations.commands(PAGES)
    first, *others = page[REPLICAS].splitlines(keepends=True)
    page["Bootstrap the first replica"] = first
    page["Bootstrap the other replicas"] = "".join(others)
    page[LIBRARY] = re.sub(r"env=\d own-leases[^>]*", "", page[LIBRARY])  # the drivers use env 1
    page["Restart the new replicas"] = page["Rolling restart"].replace("1 2 3", "6 7 8")
    page["Rotate the CA"] = rotate_ca_with_services()
    page[MOVE] = page[MOVE].replace("sleep", f"{point_name(1, 2, 3)}programs rivals\nsleep")
    steps = [script(page, step) for step in REHEARSAL]
    operations.run(machines_in(folder), [prepare_rehearsal(folder), *steps],
                   timeout_s=8 * clusters.LONG_WAIT_S)
