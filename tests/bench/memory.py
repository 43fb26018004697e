"""What the memory of a replica consists of, next to the sizing rule: ./bench memory."""

import report
import scale
import systems

NAMES = 4_000_000
MIB = 1 << 20
# The rule of docs/operations/setup.md.
TIMES_THE_NAMES, BYTES_PER_NAME, BASE_MIB = 3, 100, 256


def row(system, after):
    member = system.leader()
    names, snapshot = (system.metric(member, f"callsign_{what}_bytes") / MIB
                       for what in ("names", "snapshot"))
    rule = TIMES_THE_NAMES * names + BYTES_PER_NAME * NAMES / MIB + BASE_MIB
    return [after, *map(report.figure, (names, snapshot, member.rss_mb(),
                                        member.memory_mb("VmHWM"), rule))]


def run(options, folder):
    page = report.Report(options.results, "memory", "Memory")
    with systems.Callsign(folder, count=1) as system:
        scale.put(system, NAMES, range(1, 2))
        rows = [row(system, f"{NAMES:,} short names are registered")]
        for nodes in (range(1, 3), range(1, 2)):
            scale.put(system, NAMES, nodes)
        rows.append(row(system, "all are written twice more"))
    head = ["MiB after", "names", "last snapshot", "RSS", "peak", "sizing rule"]
    page.say(report.table(head, rows))
    page.end([dict(zip(head, cells, strict=True)) for cells in rows])
