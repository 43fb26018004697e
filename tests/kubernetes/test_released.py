"""An installation of the last release is upgraded."""

import pytest
import release
from kube_chart import CHART, Holders, each_helm


@pytest.fixture
def released():
    try:
        release.require()
    except release.Missing as why:
        pytest.skip(str(why))
    return release


@each_helm
def test_an_upgrade_keeps_the_lock_and_does_not_repeat_a_restore(released, chart):
    chart.source = str(released.SOURCES / CHART)
    chart.use_image("released", released.BUILD)
    chart.install("backup.enabled=true")
    chart.back_up()
    chart.upgrade("restore.id=first")
    chart.client("put", "scanner", "7", "43")
    holders = Holders(chart)
    credentials = chart.secret("client")

    chart.source = CHART
    chart.use_image("next")
    # This option hides the defaults of new values from the templates.
    chart.helm("upgrade --reuse-values --dry-run=server")
    chart.upgrade()
    chart.wait_healthy()
    chart.wait_secrets_have_labels()
    holders.assert_lock_was_kept()
    chart.client("get", "scanner")
    chart.assert_fencing_token_rises()
    assert chart.secret("client") == credentials

    chart.lose_volumes(0, 1, 2)
    chart.assert_unavailable()
