"""./bench jobs works with the present clients. etcd and ZooKeeper take no part."""

import argparse
import contextlib
import json
import pathlib
import subprocess
import sys
import types

import pytest

TOP = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / "tests" / "bench"))

import fleet  # noqa: E402
import jobs  # noqa: E402
import jobs_run  # noqa: E402
import jobs_systems  # noqa: E402
import systems  # noqa: E402


@pytest.fixture(name="programs", scope="module", autouse=True)
def built_programs(tmp_path_factory):
    go = tmp_path_factory.mktemp("jobs") / "jobs"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", go, "."], cwd=systems.BENCH / "jobs",
                   check=True)
    python = subprocess.check_output([TOP / "client/python/check", "--python"], text=True).strip()
    subprocess.run([systems.BENCH / "build-small-clients", systems.BUILD, go.parent], check=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(jobs_run.PROGRAMS, "go", [go])
        for language in "node", "java":
            patch.setitem(jobs_run.PROGRAMS, language, [go.parent / f"{language}-jobs"])
        for language, (program, *arguments) in jobs_run.PROGRAMS.items():
            if program == jobs_run.PYTHON:
                patch.setitem(jobs_run.PROGRAMS, language, [python, *arguments])
        yield


def options(folder, *words):
    parser = argparse.ArgumentParser()
    jobs.add_options(parser, more_rows=(), more_systems=())
    parser.set_defaults(runs=1, seconds=0.1, quick=True,
                        results=folder / "results")
    return parser.parse_args(["--systems", "callsign", "--shards", "20", *words])


def series(*runs, failure=""):
    made = jobs.Series()
    made.runs, made.failure = list(runs), failure
    return made


@pytest.mark.parametrize("language", jobs.LANGUAGES)
def test_every_job_has_a_figure(folder, language):
    jobs.run(options(folder, "--languages", language), folder)
    (report,) = (folder / "results").glob("*.json")
    results = json.loads(report.read_text())
    assert list(results[language]) == list(jobs.LANGUAGES[language].labels)
    for row, columns in results[language].items():
        assert list(columns) == ["all", "leader"][:jobs.LANGUAGES[language].columns_max]
        for by_system in columns.values():
            (run,) = by_system["callsign"]["runs"]
            assert run["seconds" if row in jobs.NOT_RATES else "rate"] > 0
    assert list(results.get("scale", [])) == (["20", "200"] if language == "go" else [])


def test_leader_has_each_position_among_the_endpoints(folder, monkeypatch):
    lists = []
    started = jobs_run.started

    def record(line, *rest):
        lists.append(line[line.index("--endpoint") + 1].split(","))
        return started(line, *rest)

    monkeypatch.setattr(jobs_run, "started", record)
    chosen = options(folder, "--through", "all,leader,follower")
    chosen.runs = 3
    with jobs_systems.Callsign(folder) as system:
        leader = system.leader()
        # An election on a busy machine must not change what is expected.
        monkeypatch.setattr(system, "leader", lambda: leader)
        jobs.measure_row(chosen, [system], jobs.Job("go", "one-put", 0.01, 0))
        follower = system.follower()
    assert [set(urls) for urls in lists[:3]] == [{member.url for member in system.members}] * 3
    assert [urls.index(leader.url) for urls in lists[:3]] == [1, 2, 0]
    assert lists[3:] == [[leader.url]] * 3 + [[follower.url]] * 3


def test_lock_that_is_removed_counts_as_lost(folder, monkeypatch):
    with jobs_systems.Callsign(folder) as system:
        def remove_one(_):
            request = system.request(system.leader(), "/api/registry?name=%2Frun7%2F3")
            request.method = "DELETE"
            systems.OPENER.open(request).close()

        # The removal takes the place of the time for which the locks are held.
        monkeypatch.setattr(jobs_run, "time", types.SimpleNamespace(sleep=remove_one))
        monkeypatch.setattr(jobs_run, "run_numbers", iter([7]))
        figures = jobs_run.run(options(folder), system, jobs.Job("go", "shards", 0, 20))
    assert figures["lost"] == 1
    assert jobs.problems([{"callsign": series(figures)}], ["callsign"]) == ["callsign lost 1 locks"]


def test_refused_job_has_no_figure_and_fails_the_run(folder, monkeypatch):
    monkeypatch.setattr(jobs_systems.Callsign, "credentials", lambda _: [])
    with pytest.raises(SystemExit, match="FAILED"):
        jobs.run(options(folder, "--languages", "go", "--rows", "put"), folder)
    text = (folder / "results" / "jobs.md").read_text()
    assert "| puts per second, 64 goroutines | failed |" in text
    assert "callsign failed at put (go): " in text


def test_fleet_counts_and_replaces_programs_that_lose_their_lock(folder):
    with contextlib.ExitStack() as stack:
        system = stack.enter_context(jobs_systems.Callsign(folder))
        programs = fleet.Fleet(stack, system, 6)
        assert programs.ask("start")["lost"] == 0
        request = system.request(system.leader(), "/api/registry?name=%2Flocks%2F0%2F0")
        request.method = "DELETE"
        systems.OPENER.open(request).close()
        systems.eventually("the loss is counted", lambda: programs.ask("count")["lost"] == 1)
        assert programs.ask("start")["lost"] == 0
        assert programs.count_stale_watches() == 0


def test_fleet_reports_programs_that_ended_between_two_commands(folder):
    with contextlib.ExitStack() as stack:
        system = stack.enter_context(jobs_systems.Callsign(folder))
        programs = fleet.Fleet(stack, system, 4)
        programs.processes[0].kill()
        programs.processes[0].wait()
        with pytest.raises(jobs_run.Failed):
            programs.ask("count")


def test_warm_up_ends_when_two_rounds_have_gained_little():
    assert not jobs.is_level([30_000, 30_000])
    assert not jobs.is_level([1_000, 1_000, 1_000])
    assert not jobs.is_level([10_000, 15_000, 20_000, 19_000])
    assert jobs.is_level([10_000, 15_000, 20_000, 19_000, 20_500])


def test_ratio_of_medians_is_above_one_if_callsign_is_better():
    measured = {
        "lock": {"callsign": series({"rate": 590}, {"rate": 300}, {"rate": 160}),
                 "etcd": series({"rate": 100})},
        "takeover": {"callsign": series({"seconds": 0.1}), "etcd": series({"seconds": 0.4})},
        "handover": {"callsign": series({"seconds": 0.1}), "etcd": series(failure="too slow")},
    }
    rows = {row: {"all": by_system} for row, by_system in measured.items()}
    assert [row[1:] for row in jobs.job_rows("go", 1000, rows)] == [
        ["300", "100", "3.00"], ["100", "400", "4.00"], ["100", "failed", ""]]


def test_runs_in_two_modes_show_their_range():
    def cells(ours: list[float], theirs: list[float], more_is_better: bool) -> list[str]:
        by_system = {"callsign": series(*ours), "etcd": series(*theirs)}
        return jobs.compared(by_system, float, more_is_better)

    assert cells([2, 16, 2.1], [90, 96, 99], False) == ["2 to 16", "96", "6.00 to 48.00"]
    assert cells([10, 30, 31], [1, 1, 5], True) == ["10 to 31", "1 to 5", "2.00 to 31.00"]
    assert cells([0, 3, 3], [1, 1, 1], False) == ["0 to 3", "1", ""]


def test_leader_alone_has_columns_of_its_own():
    columns = {
        "all": {"callsign": series({"seconds": 0.002}), "etcd": series({"seconds": 0.003})},
        "leader": {"callsign": series({"seconds": 0.001}), "etcd": series({"seconds": 0.004})},
    }
    head, _, row = jobs.jobs_table("go", 1000, {"watcher": columns}).splitlines()
    assert head == "| Go | callsign | etcd | ratio | leader alone: callsign | etcd | ratio |"
    assert row == "| from a write to 1 watcher, ms | 2 | 3 | 1.50 | 1 | 4 | 4.00 |"
