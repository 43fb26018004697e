"""Runs the drivers that conftest.py describes."""

import signal
import subprocess

import cluster as clusters

COMPLETE = ("c", "go", "python")
ALL = (*COMPLETE, "rust")


def call(client, env, *words, timeout_ms=clusters.LONG_WAIT_S * 1000):
    """The line that the driver prints."""
    done = subprocess.run([clusters.BUILD / "drivers" / client, *map(str, words)], text=True,
                          env={**env, "DRIVER_TIMEOUT_MS": str(timeout_ms)}, capture_output=True,
                          check=False, timeout=2 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


class Running:
    """A driver that runs until the end of a `with` block, and prints to a file."""

    def __init__(self, client, env, path, *words):
        self.client, self.path = client, path
        with open(path, "ab") as out:
            self.process = subprocess.Popen([clusters.BUILD / "drivers" / client, *map(str, words)],
                                            env=env, stdin=subprocess.DEVNULL, stdout=out)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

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
