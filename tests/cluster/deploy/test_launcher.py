"""deploy/archive/launcher, in an archive of this build and of this system's libraries."""

import os
import re
import shutil

import pytest

import cluster as clusters
import sandboxes
from command import url

# It does ACTION in each process that has the C library of the archive.
PRELOADED = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

__attribute__((constructor)) static void act_in_archive(void)
{
    Dl_info libc;

    if (dladdr(dlsym(RTLD_NEXT, "puts"), &libc) && strstr(libc.dli_fname, "/unpacked-archive/")) {
        ACTION;
    }
}
"""


@pytest.fixture(scope="module")
def archive(tmp_path_factory):
    top = tmp_path_factory.mktemp("launcher") / "unpacked-archive"
    for part in "bin", "lib", "libexec":
        (top / part).mkdir(parents=True)
    for program in clusters.COMMAND, clusters.DAEMON:
        shutil.copy(program, top / "libexec")
        shutil.copyfile(clusters.TOP / "deploy/archive/launcher", top / "bin" / program.name)
        (top / "bin" / program.name).chmod(0o755)
        for library in re.findall(r"(/.*) \(0x", clusters.run("ldd", program).stdout):
            shutil.copy(library, top / "lib")
            if "/ld-linux" in library:
                (top / "lib" / program.name).symlink_to(os.path.basename(library))
    yield top
    shutil.rmtree(top)


@pytest.fixture
def launch(archive, folder):
    def run(*words, **variables):
        env = {**sandboxes.environment(folder), "PATH": f"{archive}/bin:{os.environ['PATH']}"}
        done = clusters.run(*words, cwd=folder, env={**env, **variables})
        assert done.returncode == 0, done.stderr
        return done

    return run


def build_library(folder, action):
    path = folder / "preloaded.so"
    built = clusters.run("cc", "-shared", "-fPIC", f"-DACTION={action}", "-x", "c", "-", "-o", path,
                         input=PRELOADED)
    assert built.returncode == 0, built.stderr
    return str(path)


def test_the_sandbox_finds_the_daemon(launch):
    launch("callsign", "sandbox", "run", "--replicas", "1", "--", "callsign", "put", "a", "3", "42")


def test_a_job_and_its_check_get_the_preload_unchanged(shared, name, folder, launch):
    library = build_library(folder, "_exit(1)")
    for preload in {}, {"LD_PRELOAD": ""}, {"LD_PRELOAD": f"{library} {library}"}:
        done = launch("callsign", "run", name, "--endpoint", url(shared[1]),
                      "--health-cmd", "env >part && mv part checked", "--",
                      "sh", "-c", "until [ -e checked ]; do sleep 0.05; done; env", **preload)
        for variables in done.stdout, (folder / "checked").read_text():
            assert dict(re.findall(r"^(\w*PRELOAD\w*)=(.*)", variables, re.M)) == preload
        (folder / "checked").unlink()


def test_programs_start_each_other_despite_the_preload(folder, launch):
    library = build_library(folder, "_exit(1)")
    done = launch("callsign", "sandbox", "run", "--replicas", "1", "--",
                  "callsign", "run", "job", "--", "printenv", "LD_PRELOAD", LD_PRELOAD=library)
    assert done.stdout == f"{library}\n"


def test_the_daemon_keeps_a_preload_that_works(folder, launch):
    library = build_library(folder, 'fputs("loaded", stderr)')
    assert launch("callsignd", "--version", LD_PRELOAD=library).stderr == "loaded"


def test_the_daemon_warns_of_a_preload_that_fails(folder, launch):
    library = build_library(folder, "_exit(1)")
    assert "LD_PRELOAD is ignored" in launch("callsignd", "--version", LD_PRELOAD=library).stderr
