"""A replica warns if its quotas do not fit into its memory. A mount namespace sets the amounts."""

import subprocess
from typing import Any

import pytest

UNSHARE = ["unshare", "--user", "--map-root-user", "--mount"]
# The replica keeps the process id of the shell. Its cgroup is the root, and has version 1.
MOUNTS = """mount --bind "$1/meminfo" /proc/meminfo
mount --bind "$1/cgroup" /proc/$$/cgroup
mount --bind "$1/groups" /sys/fs/cgroup
shift
exec "$@"
"""
CHART = ["--names-max-mib", "70", "--values-max-mib", "16"]
FOR_2_GIB = ["--names-max-mib", "150", "--values-max-mib", "50"]
UNLIMITED_MIB = 1 << 40


@pytest.mark.parametrize(("host_mib", "limit_mib", "flags", "warning"), [
    (2048, UNLIMITED_MIB, [], "memory_mib=2048 needed_mib=7412"),
    (1953, UNLIMITED_MIB, FOR_2_GIB, None),
    (8192, 900, CHART, "memory_mib=900 needed_mib=1071"),
    (8192, 1100, CHART, None),
    (8192, UNLIMITED_MIB, [], None),
])
def test_the_lower_amount_counts(new_cluster: Any, folder: Any, host_mib: int, limit_mib: int,
                                 flags: list[str], warning: str | None) -> None:
    if subprocess.run([*UNSHARE, "true"], check=False).returncode != 0:
        pytest.skip("this machine permits no mount namespaces")
    (folder / "meminfo").write_text(f"MemTotal: {host_mib << 10} kB\n")
    (folder / "cgroup").write_text("2:cpu:/\n1:memory:/\n")
    (folder / "groups/memory").mkdir(parents=True)
    for name in "limit_in_bytes", "soft_limit_in_bytes":
        (folder / f"groups/memory/memory.{name}").write_text(f"{limit_mib << 20}\n")
    cluster = new_cluster(1, flags)
    cluster[1].wrapper = [*UNSHARE, "sh", "-ec", MOUNTS, "sh", str(folder)]
    assert cluster.start().wait_ready()[1].terminate() == 0
    if warning is None:
        assert "memory_low" not in cluster[1].log
    else:
        assert f"level=warn event=memory_low {warning} " in cluster[1].log
