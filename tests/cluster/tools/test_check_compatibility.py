"""The stage compatibility leaves out only the tests that this version has in the same form."""

import runpy

import pytest

import cluster as clusters

MODULE = clusters.TOP / "tests/compatibility/differences.py"
Differences = runpy.run_path(str(MODULE))["Differences"]

FILES = {
    "suite/conftest.py": "import fixtures",
    "suite/scene.py": "import proxy",
    "suite/test_a.py": 'run("scene.py")',
    "suite/test_b.py": "import test_a",
    "suite/test_c.py": 'read("docs/limits.md")',
    "docs/limits.md": "10 s",
    "api.h": "/* A comment. */\nint f(void);",
    "tests/lib/fixtures.py": "import release",
    "tests/lib/proxy.py": "",
    "tests/lib/release.py": "",
    "tests/lib/unused.py": "",
    "tests/long-tests": "",
}


@pytest.fixture
def trees(folder):
    for top in "old", "new":
        for name, text in FILES.items():
            path = folder / top / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    return Differences(folder / "old", folder / "new")


def selected(trees):
    modules = trees.modules("suite", helpers=["tests/lib/*", "docs/*"], common=["api.h"])
    return "".join(sorted(name.removesuffix(".py")[-1] for name in modules))


@pytest.mark.parametrize("name, text, expected", [
    ("suite/test_b.py", "changed", "b"),
    ("suite/test_a.py", "changed", "ab"),
    ("suite/test_new.py", "added", ""),
    ("suite/conftest.py", "changed", "abc"),
    ("docs/limits.md", "5 s", "c"),
    ("api.h", "/* Another\n * comment. */\nint f(void);", ""),
    ("api.h", "/* A comment. */\nlong f(void);", "abc"),
    ("tests/lib/fixtures.py", "changed", "abc"),
    ("tests/lib/proxy.py", "changed", "ab"),
    ("tests/lib/release.py", "changed", ""),
    ("tests/lib/unused.py", "changed", ""),
    ("tests/long-tests", "suite/test_c.py::test_slow\n", "c"),
])
def test_a_change_selects_the_modules_that_use_the_file(trees, name, text, expected):
    (trees.new / name).write_text(text)
    assert selected(trees) == expected


def test_a_removed_module_is_selected(trees):
    (trees.new / "suite/test_c.py").unlink()
    assert selected(trees) == "c"


def test_a_pattern_without_a_match_fails(trees):
    with pytest.raises(AssertionError, match="the release has no moved/"):
        trees.files("moved/*")
