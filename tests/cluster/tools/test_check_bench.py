"""./bench --due names the modes whose code has changed since their tables were published."""

import re
import runpy
import shutil

import pytest

import cluster as clusters
from cluster import TOP


@pytest.fixture
def due(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "tests/bench")
    return runpy.run_path(str(TOP / "tests/bench/due.py"))


def git(top, *words):
    done = clusters.run("git", "-c", "user.name=test", "-c", "user.email=test@example.org", *words,
                        cwd=top)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_each_mode_has_a_rule_and_each_pattern_a_file(due):
    suite = (TOP / "tests/bench/suite.py").read_text()
    assert set(re.findall(r'"(\w+)": \w+\.run,', suite)) == {*due["ALWAYS"], *due["FILES"]}
    for pattern in " ".join(due["FILES"].values()).split():
        assert list(TOP.glob(pattern)), pattern


@pytest.mark.parametrize("name", ["consul", "consul --rows status", "consul --rows catalog"])
def test_publishing_a_table_of_consul_keeps_the_others(due, folder, name):
    report = due["report"]
    shutil.copytree(TOP / "docs", folder / "docs")
    before = due["published_commits"](folder, "consul")
    report.Report(folder, name, "Consul").end({})
    report.publish(folder, name, "callsign (commit abc)", folder / "docs")
    after = due["published_commits"](folder, "consul")
    assert len(after) == 3
    assert [new for old, new in zip(before, after, strict=True) if old != new] == ["abc"]


def test_a_mode_is_due_after_a_change_of_its_code_or_without_its_commit(due, folder):
    for directory in "docs/internals", "consul":
        (folder / directory).mkdir(parents=True)
    for name in "docs/internals/benchmarks.md", "consul/README.md", "consul/main.c":
        (folder / name).touch()
    git(folder, "init")
    git(folder, "add", "--all")
    git(folder, "commit", "--message", "measured")
    commit = git(folder, "rev-parse", "--short", "HEAD")
    page = folder / "docs" / due["report"].PAGES[0]
    page.write_text("".join(f"<!-- ./bench {mode} -->\n(commit {commit})\n<!-- end -->\n"
                            for mode in due["FILES"]))
    (folder / "consul/README.md").write_text("changed")
    assert due["due_modes"](folder) == ["jobs", "gap"]
    (folder / "consul/main.c").write_text("changed")
    assert due["due_modes"](folder) == ["jobs", "gap", "consul"]
    page.write_text(page.read_text().replace(commit, "1" * 8, 1))
    assert due["due_modes"](folder) == ["jobs", "gap", "fleet", "consul"]
