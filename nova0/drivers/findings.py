"""What is found of a machine, with the remedy: by `nova0 doctor`, and by drivers that say what they need of it."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from nova0.system.packages import install_hint

OK, WARNING, BLOCKS = "ok", "warning", "blocks"


@dataclass(frozen=True)
class Finding:
    """`level`: ok, warning (something is worse than it could be) or blocks (servers can't run here)."""

    subject: str
    level: str
    found: str
    remedy: str = ""


def refusal(subject: str, message: str) -> Finding:
    """An error that keeps servers from running here, whose message ends in ": REMEDY"."""
    found, _, remedy = message.rpartition(": ")
    return Finding(subject, BLOCKS, found or message, remedy)


@dataclass
class Look:
    """The machine as the checks see it. `root` stands before every path, "/" outside of tests."""

    state_path: Path
    root: Path = Path("/")
    port: int = 8774
    listen: str = "127.0.0.1"
    running: bool = False  # nova0 is up here: its own ports are rightly taken
    networks: bool = True  # guests' networks are made here: bridges, DHCP, rules
    path: str | None = None  # PATH for programs; None: the system's folders

    def text(self, path: str) -> str:
        """A file's text, stripped; "" where there is none."""
        try:
            return (self.root / path.lstrip("/")).read_text().strip()
        except OSError:
            return ""

    def program(self, name: str) -> str | None:
        """Where a program is; system folders are looked at even when PATH lacks them."""
        return shutil.which(name, path=self.search_path)

    @property
    def search_path(self) -> str:
        """Return the directories in which programs are looked up."""
        return "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" if self.path is None else self.path

    def programs(self, wanted: Mapping[str, str], purpose: str, level: str = BLOCKS) -> list[Finding]:
        """Whether each program is here; `wanted` names the Debian package that has it. `level`: of what is missing."""
        return [
            Finding(program, OK, where)
            if (where := self.program(program))
            else Finding(program, level, f"not installed ({purpose})", install_hint(package, self.root))
            for program, package in wanted.items()
        ]
