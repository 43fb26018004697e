"""The command changes its environment only before its first thread. The resolver and libcurl call
getenv(), which crashes if setenv() moves the variables meanwhile."""

import pytest

import cluster as clusters
from command import script

# That race is rare, so this library ends each process in which it is possible.
GUARD = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define REAL(function) ((__typeof__(function) *)dlsym(RTLD_NEXT, #function))

static _Atomic pid_t threaded; /* a child has only one thread again */

static void refuse_with_threads(const char *name)
{
    if (threaded == getpid()) {
        fprintf(stderr, "%s is changed after a thread has started\n", name);
        _exit(99);
    }
}

int pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*run)(void *), void *data)
{
    threaded = getpid();
    return REAL(pthread_create)(thread, how, run, data);
}

int setenv(const char *name, const char *value, int replaces)
{
    refuse_with_threads(name);
    return REAL(setenv)(name, value, replaces);
}

int unsetenv(const char *name)
{
    refuse_with_threads(name);
    return REAL(unsetenv)(name);
}
"""


@pytest.mark.parametrize("start", [
    "callsign run single",
    "callsign run checked --health-cmd true",
    "callsign run outer -- callsign run inner",
    "callsign sandbox run --replicas 1",
])
def test_no_variable_changes_while_threads_run(shared, folder, start):
    guard = folder / "guard.so"
    built = clusters.run("cc", "-shared", "-fPIC", "-x", "c", "-", "-o", guard, input=GUARD)
    assert built.returncode == 0, built.stderr
    names = ",".join(f"http://localhost:{replica.http_port}" for replica in shared)
    printed = script(f"LD_PRELOAD='{guard}' {start} -- echo started", folder,
                     CALLSIGN_ENDPOINTS=names)
    assert printed == "started\n"
