"""Installations of released charts. The hooks of 0.5.0 made the credentials and removed members."""

import pytest
import release
from kube_chart import CHART, Holders, each_helm


@pytest.fixture(params=["0.5.0", release.VERSION])
def released(request):
    try:
        release.require(request.param)
    except release.Missing as why:
        pytest.skip(str(why))
    return release.Release(request.param)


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


@pytest.mark.parametrize("released", ["0.5.0"], indirect=True)
def test_the_released_chart_works_with_the_new_image(released, chart):
    chart.source = str(released.SOURCES / CHART)
    chart.install("backup.enabled=true", "replicas=5")
    chart.upgrade("replicas=3")
    chart.wait_healthy()
    chart.back_up()
    chart.assert_fencing_token_rises()

    chart.lose_volumes(0, 1, 2)
    chart.upgrade("restore.id=first")
    chart.wait_healthy()
    chart.assert_name_is_registered()
    chart.assert_fencing_token_rises()

    chart.client("put", "scanner", "7", "43")
    chart.upgrade()
    chart.client("get", "scanner")
