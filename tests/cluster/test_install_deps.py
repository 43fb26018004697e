"""tools/install-deps uses what is there, names what is not, and removes nothing."""

import shutil

import pytest

import cluster as clusters

PROGRAMS = ("ar", "as", "autoconf", "automake", "awk", "cc", "dirname", "env", "grep", "libtoolize",
            "make", "mktemp", "pkg-config", "rm", "tail", "tr", "uname")
LIBRARIES = {"gnutls", "libcurl", "libmicrohttpd", "libuv", "raft"}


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

    def install(self, missing=None):
        for name in LIBRARIES - {missing}:
            text = f"Name: {name}\nDescription: none\nVersion: 0.15.0\n"
            (self.folder / f"{name}.pc").write_text(text)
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
