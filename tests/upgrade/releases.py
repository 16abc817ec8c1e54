"""Install earlier releases from git history, without pip or network access.

The code of a release is extracted once into `.venv-releases/`. Each test machine gets a small virtual environment that
links to that code and borrows its third-party packages from the environment that runs the tests. Installing another
version swaps the links, so running processes see their files change, as they do after `pip install --upgrade`.
"""

from __future__ import annotations

import ast
import io
import json
import os
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import venv
import warnings
from dataclasses import dataclass
from pathlib import Path

import pytest

import nova0

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / ".venv-releases"
_DIST_INFO = "nova0-0.dist-info"

# This program prints the files from which an environment loads the package, the agents and all entry points.
_PROBE = """
import importlib.metadata, importlib.util, json, nova0
installed = importlib.metadata.entry_points()
points = [point for group in installed.groups if group.startswith("nova0.") for point in installed.select(group=group)]
modules = ["nova0", "nova0.agents", *(point.module for point in points if point.group == "nova0.agents")]
print(json.dumps({
    "files": [importlib.util.find_spec(module).origin for module in modules],
    "entry_points": sorted([point.group, f"{point.name}={point.value}"] for point in points),
}))
"""


@dataclass(frozen=True)
class Release:
    """A released commit. The first two releases both call themselves version 0.1.0."""

    name: str
    commit: str
    version: str = "0.1.0"

    def source(self) -> Path:
        """Return a directory with the release's code and tests, and extract it from git history on first use.

        Skips the calling test if the commit is not available, as in a source tarball or a shallow clone.
        """
        target = CACHE / self.commit
        if target.exists():
            return target
        git = ["git", "-C", str(ROOT)]
        if (
            not shutil.which("git")
            or subprocess.run([*git, "cat-file", "-e", self.commit], capture_output=True).returncode
        ):
            reason = (
                f"the upgrade from release {self.name} was NOT tested, because this checkout has no git history with "
                "that commit. Use a full clone, or run `git fetch --unshallow`."
            )
            warnings.warn(reason, stacklevel=1)  # By default, pytest prints warnings but not the reasons for skips.
            pytest.skip(reason)
        paths = ["setup.py", "nova0", "agents", "tests"]
        archive = subprocess.run([*git, "archive", self.commit, *paths], capture_output=True, check=True).stdout
        CACHE.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            tree = Path(scratch) / "tree"
            with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
                opened.extraction_filter = getattr(tarfile, "data_filter", None)
                opened.extractall(tree)
            try:
                tree.rename(target)
            except OSError:  # Another test worker may have finished first.
                if not target.exists():
                    raise
        return target


PREVIEW = Release("1954956", "19549560f93d3e2f7df79d69bd810a1c1436c1da")
V0_1_0 = Release("954b4249", "954b4249b2e4dd97250eadd087d4b70a52cafd5d")
V0_2_0 = Release("a8923956", "a89239567cf73dd06e585e3463fd77c6025aa7eb", "0.2.0.dev0")
V0_3_0 = Release("e8449b0d", "e8449b0d17a7ab54144c940049a358873ba949d3", "0.3.0.dev0")
V0_4_0 = Release("193e7305", "193e730549ab968f407c89fd1680ca9c786f3362", "0.4.0.dev0")
RELEASES = (PREVIEW, V0_1_0, V0_2_0, V0_3_0, V0_4_0)


class Environment:
    """The Python environment of one machine, in which one version of nova0 is installed at a time."""

    def __init__(self, path: Path, release: Release | None) -> None:
        venv.create(path, symlinks=True)
        self.python = path / "bin/python"
        self._packages = path / f"lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
        # Python does not read the .pth files of a directory that is added this way, so the editable installation of
        # the working tree stays invisible.
        borrowed = dict.fromkeys(sysconfig.get_path(name) for name in ("purelib", "platlib"))
        (self._packages / "dependencies.pth").write_text("".join(f"{directory}\n" for directory in borrowed))
        self.install(release)

    def install(self, release: Release | None) -> None:
        """Replace the installed code with `release`, or with the working tree if it is None, and verify the result."""
        source = release.source() if release else ROOT
        package, dist_info = self._packages / "nova0", self._packages / _DIST_INFO
        for directory in (package, dist_info):
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
        for entry in (source / "nova0").iterdir():
            if entry.name != "__pycache__":
                (package / entry.name).symlink_to(entry)
        (package / "agents").symlink_to(source / "agents")
        version = release.version if release else nova0.__version__
        (dist_info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: nova0\nVersion: {version}\n")
        groups = _entry_points(source / "setup.py")
        sections = ["\n".join([f"[{group}]", *points]) for group, points in groups.items()]
        (dist_info / "entry_points.txt").write_text("\n\n".join(sections) + "\n")

        environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        probe = subprocess.run([self.python, "-c", _PROBE], cwd="/", env=environment, capture_output=True, text=True)
        assert probe.returncode == 0, probe.stderr
        loaded = json.loads(probe.stdout)
        trees = {(source / "nova0").resolve(), (source / "agents").resolve()}
        for file in loaded["files"]:
            assert trees & set(Path(file).resolve().parents), f"{file} is not from {source}"
        declared = [[group, point] for group in groups if group.startswith("nova0.") for point in groups[group]]
        assert loaded["entry_points"] == sorted(declared)


def _entry_points(setup_py: Path) -> dict[str, list[str]]:
    """Return the entry points that a setup.py declares, by group, without running it."""
    keywords = (node for node in ast.walk(ast.parse(setup_py.read_text())) if isinstance(node, ast.keyword))
    return dict(ast.literal_eval(next(keyword.value for keyword in keywords if keyword.arg == "entry_points")))
