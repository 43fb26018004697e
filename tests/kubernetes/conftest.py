"""Fixtures for tests on Kubernetes. They need root, and micromamba for tools/get-kubernetes.

All tests of a run share one Kubernetes (kube_plane.py), and each has its own namespace in it.
"""

import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
pytest.register_assert_rewrite("kube_chart")

from cluster import TOP  # noqa: E402
from kube_chart import Chart  # noqa: E402
from kube_namespace import Namespace  # noqa: E402

PLANE = "CALLSIGN_KUBERNETES_DIR"  # passes the running Kubernetes to the workers of xdist


def pytest_configure(config: pytest.Config) -> None:
    if PLANE in os.environ:
        return
    if os.geteuid() != 0:
        pytest.exit("tests/kubernetes creates namespaces, and must run as root", 5)
    programs = subprocess.check_output([TOP / "tools/get-kubernetes"], text=True).strip()
    os.environ["PATH"] = f"{programs}:{os.environ['PATH']}:/usr/sbin"
    directory = Path(tempfile.mkdtemp(prefix="kubernetes-"))
    config.add_cleanup(lambda: shutil.rmtree(directory))
    with open(directory / "plane.log", "wb") as log:
        plane = subprocess.Popen(
            ["unshare", "--net", "--pid", "--mount-proc", "--kill-child",
             sys.executable, "-B", HERE / "kube_plane.py"],
            cwd=directory, env={"PATH": os.environ["PATH"]},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
    config.add_cleanup(plane.communicate)
    if not plane.stdout.readline():
        pytest.exit(f"Kubernetes did not start:\n{(directory / 'plane.log').read_text()}", 1)
    (directory / "pid").write_text(str(plane.pid))
    os.environ[PLANE] = str(directory)


@pytest.fixture
def namespace(tmp_path: Path) -> Iterator[Namespace]:
    created = Namespace(Path(os.environ[PLANE]), f"test-{secrets.token_hex(3)}", tmp_path)
    created.set_dns_cache(enabled=False)
    yield created
    created.print_logs()
    created.clear()


@pytest.fixture
def helm() -> str:
    """The program. Tests with kube_chart.each_helm replace it."""
    return "helm"


@pytest.fixture
def chart(namespace: Namespace, helm: str) -> Chart:
    return Chart(namespace, helm)
