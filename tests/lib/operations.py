"""Runs the commands in docs/operations/ on simulated machines."""

import os
import re
import subprocess

import pytest

import cluster as clusters

SHARING_PAGE = clusters.TOP / "docs/operations/sharing.md"  # see test_teams.py
KUBERNETES_PAGE = clusters.TOP / "docs/operations/kubernetes.md"  # see tests/kubernetes
PAGES = sorted(set((clusters.TOP / "docs/operations").glob("*.md")) - {KUBERNETES_PAGE})
LUNATIC_PAGE = clusters.TOP / "docs/operations/lunatic.md"  # run by tests/lunatic
SERVICES_PAGE = clusters.TOP / "docs/operations/services.md"  # run by tests/systemd
MAINTENANCE_PAGE = clusters.TOP / "docs/operations/maintenance.md"  # run by test_maintenance.py
PRODUCTION_PAGE = clusters.TOP / "docs/operations/production.md"
DOCKER_RUN = "One replica and a gateway"  # these two sections are run by tests/docker
DOCKER_COMPOSE = "Three replicas with Compose"

READY = """
for n in 1 2 3; do
    until curl -sf --cacert ca.crt https://10.0.0.$n:8101/readyz; do sleep 0.1; done
done
"""
BOOTSTRAP = [
    "Bootstrap a cluster",
    "Get access from your machine",
    READY,
    "until [ $(ssh root@10.0.0.1 callsign member list | grep -c voter) = 3 ]; do sleep 0.1; done\n",
    "Run commands against the cluster",
    "callsign put kept 3 42\n",
]


def commands(pages):
    """Returns {heading: blocks of commands}."""
    found = {}
    heading = None
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages)
    for match in re.finditer(r"^#+ ([^\n]*)$|^( *)```sh\n(.*?)^ *```$", text, re.M | re.S):
        if match[1]:
            heading = match[1]
        else:
            found.setdefault(heading, "")
            found[heading] += re.sub(f"^{match[2]}", "", match[3], flags=re.M)
    return found


def run(folder, scripts, timeout_s=5 * clusters.LONG_WAIT_S):
    """Fails the test at the first command that fails."""
    if os.geteuid() != 0:
        pytest.skip("namespaces are made by root only")
    # The pages wait without a limit.
    machines = ["timeout", "--signal=KILL", str(timeout_s),
                clusters.TOP / "tests/lib/machines", folder, clusters.BUILD, clusters.TOP]
    done = subprocess.run(machines, input="".join(scripts),
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    if done.returncode == 77:
        pytest.skip(f"no namespaces here: {done.stdout.strip()}")
    (folder / "commands").write_text(done.stdout, encoding="utf-8")
    commands_run, _, logs = done.stdout.partition("==> ")
    assert done.returncode == 0, f"{commands_run[-5000:]}\n{logs[-8000:]}"
