"""Compiles and runs programs that use libcallsign."""

import pytest

import api
import cluster as clusters

HAMMER = clusters.BUILD / "tests" / "client" / "hammer"
ANSWERS = clusters.BUILD / "tests" / "client" / "answers"
LIBRARY = clusters.BUILD / ".libs"


def urls(replicas):
    return [f"http://{api.HOST}:{r.http_port}" for r in replicas]


def is_sanitized():
    return "-fsanitize" in (clusters.BUILD / "config.log").read_text(errors="replace")


def is_built():
    return HAMMER.exists() and ANSWERS.exists()


needs_check = pytest.mark.skipif(not is_built(), reason="make check has not built the programs")


def compile_program(folder, source):
    (folder / "keeper.c").write_text(source)
    flags = ["-fsanitize=address,undefined"] if "-fsanitize" in (
        clusters.BUILD / "config.log").read_text(errors="replace") else []
    built = clusters.run("cc", "-Wall", "-I", clusters.TOP / "client", folder / "keeper.c",
                         "-o", folder / "keeper", "-L", LIBRARY, f"-Wl,-rpath,{LIBRARY}",
                         "-lcallsign", "-pthread", *flags)
    assert built.returncode == 0, built.stderr
    return folder / "keeper"
