"""The commands in docs/operations/ work without changes, on a cluster bootstrapped with them."""

import os
import re
import subprocess

import pytest

import cluster as clusters

PAGES = sorted((clusters.TOP / "docs/operations").glob("*.md"))

READY = """
for n in 1 2 3; do
    until curl -sf --cacert certs/ca.crt https://10.0.0.$n:8101/readyz; do sleep 0.1; done
done
"""

# Headings of the pages whose commands are run, in this order, and what happens between them.
STORY = [
    "Bootstrap a cluster",
    READY,
    "Run commands against the cluster",
    "callsign put kept 3 42\n",
    "The configuration file",
    "Renew certificates",
    "Replace the CA",
    "Tokens",
    "Rolling restart",
    "mkdir -p build/deb && touch build/deb/callsignd_2_amd64.deb\n",
    "Upgrades",
    "Prevent a second bootstrap",
    "Add a replica",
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
    "until curl -sf --cacert certs/ca.crt https://10.0.0.1:8101/readyz; do sleep 0.1; done\n",
    "ssh root@10.0.0.3 systemctl stop callsignd\n",
    "Replace a dead replica",
    "ssh root@10.0.0.2 systemctl stop callsignd\n",
    "A lost majority",
    "[ \"$(callsign get kept | cut -f 1,2)\" = $'3\\t42' ]\n",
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


def test_the_commands_of_the_page(folder):
    if os.geteuid() != 0:
        pytest.skip("namespaces are made by root only")
    page = commands()
    assert set(page) <= set(STORY), "a heading with commands that are not tried"
    machines = [clusters.TOP / "tests/lib/machines", folder, clusters.BUILD, clusters.TOP]
    done = subprocess.run(machines, input="".join(page.get(step, step) for step in STORY),
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode == 77:
        pytest.skip(f"no namespaces here: {done.stdout.strip()}")
    assert done.returncode == 0, done.stdout[-8000:]
