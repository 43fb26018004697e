"""Finds the tests of the release that this version does not have in the same form.

The stages go, python, clients and erlang run all others against the same clients. For a change
of a client, ./check since selects its stage and clients together with this one.
"""

import re
from collections.abc import Iterable
from pathlib import Path

# It lists the releases, so it always differs.
RELEASES = "tests/lib/release.py"


def essence(path: Path) -> bytes:
    """The contents of a file, without the comments if it is a header."""
    data = path.read_bytes()
    if path.suffix != ".h":
        return data
    code = re.sub(rb"/\*.*?\*/", b" ", data, flags=re.DOTALL)
    return b" ".join(code.split())


class Differences:
    """Compares two trees. All paths and patterns are relative to their tops."""

    def __init__(self, old: Path, new: Path) -> None:
        self.old = old
        self.new = new

    def files(self, *patterns: str) -> set[str]:
        """The files of the release. A pattern without a match is a mistake of the caller."""
        found: set[str] = set()
        for pattern in patterns:
            paths = [path for path in self.old.glob(pattern) if path.is_file()]
            assert paths, f"the release has no {pattern}"
            found.update(str(path.relative_to(self.old)) for path in paths)
        return found - {RELEASES}

    def changed(self, names: Iterable[str]) -> set[str]:
        return {name for name in names if not (self.new / name).is_file()
                or essence(self.new / name) != essence(self.old / name)}

    def mentions(self, name: str, others: Iterable[str]) -> bool:
        """A module counts as used if its name occurs at all, since tests also start programs."""
        if not name.endswith(".py"):
            return False
        text = (self.old / name).read_text()
        words = [re.escape(Path(other).name.removesuffix(".py")) for other in others]
        return any(re.search(rf"\b{word}\b", text) for word in words)

    def modules(self, directory: str, helpers: Iterable[str], common: Iterable[str]) -> set[str]:
        """The test modules in `directory` that differ, or that use a file which differs.

        A module uses the files of its directory and the `helpers` that it names, also indirectly.
        All modules use conftest.py and the `common` files.
        """
        shared = self.files(f"{directory}/conftest.py", *common)
        tests = self.files(f"{directory}/test_*.py")
        candidates = shared | self.files(f"{directory}/*.py", *helpers)
        affected = self.changed(candidates)
        while users := {name for name in candidates - affected if self.mentions(name, affected)}:
            affected |= users
        if affected & shared:
            return tests
        # Only the stage long runs these today, and a change of a client does not select it.
        long_tests = (self.new / "tests/long-tests").read_text()
        return {name for name in tests if name in affected or name in long_tests}
