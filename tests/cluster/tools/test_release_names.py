"""The changelog, the commits for pinning and the tests agree on the releases."""

import re

import pytest

import release
import stored

pytestmark = pytest.mark.essential  # a change of the changelog selects no further stage

CHANGELOG = (release.TOP / "CHANGELOG.md").read_text(encoding="utf-8")
CLIENTS = (release.TOP / "client/README.md").read_text(encoding="utf-8")
NAMED = dict(re.findall(r"^## ([\d.]+), .*\nCommit (\w+)\.", CHANGELOG, re.M))
PINS = dict(re.findall(r"^\| ([\d.]+)[^|]*\| `(\w{40})` \|", CLIENTS, re.M))


def test_each_named_release_can_be_pinned():
    assert list(PINS) == list(NAMED)
    for version, commit in NAMED.items():
        assert PINS[version].startswith(commit)


def test_a_release_is_named_and_tested_before_the_next_one_begins():
    _, *finished = re.findall(r"^## ([\w.]+)", CHANGELOG, re.M)
    assert (finished[0], PINS[finished[0]]) == (release.VERSION, release.COMMIT)
    assert set(finished) <= set(stored.releases())
