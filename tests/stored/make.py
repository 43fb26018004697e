"""Makes the archive of a release: python3 tests/stored/make.py VERSION [COMMIT]

It builds the release from the git history. Without COMMIT, it takes the one in the present archive.
The programs run in namespaces of their own, so the archive has no path, port or name of this
machine. Its keys and tokens are made for it alone. Releases up to 0.5.0 need libhttp-parser-dev.
"""

import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import release  # noqa: E402
import scenes  # noqa: E402
import scenes_gateway  # noqa: E402
import scenes_managed  # noqa: E402
import stored  # noqa: E402

ISOLATED = "CALLSIGN_STORED_ISOLATED"
# What the programs have written, but no replica reads.
LEFT_OUT = ("*.log", ".cache", "previous", "survivor/host-1", "backup/replica-1")


def recorded_commit(version: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        stored.unpack(version, pathlib.Path(folder), "commit")
        return pathlib.Path(folder, "commit").read_text().strip()


def isolate(version: str, commit: str) -> None:
    """Runs this script again, with its own network, host name and directory."""
    prepare = (f"ip link set lo up && hostname stored && mount -t tmpfs tmpfs {scenes.ROOT} && "
               'exec "$@"')
    os.environ[ISOLATED] = "1"
    os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--uts", "--mount",
                          "sh", "-c", prepare, "sh", sys.executable, __file__, version, commit])


def record(programs: scenes.Programs) -> None:
    if programs.is_at_least("0.9.0"):
        scenes.record_stepped(programs)
    scenes.record_log(programs)
    scenes.record_three(programs)
    scenes.record_replaced(programs)
    scenes.record_limits(programs)
    earlier = [v for v in stored.releases() if stored.numbers(v) < stored.numbers(programs.version)]
    if earlier:
        scenes.record_upgraded(programs, earlier[-1])
    if programs.version == "0.1.0":
        scenes.record_literal(programs)
    if programs.is_at_least("0.3.0"):
        scenes_managed.record_managed(programs)
        scenes_managed.record_survivor(programs)
    if programs.is_at_least("0.6.0"):
        scenes_gateway.record_gateway(programs)


def pack(archive: pathlib.Path) -> None:
    """The segments of a log are mostly zeros. As holes, they are quick to unpack."""
    for segment in scenes.ROOT.glob("**/raft/*"):
        subprocess.run(["fallocate", "--dig-holes", segment], check=True)
    members = sorted(path.name for path in scenes.ROOT.iterdir())
    partial = archive.with_suffix(".new")
    subprocess.run(["tar", "--create", "--file", partial, "--use-compress-program=xz -9e",
                    "--sparse", "--sort=name", "--numeric-owner", f"--mtime=@{scenes.BEGINNING}",
                    *(f"--exclude={pattern}" for pattern in LEFT_OUT),
                    "--directory", scenes.ROOT, *members], check=True)
    partial.replace(archive)


def main(version: str, commit: str | None = None) -> None:
    commit = commit or recorded_commit(version)
    if ISOLATED not in os.environ:
        release.build(version, commit)
        isolate(version, commit)
    (scenes.ROOT / "commit").write_text(commit + "\n")
    record(scenes.Programs(version, release.sources(version) / "build" / "work"))
    archive = stored.archive_of(version)
    pack(archive)
    print(f"{archive}: {archive.stat().st_size} bytes")


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    main(*sys.argv[1:])
