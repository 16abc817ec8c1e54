from __future__ import annotations

import os
import pwd
import shutil
import tempfile
from pathlib import Path

import pytest

from nova0.host.disk.ownership import Owner
from nova0.host.virt.fake import FakeDriver
from tests.unit.host.conftest import option  # noqa: F401
from tests.unit.volumes.storage_lab import StorageLab


@pytest.fixture
def entry():
    """Of the pool `pool` in `volume_backends`."""
    return "pool:file"


@pytest.fixture
def lab_kind():
    return StorageLab


@pytest.fixture
def lab(entry, lab_kind, monkeypatch):
    """In a folder whose name leaves room for sockets. As root, its guests' user is an unprivileged one."""
    folder = Path(tempfile.mkdtemp(prefix="nova0-"))
    folder.chmod(0o711)
    if os.geteuid() == 0:
        monkeypatch.setattr(FakeDriver, "owner", lambda self: Owner(pwd.getpwnam("nobody").pw_uid, 4242))
    made = lab_kind(folder, entry)
    made.host()
    yield made
    made.close()
    shutil.rmtree(folder)
