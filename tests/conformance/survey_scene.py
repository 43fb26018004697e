"""One program among scripted hosts, and the steps of the situations in survey_table.py."""

import contextlib
import os
import pathlib
import resource
import signal
import subprocess
import time

import drivers
from layout_network import HTTP_PORT
from member_scene import SHORT_CALLS, Lookups
from move_scene import FOLLOW_S, GONE_S, WARNING
from scripted_hosts import OTHER, OWN, Hosts, ip_of

import cluster as clusters
import sandboxes

NAME = "registry.test"
LOOKUP_PAUSE_S = 0.3
SPARE_DESCRIPTORS = 10  # enough for a call and one given address, but not for 14 learned ones


class SurveyScene:
    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path, client: str,
                 given: list[int | str]) -> None:
        self.stack, self.folder, self.client = stack, folder, client
        self.hosts = Hosts()
        self.changed = 0.0  # the time before which no absence can have begun
        self.program = None
        self.records = folder / "hosts"
        self.records.touch()
        self.point_name_to(())
        subprocess.run(["mount", "--bind", self.records, "/etc/hosts"], check=True)
        endpoints = [f"http://{one if one == NAME else ip_of(one)}:{HTTP_PORT}" for one in given]
        self.env = {**sandboxes.environment(folder), "no_proxy": "*", "NO_PROXY": "*",
                    "CALLSIGN_ENDPOINTS": ",".join(endpoints)}

    def point_name_to(self, numbers: tuple[int, ...]) -> None:
        """The file keeps its size, so that no resolver finds it empty."""
        lines = ["127.0.0.1 localhost", *[f"{ip_of(number)} {NAME}" for number in numbers]]
        with self.records.open("r+") as file:
            file.write("\n".join(lines).ljust(256, "\n"))

    def change(self, script: dict) -> None:
        self.changed = time.monotonic()
        self.hosts.play({host: how for host, how in script.items() if host != NAME})
        if NAME in script:
            self.point_name_to(script[NAME])

    def look_up(self) -> str:
        """The first lookup starts the program."""
        if self.program is None:
            self.program = Lookups(self.client, self.env | SHORT_CALLS, self.folder / "out",
                                   "lookups")
            self.stack.enter_context(self.program)
            clusters.eventually("the program is ready", self.program.lines, clusters.LONG_WAIT_S)
        time.sleep(LOOKUP_PAUSE_S)
        return self.program.look_up("a")

    def stay_until(self, what: str, condition) -> None:
        """The condition gets the result of a lookup."""
        def is_reached() -> bool:
            result = self.look_up()
            assert self.hosts.used <= {OWN}, "the program has moved"
            return condition(result)

        clusters.eventually(what, is_reached, FOLLOW_S)

    def stay_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.stay_until("the time has passed", lambda _: time.monotonic() > end)

    def has_warned(self) -> bool:
        return any(WARNING in line for line in self.program.log())


def works(scene: SurveyScene) -> None:
    scene.stay_until("the own cluster responds", lambda result: result == "not_found")


def resolves_its_names(scene: SurveyScene) -> None:
    """That happens every 15 s, and no host sees it."""
    scene.stay_for(GONE_S + 5)


def fails(scene: SurveyScene) -> None:
    for _ in range(2):
        assert scene.look_up() == "failed"


def warns(scene: SurveyScene) -> None:
    scene.stay_until("the program warns", lambda _: scene.has_warned())


def stays(scene: SurveyScene) -> None:
    """Warns, and does not move when an absence would be long enough."""
    warns(scene)
    scene.stay_for(GONE_S + 5)


def moves(scene: SurveyScene) -> None:
    clusters.eventually("the program moves", lambda: scene.look_up() == "found", FOLLOW_S)
    clusters.eventually("the program warns", scene.has_warned)


def moves_at_once(scene: SurveyScene) -> None:
    """An absence takes about ten surveys."""
    moves(scene)
    assert max(scene.hosts.surveys.values()) <= 3


def moves_after_absence(scene: SurveyScene) -> None:
    moves(scene)
    waited_s = time.monotonic() - scene.changed
    assert waited_s > GONE_S - 1, f"the program has moved after {waited_s:.0f} s"


def is_paused(scene: SurveyScene) -> None:
    scene.program.process.send_signal(signal.SIGSTOP)
    time.sleep(GONE_S + 1)
    scene.changed = time.monotonic()
    scene.program.process.send_signal(signal.SIGCONT)


def stays_without_descriptors(scene: SurveyScene) -> None:
    pid = scene.program.process.pid
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    limit = soft
    end = time.monotonic() + 2 * GONE_S
    while time.monotonic() < end:
        # One count may include the connections of running requests.
        limit = min(limit, len(os.listdir(f"/proc/{pid}/fd")) + SPARE_DESCRIPTORS)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, hard))
        scene.stay_for(LOOKUP_PAUSE_S)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))


def loses_a_response(scene: SurveyScene) -> None:
    """Starts a program that makes one unguarded write. The names of Erlang are locks."""
    words = ("set", "a", "text") if scene.client == "erlang" else ("put", "a", 3, 42)
    env = scene.env | {"DRIVER_TIMEOUT_MS": str(GONE_S * 2000)}
    scene.program = drivers.Running(scene.client, env, scene.folder / "out", *words)
    scene.stack.enter_context(scene.program)
    clusters.eventually("the write arrives", lambda: OWN in scene.hosts.written,
                        clusters.LONG_WAIT_S)


def reports_unknown(scene: SurveyScene) -> None:
    lines = clusters.eventually("the write returns", scene.program.lines, FOLLOW_S)
    assert OTHER not in scene.hosts.written, "both clusters have carried out the write"
    assert scene.hosts.surveys
    assert lines == [["failed" if scene.client == "rust" else "unknown"]], lines
