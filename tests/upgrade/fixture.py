"""Fixtures as they lie in this folder: two machines' state and what the API told of it, in one archive each.

Files name the folder they lie in; an archive has HOME there instead, and `unpack` the folder it is given.
"""

from __future__ import annotations

import io
import json
import stat
import tarfile
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parent
HOME = b"@HOME@"
TOLD = "told.json"
MOST_BYTES = 500_000  # Each of its three backups has a compressed copy of the store.
# logs; SQLite's index of its journal, which it makes anew; what ties a state folder to the machine it was made on
LEFT_OUT = ("/log/", "-shm", "/mesh/machine", "/addons")


def archives() -> list[Path]:
    """Every fixture, the oldest first."""
    return sorted(FOLDER.glob("*.tar.xz"))


def pack(home: Path, told: dict[str, Any], into: Path) -> None:
    (home / TOLD).write_text(json.dumps(told, indent=1))
    with tarfile.open(into, "w:xz", preset=9) as archive:
        for path in sorted(home.rglob("*")):
            name = str(path.relative_to(home))
            if path.is_socket() or any(part in name for part in LEFT_OUT):
                continue
            entry = tarfile.TarInfo(name)
            entry.mode = stat.S_IMODE(path.stat().st_mode)
            if path.is_dir():
                entry.type = tarfile.DIRTYPE
                archive.addfile(entry)
                continue
            body = path.read_bytes()
            if not path.name.startswith("store.sqlite"):  # A path of another length would corrupt the database.
                body = body.replace(str(home).encode(), HOME)
            entry.size = len(body)
            archive.addfile(entry, io.BytesIO(body))


def unpack(archive: Path, home: Path) -> dict[str, Any]:
    """Put the machines into `home`; what the API told of them."""
    with tarfile.open(archive) as opened:
        for entry in opened:
            path = home / entry.name
            if entry.isdir():
                path.mkdir()
            else:
                file = opened.extractfile(entry)
                assert file is not None
                path.write_bytes(file.read().replace(HOME, str(home).encode()))
            path.chmod(entry.mode)
    return json.loads((home / TOLD).read_text())
