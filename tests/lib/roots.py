"""Root directories with a new Debian, to install packages and run their programs with chroot.

As a program, `roots.py SUITE` prints the path of an archive with that Debian release.
"""

import os
import platform
import shutil
import signal
import subprocess
import sys
import time
import zlib

import release

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
AGE_MAX_S = 7 * 86400  # older package lists name files that the mirrors no longer have


def this_suite():
    """The name of the Debian release of this machine."""
    return platform.freedesktop_os_release()["VERSION_CODENAME"]


def bare(suite, packages=()):
    """Returns the path of an archive with a minimal Debian and these packages, which is created if
    necessary."""
    include = [f"--include={package}" for package in packages]
    variant = f"-{zlib.crc32(' '.join(packages).encode()):08x}" if packages else ""
    archive = release.CACHE / "systems" / f"{suite}{variant}.tar"
    if not archive.exists() or time.time() - archive.stat().st_mtime > AGE_MAX_S:
        archive.parent.mkdir(parents=True, exist_ok=True)
        part = archive.with_suffix(f".{os.getpid()}")
        subprocess.run(["mmdebstrap", "--quiet", "--variant=minbase", "--format=tar", *include,
                        suite, part], check=True, stdin=subprocess.DEVNULL)
        part.rename(archive)
    return archive


class Root:
    """A root directory, unpacked from an archive. remove() also ends its processes."""

    def __init__(self, path, archive):
        self.path = path
        self._started = []
        if path.exists():
            shutil.rmtree(path)
        path.mkdir(parents=True)
        subprocess.run(["tar", "--extract", "--file", archive, "--directory", path], check=True)
        # Host names are resolved as on this machine, also those of package servers.
        for name in ("etc/resolv.conf", "etc/hosts"):
            shutil.copy(f"/{name}", path / name)
        # Packages must not start their services when they are installed.
        policy = path / "usr/sbin/policy-rc.d"
        policy.write_text("#!/bin/sh\nexit 101\n")
        policy.chmod(0o755)

    def _chroot(self, command, user):
        who = [f"--userspec={user}"] if user else []
        return ["chroot", *who, str(self.path), *map(str, command)]

    def _environment(self, more):
        proxies = {k: v for k, v in os.environ.items() if k.lower().endswith("_proxy")}
        return {"PATH": PATH, "HOME": "/root", "LC_ALL": "C.UTF-8",
                "DEBIAN_FRONTEND": "noninteractive", **proxies, **(more or {})}

    def run(self, *command, user=None, env=None, check=True, timeout=600):
        """Runs a command in the root and waits for its end."""
        done = subprocess.run(self._chroot(command, user), capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, timeout=timeout, check=False,
                              env=self._environment(env))
        if check:
            said = (done.stdout + done.stderr)[-3000:]
            assert done.returncode == 0, (command, done.returncode, said)
        return done

    def start(self, *command, user=None, env=None, log=subprocess.DEVNULL):
        """Starts a command in the root and does not wait for it."""
        process = subprocess.Popen(self._chroot(command, user), stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log, start_new_session=True,
                                   env=self._environment(env))
        self._started.append(process)
        return process

    def has(self, path):
        return os.path.lexists(self.path / path.lstrip("/"))

    def remove(self):
        for process in self._started:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        shutil.rmtree(self.path)


if __name__ == "__main__":
    print(bare(sys.argv[1]))
