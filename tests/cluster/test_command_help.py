"""The overview of the command, and the examples of `callsign help COMMAND`."""

import re

from command import callsign, script


def test_the_overview_fits_on_two_screens():
    assert len(callsign("--help").stdout.splitlines()) <= 80


def test_the_examples_work(new_managed, folder):
    cluster = new_managed().init()
    examples = ""
    for word in re.findall(r"(?m)^  ([a-z]+) ", callsign("--help").stdout):
        shown = callsign("help", word).stdout
        examples += "".join(re.findall(r"\nExamples:\n((?:  .*\n)+)", shown))
    assert "value export" in examples
    # A watch does not end by itself.
    examples = re.sub(r"callsign watch .*", r"grep -q synced <(exec \g<0>); kill $!", examples)
    script("set -x\n" + examples, folder, HOME=cluster.folder, XDG_CONFIG_HOME="")
