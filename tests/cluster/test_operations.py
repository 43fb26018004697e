"""The commands in docs/operations/ work without changes, on a cluster bootstrapped with them."""

import re

import pytest

import operations
from operations import BOOTSTRAP, READY

PAGES = [page for page in operations.PAGES if page != operations.LUNATIC_PAGE]

KEPT = "[ \"$(callsign get kept | cut -f 1,2)\" = $'3\\t42' ]\n"

# Headings of the pages whose commands are run, in this order, and what happens between them.
MANAGED = [
    *BOOTSTRAP,
    "Tokens",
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
    "mkdir -p build/deb && touch build/deb/callsignd_2_amd64.deb\n",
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
    "Move a replica to another address",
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
    "eval \"$(grep '^export ' recipe)\"\n",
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
    "bash recipe 2>&1 | grep 'restore a backup'\n",
    "ssh root@10.0.0.1 test ! -e /var/lib/callsignd\n",
]

STORIES = {"managed": MANAGED, "own": OWN_CERTIFICATES, "unattended": UNATTENDED,
           **{f"emergencies-{n}": emergencies(n) for n in (1, 2, 3)}}


def script(page, step):
    if isinstance(step, str):
        return page.get(step, step)
    heading, hosts = step
    return re.sub(r"(10\.0\.0\.|--replace )(\d)\b",
                  lambda m: f"{m[1]}{hosts.get(int(m[2]), m[2])}", page[heading])


def test_all_commands_are_run():
    steps = {s if isinstance(s, str) else s[0] for story in STORIES.values() for s in story}
    assert set(operations.commands(PAGES)) - steps == set()


@pytest.mark.parametrize("story", STORIES)
def test_the_commands_of_the_page(folder, story):
    page = operations.commands(PAGES)
    operations.run(folder, [script(page, step) for step in STORIES[story]])
