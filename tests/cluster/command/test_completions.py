"""Completions for bash and zsh, in a real shell in a terminal: types the beginning of a command and
the tab key, and checks the command that the shell runs."""

import contextlib
import os
import pty
import select
import shutil
import subprocess
import time

import pytest

import cluster as clusters

COMPLETIONS = clusters.TOP / "deploy" / "completions"
# A program that prints its arguments replaces "callsign".
SAYS = 'callsign() { printf "<%s>" "$@"; echo "<end>"; }'
SHELLS = {
    "bash": (["bash", "--norc", "--noprofile", "-i"],
             f"source '{COMPLETIONS}/callsign'; {SAYS}"),
    "zsh": (["zsh", "-f", "-i"],
            f"fpath=('{COMPLETIONS}' $fpath); autoload -U compinit; compinit -D -u; {SAYS}"),
}


class Shell:
    """A shell in a separate terminal."""

    def __init__(self, name, folder):
        arguments, setup = SHELLS[name]
        self.parent, child = pty.openpty()
        self.process = subprocess.Popen(
            arguments, stdin=child, stdout=child, stderr=child, cwd=folder, start_new_session=True,
            env={"PATH": os.environ["PATH"], "HOME": str(folder), "TERM": "vt100",
                 "LC_ALL": "C.UTF-8"})
        os.close(child)
        self.run(f"{setup}; echo '<re''ady>'", "<ready>")

    def run(self, line, until):
        """Types the line, and returns what the terminal shows until `until`."""
        os.write(self.parent, line.encode() + b"\r")
        shown = b""
        ends = time.monotonic() + 30
        while until.encode() not in shown:
            ready, _, _ = select.select([self.parent], [], [], max(0, ends - time.monotonic()))
            assert ready, f"{until} did not come: {shown!r}"
            shown += os.read(self.parent, 4096)
        return shown.decode(errors="replace")

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.parent)


@pytest.fixture(params=sorted(SHELLS))
def shell(request, folder):
    if shutil.which(request.param) is None:
        pytest.skip(f"{request.param} is not installed")
    (folder / "backup one").touch()
    with contextlib.closing(Shell(request.param, folder)) as opened:
        yield opened


@pytest.mark.parametrize("typed, ran", [
    ("rem\tn", "remove n"),
    ("bat\tbac\t", "batch backup_one"),
    ("snap\tinsp\tbac\t", "snapshot inspect backup_one"),
    ("cla\tconf\tc-1 42", "claim confirm c-1 42"),
    ("gro\tjo\tworkers 3 42", "group join workers 3 42"),
    ("env rem\t7", "env remove 7"),
    ("ru\tn --tt\t5 -- ls", "run n --ttl 5 -- ls"),
    ("get n --consis\tst\t", "get n --consistency stale"),
    ("put n 1 2 --if-a\t--js\t", "put n 1 2 --if-absent --json"),
    ("status --col\tnev\t", "status --color never"),
    ("list --ca bac\t--pre\tx", "list --ca backup_one --prefix x"),
    # after options, whose values may look like words or URLs
    ("--json rem\tn", "--json remove n"),
    ("--timeout 5 sta\t", "--timeout 5 status"),
    ("--endpoint http://h:1 cla\tconf\tc-1 42", "--endpoint http://h:1 claim confirm c-1 42"),
    ("--color never --endpoint=get list --pref\tx", "--color never --endpoint=get list --prefix x"),
    ("--col\tnev\tget n", "--color never get n"),
    ("help sna\t", "help snapshot"),
    ("sand\tdr\t--stri\t--sce\tstar\t-- bac\t",
     "sandbox drill --strict --scenes start -- backup_one"),
    ("sandbox --replicas 1 ru\t--fau\thar\t", "sandbox --replicas 1 run --faults harsh"),
    ("sandbox cut lea\tfol\t--on\t", "sandbox cut leader follower --one-way"),
    ("sandbox start --endp\t", "sandbox start --endp"),
    # words that the command does not accept are not offered
    ("status --pref\t", "status --pref"),
])
def test_completes(shell, typed, ran):
    words = "".join(f"<{word.replace('_', ' ')}>" for word in ran.split(" "))
    assert words in shell.run(f"callsign {typed}", "<end>")
