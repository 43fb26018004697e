"""tools/install-deps uses what is there, names what is not, and removes nothing."""

import re
import shutil

import pytest

import cluster as clusters

PROGRAMS = ("ar", "as", "autoconf", "automake", "awk", "bash", "cc", "dirname", "env", "grep",
            "libtoolize", "make", "mktemp", "pkg-config", "rm", "tail", "tr", "uname")
LIBRARIES = {"gnutls": "3.10.0", "libcurl": "7.88.1", "libmicrohttpd": "0.9.75", "libuv": "1.44.2",
             "raft": "0.15.0"}


def library(name, version):
    return f"Name: {name}\nDescription: none\nVersion: {version}\n"


def package(name, *fields):
    return "\n".join([f"Package: {name}", "Version: 1", "Architecture: all", "Maintainer: none",
                      "Description: none", *fields, "\n"])


class System:
    """The tools for building, without a package manager."""

    def __init__(self, folder):
        self.folder = folder
        for name in PROGRAMS:
            (folder / name).symlink_to(shutil.which(name, path="/usr/bin"))

    def add_script(self, name, line):
        (self.folder / name).write_text(f"#!/bin/sh\n{line}\n")
        (self.folder / name).chmod(0o755)

    def add_apt(self, installed, available):
        """The real apt, which only simulates, with a database of its own."""
        here = self.folder
        (here / "status").write_text(package(installed, "Status: install ok installed"))
        (here / "Packages").write_text(available)
        (here / "apt.conf").write_text(f'Dir "{here}"; Dir::State::status "{here}/status";\n'
                                       'Dir::Cache ""; Dir::Bin::dpkg "/usr/bin/dpkg";\n')
        self.add_script("id", "echo 0")
        self.add_script("dpkg-query", f'exec /usr/bin/dpkg-query --admindir={here} "$@"')
        self.add_script("apt-get", f"APT_CONFIG={here}/apt.conf exec /usr/bin/apt-get "
                                   f'--simulate --with-source {here}/Packages "$@"')

    def install(self, missing=None, **versions):
        for name, version in (LIBRARIES | versions).items():
            if name != missing:
                (self.folder / f"{name}.pc").write_text(library(name, version))
        return clusters.run(clusters.TOP / "tools/install-deps", "build",
                            env={"PATH": str(self.folder), "PKG_CONFIG_LIBDIR": str(self.folder)})


@pytest.fixture
def system(folder):
    return System(folder)


def test_libraries_serve_without_a_package_manager(system):
    done = system.install()
    assert (done.returncode, done.stdout) == (0, "nothing to install\n"), done.stderr


def test_a_missing_library_is_named_for_each_distribution(system):
    done = system.install(missing="libuv")
    assert done.returncode == 1
    for command in ("apt-get install --no-remove libuv1-dev", "dnf install libuv-devel",
                    "pacman -S --needed libuv", "apk add libuv-dev"):
        assert f" {command}\n" in done.stderr


def test_bash_is_named_for_alpine(system):
    (system.folder / "bash").unlink()
    done = system.install()
    assert done.returncode == 1
    assert " apk add bash\n" in done.stderr and '"Without root"' in done.stderr


def test_old_libraries_are_named_before_anything_is_installed(system):
    system.add_apt("libuv1-dev", package("libgnutls28-dev", "Filename: none", "Size: 1"))
    done = system.install(missing="gnutls", libuv="1.43.0", libcurl="7.81.0")
    assert (done.returncode, done.stdout) == (1, "")
    assert "libuv 1.43.0 is too old; it must be 1.44 or later" in done.stderr
    assert "libcurl 7.81.0 is too old" in done.stderr
    assert '"Without root"' in done.stderr


def test_an_old_library_from_apt_is_noticed(system):
    system.add_apt("other", "")
    system.add_script("apt-get", f"echo '{library('libuv', '1.9.0')}' >{system.folder}/libuv.pc")
    done = system.install(missing="libuv")
    assert done.returncode == 1
    assert "libuv 1.9.0 is too old" in done.stderr


def test_the_versions_are_those_of_configure():
    configure = (clusters.TOP / "configure.ac").read_text()
    table = (clusters.TOP / "tools/dependencies").read_text()
    needed = dict(re.findall(r"NEEDS\(\[\w+\], \[(\S+) >= ([\d.]+)\]", configure))
    assert needed and dict(re.findall(r"library:(\S+)>=(\S+)", table)) == needed


def test_the_other_flavour_of_libcurl_stays(system):
    system.add_apt("libcurl4-openssl-dev", "")
    done = system.install(missing="libcurl")  # as if pkg-config were not installed yet
    assert (done.returncode, done.stdout) == (0, "nothing to install\n"), done.stderr


def test_it_says_what_it_installs(system):
    system.add_apt("other", package("libuv1-dev", "Filename: none", "Size: 1"))
    done = system.install(missing="libuv")
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("to be installed with apt: libuv1-dev\n")


def test_a_conflict_removes_nothing(system):
    system.add_apt("other", package("libuv1-dev", "Filename: none", "Size: 1", "Conflicts: other"))
    done = system.install(missing="libuv")
    assert done.returncode == 1
    assert "remove is disabled" in done.stderr
