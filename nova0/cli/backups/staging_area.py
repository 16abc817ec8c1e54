"""Reserves the directory in which a restore assembles disks for the controller."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0.cli.failure import Failure
from nova0.controller.data_files import staging
from nova0.system import atomic_file


@contextmanager
def reserved(state_path: Path) -> Iterator[None]:
    """Provide the empty directory, and remove it afterwards. Raise Failure if another process is using it."""
    if state_path.stat().st_uid != os.geteuid():
        raise Failure(f"the controller could not read your files: run this as the owner of {state_path}")
    directory = staging.directory(state_path)
    with atomic_file.locked(staging.lock_path(state_path)) as held:
        if not held:
            raise Failure("another restore is running, or a plan is testing a backup: try again in a few minutes")
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(mode=0o700)
        try:
            yield
        finally:
            shutil.rmtree(directory)
