"""The registry for Erlang, next to OTP's global: ./bench erlang."""

import os
import subprocess
import sys

import report
import systems

NODES = (3, 10)
NAMES = 1000  # on the node that looks them up, and as many on the others
REGISTRIES = ("callsign", "global")
LOOKUPS = {
    "lookup_remote": "lookups, names of other nodes",
    "lookup_local": "lookups, names of the same node",
}
JOBS = {
    **LOOKUPS,
    "register_one": "registrations, one process",
    "register_all": "registrations, 16 processes on each node",
    "start_one": "`gen_server` starts, one process",
    "start_all": "`gen_server` starts, 16 processes on each node",
}
# Simultaneous starts, and the supervisors that share them.
BURSTS = ((2000, 1), (2000, 64), (30000, 64))
# The nodes share the CPUs, so idle schedulers must not spin.
FLAGS = ("+S 1 +SDcpu 1 +sbwt none +sbwtdcpu none +sbwtdio none "
         "-start_epmd false -epmd_module callsign_test_epmd "
         "-kernel inet_dist_use_interface {127,0,0,1}")


def erl(*arguments, **variables):
    """Returns the output of erl, which does not get the user's settings for callsign."""
    inherited = {name: value for name, value in os.environ.items()
                 if not name.startswith("CALLSIGN_")}
    env = {**inherited, "ERL_FLAGS": FLAGS, "ERL_CRASH_DUMP_SECONDS": "0", **variables}
    done = subprocess.run(["erl", "-noinput", *map(str, arguments)], env=env, check=False,
                          stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"bench: erl failed:\n{done.stdout}")
    return done.stdout


def run_module(folder, module, *arguments):
    """Runs the module against a new cluster, and returns the fields of each of its results."""
    with systems.Callsign(folder) as system:
        leader = system.leader()
        members = [leader, *(member for member in system.members if member is not leader)]
        output = erl("-pa", folder / "erlang" / "ebin", folder / "erlang" / "test",
                     "-run", module, "main", *arguments,
                     CALLSIGN_ENDPOINTS=",".join(member.url for member in members))
    results = []
    for line in output.splitlines():
        if line.startswith("result "):
            results.append(line.split()[1:])
        else:
            print(line, file=sys.stderr)
    return results


def measure(nodes, options, folder):
    """Returns the runs by job and registry."""
    ports = [systems.clusters.free_port() for _ in range(nodes)]
    results = run_module(folder, "callsign_bench",
                         options.runs, round(1000 * options.seconds), NAMES, *ports)
    runs = {job: {registry: [] for registry in REGISTRIES} for job in JOBS}
    for job, registry, count, wall_us, cpu_us in results:
        result = {"rate": 1e6 * int(count) / int(wall_us)}
        if job in LOOKUPS:
            result["cpu_ns"] = 1e3 * int(cpu_us) / int(count)
        runs[job][registry].append(result)
    return runs


def measure_burst(starts, supervisors, folder):
    [(wall_us, cpu_us)] = run_module(folder, "callsign_burst", starts, supervisors)
    return {"starts": starts, "supervisors": supervisors,
            "seconds": int(wall_us) / 1e6, "cpu_seconds": int(cpu_us) / 1e6}


def burst_table(bursts):
    titles = ["simultaneous starts on demand", "supervisors", "seconds", "CPU seconds of the node"]
    rows = [[f"{burst['starts']:,}", burst["supervisors"],
             f"{burst['seconds']:.1f}", f"{burst['cpu_seconds']:.1f}"] for burst in bursts]
    return report.table(titles, rows)


def table(title, jobs, quantity, data):
    """A ratio above 1 means that callsign is better."""
    rows = []
    for job, label in jobs.items():
        for nodes, runs in data.items():
            ours, theirs = (report.median([result[quantity] for result in runs[job][registry]])
                            for registry in REGISTRIES)
            dividend, divisor = (ours, theirs) if quantity == "rate" else (theirs, ours)
            ratio = f"{dividend / divisor:.2f}" if divisor else ""
            rows.append([label, nodes, report.figure(ours), report.figure(theirs), ratio])
    return report.table([title, "nodes", "callsign", "`global`", "ratio"], rows)


def run(options, folder):
    """The mode `erlang` of ./bench."""
    subprocess.run([systems.TOP / "client" / "erlang" / "compile", folder,
                    "callsign_bench", "callsign_burst", "callsign_fixture", "callsign_test_epmd"],
                   check=True)
    release = erl("-eval", "io:put_chars(erlang:system_info(otp_release)), halt().")
    sizes = NODES[:1] if options.quick else NODES
    data = {nodes: measure(nodes, options, folder) for nodes in sizes}
    layouts = BURSTS[:-1] if options.quick else BURSTS
    bursts = [measure_burst(starts, supervisors, folder) for starts, supervisors in layouts]
    page = report.Report(options.results, "erlang", "Erlang")
    page.say(table("per second", JOBS, "rate", data))
    page.say(table("CPU ns for each", LOOKUPS, "cpu_ns", data))
    page.say(f"Medians of {options.runs} runs of {options.seconds} s, on OTP {release}.")
    page.say(burst_table(bursts))
    page.end({**data, "bursts": bursts})
