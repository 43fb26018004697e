"""Judges the counts that callsign_round_worker has read from its checkpoint and stored in it."""

import bisect
import collections
import itertools

Access = collections.namedtuple("Access", "kind value began_ns ended_ns")


def read_accesses(folder, name):
    accesses = []
    for path in folder.glob(f"*.{name}.checkpoints"):
        for line in path.read_text().split("\n")[:-1]:
            kind, *numbers = line.split()
            accesses.append(Access(kind, *map(int, numbers)))
    return accesses


def violations(accesses):
    """Returns the reads that are below an access which had ended before them, and the writes that
    are not above it."""
    ordered = sorted(accesses, key=lambda access: access.ended_ns)
    ends_ns = [access.ended_ns for access in ordered]
    highest = list(itertools.accumulate((access.value for access in ordered), max, initial=0))
    found = []
    for access in ordered:
        least = highest[bisect.bisect_left(ends_ns, access.began_ns)]
        if access.kind == "stored":
            least += 1
        if access.value < least:
            found.append(access)
    return found
