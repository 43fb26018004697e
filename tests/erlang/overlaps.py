"""Judges the steps that callsign_round_worker has logged."""

import collections

# The "moment" of a resumed holder is counted in steps, so that the load does not change it.
MOMENT_STEPS = 2

Step = collections.namedtuple("Step", "time_s token kind process")


def read_steps(folder, name):
    steps = []
    for path in folder.glob(f"*.{name}.steps"):
        for line in path.read_text().split("\n")[:-1]:
            kind, token, time_ns, process = line.split()
            steps.append(Step(int(time_ns) / 1e9, int(token), kind, process))
    return sorted(steps)


def violations(steps, freeze_s):
    """Returns the steps that follow a step of another process with the same or a higher token.

    Only the first unchecked steps after a freeze may do that. A freeze is a gap of `freeze_s` in
    the steps of a process, because an overloaded machine also freezes nodes."""
    found = []
    newest = None
    last_time_s = {}
    allowances = collections.Counter()
    overlapping = set()
    for step in steps:
        gap_s = step.time_s - last_time_s.get(step.process, step.time_s)
        last_time_s[step.process] = step.time_s
        if gap_s >= freeze_s and step.process not in overlapping:
            allowances[step.process] = MOMENT_STEPS
        is_allowed = step.kind == "unchecked" and allowances[step.process] > 0
        if step.kind == "unchecked":
            allowances[step.process] -= 1

        if newest is None or step.token > newest.token:
            newest = step
        elif step.process != newest.process:
            overlapping.add(step.process)
            if not is_allowed:
                found.append(step)
    return found
