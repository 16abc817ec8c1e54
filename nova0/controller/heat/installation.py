"""Installs Heat into a virtual environment in the state directory."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0.system import atomic_file
from nova0.system.packages import install_hint

VERSION = "27.0.1"
REQUIREMENTS = Path(__file__).with_name("requirements.txt")
_MARK = f"heat-{VERSION}-{sys.implementation.cache_tag}"


class InstallationFailed(OSError):
    """The message has the cause and the remedy."""


def directory(state_dir: Path) -> Path:
    return state_dir / "addons/heat"


def obstacle(state_dir: Path) -> str:
    """Return why this machine cannot run Heat, or an empty text."""
    if not (directory(state_dir) / _MARK).exists():
        return f"Heat {VERSION} is not installed for the controller's Python: run `nova0 addon enable heat` there"
    return _missing_sandbox()


def install(state_dir: Path) -> None:
    """Download and install Heat, unless it is installed. Raise OSError."""
    if missing := _missing_sandbox():
        raise InstallationFailed(missing)
    with _locked(state_dir) as target:
        if (target / _MARK).exists():
            return
        try:
            _run([sys.executable, "-I", "-m", "venv", "--clear", str(target)], install_hint("python3-venv"))
            options = ["--no-deps", "--only-binary=:all:", "--no-input", "--disable-pip-version-check"]
            _run(
                [str(target / "bin/python"), "-I", "-m", "pip", "install", *options, "-r", str(REQUIREMENTS)],
                "check the free disk space and pip's access to a package index",
            )
            _run(["sync", "--file-system", str(target)], "check the disk")
        except BaseException:
            shutil.rmtree(target, ignore_errors=True)
            raise
        atomic_file.write(target / _MARK, b"")


def remove(state_dir: Path) -> None:
    """Remove the environment and the log. Raise OSError."""
    with _locked(state_dir) as target:
        if target.exists():
            (target / _MARK).unlink(missing_ok=True)
            shutil.rmtree(target)
    for path in state_dir.glob("log/heat.log*"):
        path.unlink()


@contextmanager
def _locked(state_dir: Path) -> Iterator[Path]:
    (state_dir / "run").mkdir(0o700, exist_ok=True)
    with atomic_file.locked(state_dir / "run/heat.install") as is_held:
        if not is_held:
            raise InstallationFailed("another command is installing or removing Heat: wait for it, and try again")
        yield directory(state_dir)


def _missing_sandbox() -> str:
    return "" if shutil.which("bwrap") else f"Heat's sandbox needs bubblewrap: {install_hint('bubblewrap')}"


def _run(command: list[str], remedy: str) -> None:
    done = subprocess.run(command, capture_output=True, errors="replace", umask=0o022, check=False)
    if done.returncode:
        cause = (done.stderr.strip() or done.stdout.strip()).rpartition("\n")[2]
        raise InstallationFailed(f"Heat could not be installed ({cause}): {remedy}, and try again")
