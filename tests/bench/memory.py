"""What the memory of a replica consists of, next to the sizing rule: ./bench memory."""

import concurrent.futures

import report
import systems

import api  # in tests/lib, which systems adds to the path

NAMES = 4_000_000
BATCH = 128
CLIENTS = 4
TIMEOUT_S = 900
MIB = 1 << 20
# The rule of docs/internals/limits.md.
TIMES_THE_NAMES, BYTES_PER_NAME, BASE_MIB = 3, 100, 256


def put_part(port: int, part: int, names: int, nodes: range) -> None:
    """Registers every fourth batch of the names, which belong to these nodes in turn."""
    with api.Api(port, TIMEOUT_S) as one:
        for at in range(part * BATCH, names, CLIENTS * BATCH):
            ops = ",".join(f'{{"op":"put","name":"{nodes[0]}/{i}","process_id":{i},'
                           f'"node_id":{nodes[i % len(nodes)]}}}'
                           for i in range(at, min(at + BATCH, names)))
            answer = one.request("POST", "/api/batch", f'{{"ops":[{ops}]}}')
            assert answer.status == 200, answer


def put(system: systems.Callsign, names: int, nodes: range) -> None:
    port = system.leader().port
    with concurrent.futures.ProcessPoolExecutor(CLIENTS) as pool:
        for part in [pool.submit(put_part, port, i, names, nodes) for i in range(CLIENTS)]:
            part.result()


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
        put(system, NAMES, range(1, 2))
        rows = [row(system, f"{NAMES:,} short names are registered")]
        for nodes in (range(1, 3), range(1, 2)):
            put(system, NAMES, nodes)
        rows.append(row(system, "all are written twice more"))
    head = ["MiB after", "names", "last snapshot", "RSS", "peak", "sizing rule"]
    page.say(report.table(head, rows))
    page.end([dict(zip(head, cells, strict=True)) for cells in rows])
