"""Each exit status has the same description in all documents and help texts."""

import re

import pytest

import cluster as clusters

pytestmark = pytest.mark.manual


def statuses(program):
    """Returns {status: text} from the help of the program."""
    below = clusters.run(program, "--help").stdout.split("\nExit status:\n", 1)[1]
    if program == clusters.COMMAND:
        below += clusters.run(program, "help", "get").stdout
    found = re.findall(r"^  (\d)  (.*(?:\n {5,}.*)*)", below, re.M)
    return {int(status): " ".join(text.split()) for status, text in found}


def words(path):
    """The text of a file without line breaks and markup."""
    text = (clusters.TOP / path).read_text(encoding="utf-8")
    return " ".join(text.replace("\\-", "-").replace("`", "").split())


@pytest.mark.parametrize("program, numbers, pages", (
    (clusters.COMMAND, range(8), ("client/callsign.h", "docs/callsign.1", "docs/libcallsign.3")),
    (clusters.DAEMON, (0, 2, 3, 4, 5), ("docs/callsignd.8", "docs/operations/configuration.md")),
))
def test_exit_statuses(program, numbers, pages):
    described = statuses(program)
    assert sorted(described) == list(numbers)
    for page in pages:
        text = words(page)
        assert [t for t in described.values() if t not in text] == [], page
