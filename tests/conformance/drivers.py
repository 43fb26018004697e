"""Runs the drivers that conftest.py describes."""

import collections
import signal
import subprocess

import cluster as clusters

COMPLETE = ("c", "go", "python")
ALL = (*COMPLETE, "rust")
WITH_LEASES = (*COMPLETE, "erlang")
WITH_LOCKS = (*ALL, "erlang")
# A Locker of these calls lead instead of opening a session. Rust and Erlang have only one way.
LEADERS = tuple(f"{client}-lead" for client in COMPLETE)
GO_AND_PYTHON = ("go", "python")
# These keep only some of the rules, so each test names them.
SMALL = ("node", "java")
SMALL_LEADERS = tuple(f"{client}-lead" for client in SMALL)
ALL_LEADERS = (*LEADERS, *SMALL_LEADERS)

DEFAULT_TTL_S = 10
DEFAULT_TIMEOUT_S = 5


def run(client, env, *words, timeout_ms=clusters.LONG_WAIT_S * 1000):
    done = subprocess.run([clusters.BUILD / "drivers" / client, *map(str, words)], text=True,
                          env={**env, "DRIVER_TIMEOUT_MS": str(timeout_ms)}, capture_output=True,
                          check=False, timeout=2 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stderr
    return done


def call(client, env, *words, **options):
    """The line that the driver prints."""
    return run(client, env, *words, **options).stdout.strip()


class Running:
    """A driver that runs until the end of a `with` block, and prints to two files."""

    def __init__(self, client, env, path, *words):
        self.client, self.path, self.log_path = client, path, path.with_suffix(".log")
        with open(path, "ab") as out, open(self.log_path, "ab") as log:
            self.process = subprocess.Popen([clusters.BUILD / "drivers" / client, *map(str, words)],
                                            env=env, stdin=subprocess.PIPE, stdout=out, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGKILL)
        self.process.communicate()
        print(f"{self.path.name}: {self.lines()[-10:]} {self.log()}")  # shown if the test fails

    def tell(self, *words):
        self.process.stdin.write(" ".join(map(str, words)).encode() + b"\n")
        self.process.stdin.flush()

    def close(self):
        self.process.stdin.close()
        self.process.stdin = None
        assert self.process.wait(clusters.WAIT_S) == 0

    def log(self):
        """The complete lines of standard error."""
        return self.log_path.read_text().split("\n")[:-1]

    def wait_for(self, *start):
        """Returns the first line that begins with these words."""
        def find():
            return next((line for line in self.lines() if tuple(line[:len(start)]) == start), None)
        return clusters.eventually(f"{self.client} prints {start}", find)

    def lines(self):
        """The complete ones, as lists of words."""
        return [line.split() for line in self.path.read_text().split("\n")[:-1]]

    def names(self):
        """What a watcher takes for registered: (node, process) by name."""
        names = {}
        for kind, *words in self.lines():
            if kind == "put":
                names[words[0]] = int(words[1]), int(words[2])
            elif kind == "remove":
                del names[words[0]]
            elif kind == "node_down":
                names = {name: at for name, at in names.items() if at[0] != int(words[0])}
            elif kind == "reset":
                names = {}
        return names

    def work(self):
        """(time, token) of each step of a candidate."""
        return [(int(words[2]), int(words[1])) for words in self.lines()]


class Session(Running):
    """Has the address "here:1", and the zone "a"."""

    def __init__(self, client, env, path, ttl_ms):
        super().__init__(client, env, path, "session", ttl_ms, "here:1", "a")
        self.calls = 0

    @property
    def node(self):
        return self.wait_for("node")[1]

    def begin(self, *words):
        self.calls += 1
        self.tell(*words)

    def result(self):
        """Waits for that of the last call."""
        def find():
            results = [line for line in self.lines() if line[0] not in ("node", "lost", "error")]
            return results[self.calls - 1:]
        return " ".join(clusters.eventually("the call returns", find, clusters.LONG_WAIT_S)[0])

    def call(self, *words):
        self.begin(*words)
        return self.result()

    def told(self, kind):
        """The arguments of the callback "lost" or "error"."""
        return [" ".join(line[1:]) for line in self.lines() if line[0] == kind]


class Writer(Running):
    """Makes one call at a time, each with its own time limit."""

    def __init__(self, client, env, path):
        super().__init__(client, env, path, "writes")
        self.calls = 0

    def begin(self, *words):
        self.calls += 1
        self.tell(*words)

    def has_succeeded(self):
        """Waits for the result of the last call."""
        results = clusters.eventually("the call returns", lambda: self.lines()[self.calls:],
                                      clusters.LONG_WAIT_S)
        return results[0][0] == "ok"

    def succeeds(self, *words):
        self.begin(*words)
        return self.has_succeeded()


# The times are those of time.monotonic().
Grant = collections.namedtuple("Grant", "token time")
Loss = collections.namedtuple("Loss", "cause time")


class Concurrent(Running):
    """A driver whose calls overlap. The second word of each result is a name."""

    def __init__(self, client, env, path, *words):
        super().__init__(client, env, path, *words)
        self.consumed = collections.Counter()  # lines, by name

    def news(self, name):
        """The lines about a name that expect() has not returned yet."""
        return [line for line in self.lines() if line[1:2] == [name]][self.consumed[name]:]

    def expect(self, kind, name):
        """Waits for the next line about a name, which must be of that kind. Returns its rest."""
        line = clusters.eventually(f"{self.client} prints {kind} {name}",
                                   lambda: self.news(name))[0]
        self.consumed[name] += 1
        assert line[0] == kind, line
        return line[2:]


class Locker(Concurrent):
    """A session with locks, or a caller of lead if `client` ends with "-lead"."""

    def __init__(self, client, env, path, ttl_s, *node):
        command = "lead" if client.endswith("-lead") else "locks"
        super().__init__(client.removesuffix("-lead"), env, path, command, ttl_s * 1000, *node)

    def expect_grant(self, name):
        token, time_ns = self.expect("held", name)
        return Grant(int(token), int(time_ns) / 1e9)

    def expect_loss(self, name):
        time_ns, cause = self.expect("lost", name)
        return Loss(cause, int(time_ns) / 1e9)

    def lock(self, name):
        self.tell("lock", name)
        return self.expect_grant(name)

    def release(self, name):
        self.tell("release", name)
        self.expect("released", name)

    def save(self, name, text):
        self.tell("save", name, text)
        self.expect("saved", name)


class Job(Concurrent):
    """`callsign run`, whose command prints held NAME TOKEN, and lost NAME when it is stopped."""

    SCRIPT = """trap 'echo lost $0; kill $!; exit' TERM
                sleep 3600 &
                echo held $0 $CALLSIGN_REVISION
                wait"""

    def __init__(self, env, path, name, *options, command=clusters.COMMAND):
        super().__init__(command, env, path, "run", name, *options, "--",
                         "sh", "-c", self.SCRIPT, name)


def start_candidate(client, env, path, *run_options):
    """Asks for the lock named like the file, with the default ttl. `client` may be "run"."""
    if client == "run":
        return Job(env, path, path.name, *run_options)
    locker = Locker(client, env, path, DEFAULT_TTL_S)
    locker.tell("lock", path.name)
    return locker
