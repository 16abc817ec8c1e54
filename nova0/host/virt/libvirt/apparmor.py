"""Adds nova0's paths to libvirt's AppArmor profiles, so that guests run with AppArmor enforcing.

libvirt's virt-aa-helper writes a profile for each guest. Two kinds of rule are missing without this module:

- The helper reads each disk to find its backing file, but its own profile covers only well-known directories and
  file name suffixes. A guest whose base image the helper cannot read is denied that image.
- The helper adds no rules for the UNIX sockets of volumes, live migrations and clones, nor for a clone's memory or
  the local volumes that a guest opens directly.

The rules are kept in a marked section for each state directory. Other lines of the same files are preserved.
"""

from __future__ import annotations

import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from nova0.objects.errors import DriverError
from nova0.system import atomic_file, programs

PROFILES = Path("/etc/apparmor.d")
HELPER = "usr.lib.libvirt.virt-aa-helper"
GUEST = "abstractions/libvirt-qemu"
PARSER_PATH = "/usr/sbin:/sbin"


@dataclass(frozen=True)
class Rules:
    """The rules for one state directory. `profiles` is the directory of the machine's AppArmor profiles."""

    state_dir: Path
    image_cache: Path
    profiles: Path = PROFILES

    def install(self) -> None:
        """Write the rules and load them, unless they are current. Raise DriverError with nothing changed."""
        self._apply(self._wanted())

    def remove(self) -> bool:
        """Remove the rules, and return whether there were any. Raise DriverError with nothing changed."""
        return self._apply({})

    def are_installed(self) -> bool:
        """Return whether the files contain the current rules."""
        return not self._changes(self._wanted())

    def guest_rules(self) -> list[str]:
        """Return the rules for the profile of every guest."""
        state = _escaped(self.state_dir)
        return [
            f'"{state}/images/_nbd/*" rw,',  # volumes
            f'"{state}/images/_transfers/*-{{nbd,id,mem,out}}" rw,',  # the disks of a guest that leaves, and cloning
            f'"{state}/instances/*/{{ram,nbd}}" rw,',  # the memory and the disks of a guest that arrives
            # Only root can enter these directories, so a guest can use only the descriptors that nova0 passes to it.
            f'"{state}/volumes/*/*/disk.qcow2" rwk,',
            '"/{,**/}nova0-volumes/*/disk.qcow2" rwk,',
            '"/dev/.nova0/*" rwk,',
            f'"{state}/images/_passed/*" rwk,',
            '"/sys/devices/virtual/block/dm-*/queue/zoned" r,',  # QEMU reads this when it opens a logical volume.
        ]

    def _wanted(self) -> dict[Path, list[str]]:
        state, cache = _escaped(self.state_dir), _escaped(self.image_cache)
        helper, drop_in, local = self._files()
        # libvirt 9.0 has no drop-in directory, and later Debian releases deprecate the local file.
        guest = drop_in if f"<{GUEST}.d>" in _read(self.profiles / GUEST) else local
        return {
            helper: [f'"{cache}/*" r,', f'"{state}/instances/*/*" r,'],
            guest: self.guest_rules(),
        }

    def _files(self) -> tuple[Path, Path, Path]:
        return self.profiles / "local" / HELPER, self.profiles / f"{GUEST}.d/nova0", self.profiles / "local" / GUEST

    def _changes(self, wanted: dict[Path, list[str]]) -> dict[Path, tuple[str, str]]:
        """Return the old and the new text of each file that differs from `wanted`."""
        name = ascii(str(self.state_dir.resolve()))
        begin, end = f"# BEGIN nova0 {name}\n", f"# END nova0 {name}\n"
        section = re.compile(f"{re.escape(begin)}.*?{re.escape(end)}", re.DOTALL)
        changes = {}
        for path in self._files():
            old = _read(path)
            ours = "".join([begin, *(f"{rule}\n" for rule in wanted[path]), end]) if path in wanted else ""
            if "".join(section.findall(old)) != ours:
                rest = section.sub("", old)
                changes[path] = old, rest + ("\n" if rest and not rest.endswith("\n") else "") + ours
        return changes

    def _apply(self, wanted: dict[Path, list[str]]) -> bool:
        written: dict[Path, str] = {}
        try:
            for path, (old, new) in self._changes(wanted).items():
                self._write(path, new)
                written[path] = old
            if written:
                self._reload_helper()
        except OSError as error:
            for path, old in written.items():
                self._write(path, old)
            raise DriverError(
                f"cannot update libvirt's AppArmor rules in {self.profiles} ({error}): "
                "run nova0 as root, and check that the directory is writable"
            ) from error
        return bool(written)

    def _write(self, path: Path, text: str) -> None:
        if not text and path.parent.name.endswith(".d"):  # the local files must exist, because Debian 12 requires them
            path.unlink(missing_ok=True)
            return
        path.parent.mkdir(parents=True, exist_ok=True)
        atomic_file.write(path, text.encode(errors="surrogateescape"), 0o644)

    def _reload_helper(self) -> None:
        """Load the helper's profile again. libvirt compiles a guest's profile each time that the guest starts."""
        parser, profile = shutil.which("apparmor_parser", path=PARSER_PATH), self.profiles / HELPER
        if parser and profile.exists():
            done = programs.run([parser, "--replace", "--skip-read-cache", "--write-cache", str(profile)])
            if done.returncode:
                raise OSError(f"apparmor_parser: {' '.join(done.stderr.split())[-300:]}")


def _escaped(path: Path) -> str:
    """Return the real path for a quoted rule. Each byte that might be syntax becomes `?`, which matches one byte."""
    return re.sub(rb"[^A-Za-z0-9/._ -]", b"?", bytes(path.resolve())).decode()


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape")
    except FileNotFoundError:
        return ""
