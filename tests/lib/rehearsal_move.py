"""Programs whose host name is pointed to a second cluster, for rehearsal.py."""

import pathlib
import subprocess

import cluster as clusters
import rehearsal_programs as programs

FOLLOW_S = 60 + 2 * programs.DEFAULT_TTL_MS // 1000  # a restored lease and the move each cost a ttl
GATEWAY_PORT = 8600
# Prints the lines of a driver's candidate, and each checkpoint that was acknowledged.
JOB = """number=$(callsign value get named/count) || exit
         while :; do
             echo work $CALLSIGN_REVISION $(date +%s%N)
             number=$((number + 1))
             callsign value set named/count $number --if-held >/dev/null && echo saved $number
             sleep 0.1
         done"""


class Recorded:
    """A child whose output goes to a file."""

    def __init__(self, path: pathlib.Path, env: dict[str, str], *words: object) -> None:
        self.path = path
        with open(path, "wb") as out, open(path.with_suffix(".log"), "wb") as log:
            self.child = subprocess.Popen([str(word) for word in words], env=env, stdout=out,
                                          stdin=subprocess.PIPE, stderr=log, start_new_session=True)

    def lines(self, kind: str) -> list[list[str]]:
        """The other words of the complete lines that begin with `kind`."""
        lines = [line.split() for line in self.path.read_text().split("\n")[:-1]]
        return [words[1:] for words in lines if words[0] == kind]

    def work(self) -> list[tuple[int, int]]:
        """The time and the token of each step."""
        return [(int(time_ns), int(token)) for token, time_ns in self.lines("work")]

    def last_token(self) -> int:
        return max((token for _, token in self.work()), default=0)


class Movers:
    """A candidate and a watcher of each client, a job and a gateway. The commands share a cache."""

    def __init__(self, folder: pathlib.Path, env: dict[str, str],
                 drivers: dict[str, pathlib.Path]) -> None:
        self.folder = folder
        self.env = env
        self.drivers = drivers
        self.ask("value", "set", "named/count", 0)
        self.watchers = [self.start(f"{client}-watcher", driver, "watch", "named/seen")
                         for client, driver in drivers.items()]
        self.start("gateway", "callsign", "gateway", "--listen", f"127.0.0.1:{GATEWAY_PORT}")
        self.holders = self.start_candidates("holder")
        self.rivals: list[Recorded] = []
        for holder in self.holders:
            clusters.eventually(f"{holder.path.name} works", holder.work, clusters.LONG_WAIT_S)
        self.old_token = max(holder.last_token() for holder in self.holders)
        self.check_readers("before")

    def ask(self, *words: object) -> None:
        done = clusters.run("callsign", *words, env=self.env)
        assert done.returncode == 0, done.stderr

    def start(self, label: str, *words: object) -> Recorded:
        return Recorded(self.folder / f"named-{label}", self.env, *words)

    def start_candidates(self, role: str) -> list[Recorded]:
        candidates = [self.start(f"job-{role}", "callsign", "run", "named/job", "--restart", "--",
                                 "sh", "-c", JOB)]
        for client, driver in self.drivers.items():
            candidates.append(self.start(f"{client}-{role}", driver, "elect", f"named/{client}",
                                         programs.DEFAULT_TTL_MS))
        return candidates

    def start_rivals(self) -> None:
        self.rivals = self.start_candidates("rival")

    def check_readers(self, word: str) -> None:
        """The watchers and the gateway see what a new command writes."""
        name = f"named/seen-{word}"
        self.ask("put", name, 1, 1)
        self.ask("value", "set", name, word)
        for watcher in self.watchers:
            clusters.eventually(f"{watcher.path.name} sees {name}",
                                lambda w=watcher: name in [put[0] for put in w.lines("put")],
                                FOLLOW_S)
        clusters.eventually(f"the gateway reads {name}", lambda: gateway_reads(name), FOLLOW_S)

    def check_lock(self, holder: Recorded, rival: Recorded) -> None:
        """Either may win in the new cluster. Without its rival, the former holder must."""
        clusters.eventually(f"{holder.path.name} or its rival works again",
                            lambda: max(holder.last_token(), rival.last_token()) > self.old_token,
                            FOLLOW_S)
        rival.child.terminate()  # the driver in C exits only when it leads
        clusters.eventually(f"{holder.path.name} works in the new cluster",
                            lambda: holder.last_token() > max(self.old_token, rival.last_token()),
                            FOLLOW_S)
        tokens = [token for _, token in sorted(holder.work() + rival.work())]
        assert tokens == sorted(tokens), f"{holder.path.name} has worked beside its rival"

    def check_followed(self) -> None:
        self.check_readers("after")
        for holder, rival in zip(self.holders, self.rivals, strict=True):
            self.check_lock(holder, rival)
        job = self.holders[0]
        count = len(job.lines("saved"))
        clusters.eventually("the job saves a checkpoint", lambda: len(job.lines("saved")) > count)
        saved = [number for [number] in job.lines("saved") + self.rivals[0].lines("saved")]
        assert len(saved) == len(set(saved)), "an acknowledged checkpoint was lost"


def gateway_reads(key: str) -> bool:
    """False while the gateway cannot know. "Not found" is a fault."""
    try:
        programs.ask_gateway(GATEWAY_PORT, "GET", f"kv/{key}")
    except (programs.RequestFailed, ConnectionRefusedError):
        return False
    return True
