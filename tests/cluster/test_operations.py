"""The commands in docs/operations/ work without changes, on a cluster bootstrapped with them."""

import os
import re
import subprocess

import pytest

import cluster as clusters

PAGES = sorted((clusters.TOP / "docs/operations").glob("*.md"))

READY = """
for n in 1 2 3; do
    until curl -sf --cacert ca.crt https://10.0.0.$n:8101/readyz; do sleep 0.1; done
done
"""
KEPT = "[ \"$(callsign get kept | cut -f 1,2)\" = $'3\\t42' ]\n"

# Headings of the pages whose commands are run, in this order, and what happens between them.
MANAGED = [
    "Bootstrap a cluster",
    "Get access from your machine",
    READY,
    "Run commands against the cluster",
    "callsign put kept 3 42\n",
    "Tokens",
    "A lost admin token",
    "Rotate the CA",
    "Rolling restart",
    "Add a replica",
    "Remove a replica",
    "Scheduled backups",
    "ssh root@10.0.0.1 'callsign snapshot inspect /var/lib/callsign-backup/*'\n",
    "ssh root@10.0.0.3 systemctl stop callsignd\n",
    "until callsign member list | grep -P '^3\\tvoter\\tno\\tno'; do sleep 0.1; done\n",
    "Replace a dead replica",
    "until curl -sf --cacert ca.crt https://10.0.0.5:8101/readyz; do sleep 0.1; done\n",
    "for n in 2 5; do ssh root@10.0.0.$n systemctl stop callsignd; done\n",
    "A lost majority",
    "Add a replica",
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


def commands():
    """Returns {heading: blocks of commands}."""
    found = {}
    heading = None
    text = "\n".join(page.read_text(encoding="utf-8") for page in PAGES)
    for match in re.finditer(r"^#+ ([^\n]*)$|^( *)```sh\n(.*?)^ *```$", text, re.M | re.S):
        if match[1]:
            heading = match[1]
        else:
            found.setdefault(heading, "")
            found[heading] += re.sub(f"^{match[2]}", "", match[3], flags=re.M)
    return found


@pytest.mark.parametrize("story", [MANAGED, OWN_CERTIFICATES], ids=["managed", "own"])
def test_the_commands_of_the_page(folder, story):
    if os.geteuid() != 0:
        pytest.skip("namespaces are made by root only")
    page = commands()
    assert set(page) <= {*MANAGED, *OWN_CERTIFICATES}, "a heading with commands that are not tried"
    machines = [clusters.TOP / "tests/lib/machines", folder, clusters.BUILD, clusters.TOP]
    done = subprocess.run(machines, input="".join(page.get(step, step) for step in story),
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode == 77:
        pytest.skip(f"no namespaces here: {done.stdout.strip()}")
    assert done.returncode == 0, done.stdout[-8000:]
