"""The Helm chart and its commands, as far as they need no Kubernetes: see tests/kubernetes."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

import api
import cluster as clusters

pytestmark = pytest.mark.manual

CHART = clusters.TOP / "deploy/helm/callsign"
INVALID = 2


def callsign(*words: str | Path) -> subprocess.CompletedProcess[str]:
    """Runs without the variables of a pod, even if the tests run in one."""
    return subprocess.run(["env", "--unset=KUBERNETES_SERVICE_HOST", clusters.COMMAND, *words],
                          capture_output=True, text=True, check=False)


def assert_described(values: dict[str, Any], schema: dict[str, Any]) -> None:
    assert schema["additionalProperties"] is False
    for name, value in values.items():
        part = schema["properties"][name]
        if "properties" in part:
            assert set(value) == set(part["properties"])
            assert_described(value, part)


def test_the_schema_describes_every_value() -> None:
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    assert_described(values, json.loads((CHART / "values.schema.json").read_text()))


def test_the_chart_has_the_version_of_the_programs() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == callsign("--version").stdout.split()[1]


def test_the_manual_installs_the_image_of_the_chart() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    page = (clusters.TOP / "docs/operations/kubernetes.md").read_text()
    assert set(re.findall(r"\btag[:=] ?([\d.]+)", page)) == {chart["appVersion"]}


def test_the_chart_has_the_current_alerts() -> None:
    """A chart cannot read files outside of its directory, so it has a copy."""
    original = clusters.TOP / "deploy/prometheus/callsign.rules.yaml"
    assert (CHART / "files" / original.name).read_text() == original.read_text()


def test_templates_are_deterministic_and_have_no_secret() -> None:
    varying = r"{{[^}]*\b(rand[A-Z]\w*|gen[A-Z]\w*|uuidv4|now|lookup|Revision|Is[IU]\w+)\b"
    for template in (CHART / "templates").iterdir():
        assert not re.search(varying, template.read_text()), template
        assert "kind: Secret" not in template.read_text(), template


@pytest.mark.parametrize(("line", "reason"), [
    ("restore callsign backups a", "upgrade the Helm chart"),
    ("restore callsign backups a --with-config-map", "must run in a pod"),
    (f"restore callsign backups {'a' * 64} --with-config-map", "1 to 63 bytes"),
])
def test_commands_say_what_they_need(line: str, reason: str) -> None:
    done = callsign("kubernetes", *line.split())
    assert done.returncode == INVALID
    assert reason in done.stderr


def test_a_restore_from_a_directory_takes_the_newest_complete_backup(folder: Path) -> None:
    def succeed(*words: str | Path) -> str:
        done = callsign(*words, f"--endpoint={api.HOST}:{replica.http_port}",
                        f"--timeout={clusters.WAIT_S}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    backups = folder / "backups"
    backups.mkdir()
    replica = clusters.Replica(folder, 1)
    replica.start()
    try:
        replica.wait_ready()
        for process in ("1", "2"):
            succeed("put", "printer", "7", process)
            succeed("snapshot", "save", backups, "--keep=5")
        succeed("put", "printer", "7", "3")
        (backups / "callsign-draft-000000.part").touch()
        succeed("snapshot", "restore", backups, "--replace")
        assert json.loads(succeed("get", "printer", "--json"))["process_id"] == 2
    finally:
        replica.kill()
