"""The overview of the command, and the examples of `callsign help COMMAND`."""

import re

from command import DONE, callsign, script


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
    script("set -x\n" + examples, folder, HOME=cluster.folder, XDG_CONFIG_HOME="",
           CALLSIGN_HOLDER_HOST="host-a")


def test_the_numbers_in_the_help_of_an_option_are_accepted():
    shown = callsign("--help").stdout
    for word in set(re.findall(r"(?m)^  ([a-z]+) ", shown)) - {"sandbox"}:
        shown += callsign("help", word).stdout
    passages = re.findall(r"(?m)^  (--\S+) (?:N|TIME) (.*(?:\n {8}.*)*)", shown)
    examples = {(option, value) for option, text in passages
                for value in re.findall(r"\b\d[\d.]*[a-z]*\b", text)}
    assert {("--ttl", "10m"), ("--expires", "90d"), ("--skip-status", "255")} <= examples
    # An option is checked before a later --version ends the command.
    assert callsign("--ttl", "500ms", "--version").returncode != DONE
    assert [one for one in examples if callsign(*one, "--version").returncode != DONE] == []
