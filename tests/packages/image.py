"""Builds the container image with buildah, which needs no engine. A minimal Debian stands in for
the base images, so it needs no registry either."""

import dataclasses
import json
import pathlib
import re
import shutil
import subprocess
from typing import Any

import cluster as clusters
import roots

DOCKERFILE = clusters.TOP / "deploy/container/Dockerfile"


@dataclasses.dataclass
class Image:
    """The files of a stage, and the settings with which its containers start."""

    root: roots.Root
    config: dict[str, Any]


class Builder:
    """Keeps its layers in `folder`, so that a stage is built once for all targets."""

    def __init__(self, folder: pathlib.Path) -> None:
        self._folder = folder
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        base = self._buildah("from", "scratch")
        self._buildah("add", base, str(roots.bare("trixie")), "/")
        self._buildah("config", "--env", f"PATH={roots.PATH}", base)
        self._buildah("commit", "--rm", "--format=docker", base, "base")
        for name in re.findall(r"(?m)^FROM (\S+)", DOCKERFILE.read_text()):
            assert name.startswith("debian:trixie")
            self._buildah("tag", "base", name)

    def _buildah(self, *words: str) -> str:
        """Its mounts end with the call, even if that is interrupted."""
        done = subprocess.run(
            ["unshare", "--mount", "buildah", "--storage-driver=overlay",
             f"--root={self._folder}/layers", f"--runroot={self._folder}/run", *words],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout.strip()

    def build(self, name: str, *options: str) -> Image:
        archive = self._folder / f"{name}.tar"
        self._buildah("build", "--isolation=chroot", "--pull-never", "--layers", "--format=docker",
                      f"--file={DOCKERFILE}", f"--tag={name}", f"--output=type=tar,dest={archive}",
                      *options, str(clusters.TOP))
        described = json.loads(self._buildah("inspect", "--type=image", name))
        return Image(roots.Root(self._folder / name, archive), described["Docker"]["config"])

    def remove(self) -> None:
        shutil.rmtree(self._folder)
