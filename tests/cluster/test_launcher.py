"""deploy/archive/launcher, in an archive of this build and of this system's libraries."""

import os
import re
import shutil

import pytest

import cluster as clusters
import sandboxes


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


def test_the_sandbox_finds_the_daemon(launch):
    launch("callsign", "sandbox", "run", "--replicas", "1", "--", "callsign", "put", "a", "3", "42")
