"""Gives the owner the SSH key and the configuration files that a backup has of its controller."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from pathlib import Path

from nova0.cli.cloud import ssh_key
from nova0.cli.failure import Failure
from nova0.cli.machine.person import caller
from nova0.processes.backups.machine_files import MAX_FILE_BYTES
from nova0.repository.repository import Repository
from nova0.system import atomic_file, outside

CONFIG_DIRECTORY = "restored-config"


def restore(repository: Repository, backup: str, state_path: Path) -> list[str]:
    """Write the files that this machine lacks, without replacing any. Return a line for each."""
    lines, manifest = [], repository.manifest(backup)
    for restore_one, files in ((_restore_key, manifest.ssh_keys), (_restore_config, manifest.config_files)):
        for path, blob in files.items():
            try:
                lines += restore_one(Path(path), repository.read_blob(blob, MAX_FILE_BYTES), state_path)
            except (Failure, OSError, UnicodeError) as error:
                lines.append(f"{path} was not restored: {error}")
    return lines


def _restore_key(former: Path, data: bytes, state_path: Path) -> list[str]:
    own = ssh_key.path_of(person := caller(), state_path)
    if _has(own, data):
        return []
    ssh_key.check(text := data.decode())
    if own.exists():
        path = own.with_name(f"{own.name}{ssh_key.RESTORED}{hashlib.sha256(data).hexdigest()[:12]}")
        ssh_key.store_shared(path, text, person)
        outside.remember(state_path, outside.RESTORED_KEY, path)
    else:
        ssh_key.store_shared(path := own, text, person)
        ssh_key.adopt(path, person, state_path)
    return [f"the SSH key {former} was restored as {path}, and `nova0 shell SERVER` uses it"]


def _restore_config(former: Path, data: bytes, state_path: Path) -> list[str]:
    """The file does not take effect, because it can name the addresses and disks of the former machine."""
    if _has(former, data):
        return []
    atomic_file.write(path := state_path / CONFIG_DIRECTORY / former.name, data)
    return [f"the backup's {former} is in {path}: copy the settings that apply to this machine before `nova0 up`"]


def _has(path: Path, data: bytes) -> bool:
    with suppress(OSError):
        return path.is_file() and path.stat().st_size == len(data) and path.read_bytes() == data
    return False
