"""Downloads and unpacks the Debian packages of the tiny image. Nothing is installed, and root is not needed."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from nova0.system import atomic_file
from nova0.system.packages import install_hint, is_debian

STALL_TIMEOUT_S = 20.0  # A download is given up when no byte arrives for this long.
DOWNLOAD_TIMEOUT_S = 600.0
# Other distributions build from this release. Debian 12's keys have signed it too, so an older keyring can verify it.
RELEASE = "trixie"
ROOT, KEYRING = Path("/"), Path("/usr/share/keyrings/debian-archive-keyring.gpg")


class CannotBuild(Exception):
    """The image cannot be built on this machine. The message names the step that failed, and the remedy."""


def require_apt() -> None:
    """Raise CannotBuild if apt or dpkg is missing."""
    for program in ("apt-get", "apt-cache", "dpkg", "dpkg-deb"):
        if shutil.which(program) is None:
            raise CannotBuild(f"{program} was not found: the tiny image is made of Debian packages; build it on Debian")


def debian_keys(work: Path) -> Path:
    """Create a directory in `work` with the keys of Debian's archive, and return it. Raise CannotBuild.

    If the keyring is not installed, it is downloaded from this machine's apt sources, which apt verifies.
    """
    root = ROOT
    if not (root / KEYRING.relative_to("/")).exists():
        (root := work / "keyring").mkdir(parents=True)
        try:
            _fetch(["apt-get", "-q", "-o", "APT::Sandbox::User=root", "download", "debian-archive-keyring"], root)
        except CannotBuild as error:
            remedy = f"apt-get update, and then {install_hint('debian-archive-keyring')}"
            raise CannotBuild(f"Debian's keyring is missing ({error}): run {remedy}") from None
        unpack(next(root.glob("*.deb")), root)
    keys = work.absolute() / "keys"
    atomic_file.write(keys / "debian.gpg", (root / KEYRING.relative_to("/")).read_bytes(), 0o644, sync=False)
    keys.chmod(0o755)  # apt verifies signatures as a user of its own.
    return keys


class Archive:
    """The packages that this machine's apt sources offer for one architecture. All methods raise CannotBuild."""

    def __init__(self, arch: str, work: Path) -> None:
        """Use the machine's package lists or, for a foreign architecture, download new lists into `work`."""
        self.arch, self._work = arch, work.absolute()
        self._options = ["-o", "APT::Sandbox::User=root"]
        if arch != _run("reading the architecture", "dpkg", "--print-architecture").strip():
            self._update(self._work)

    def _update(self, directory: Path, *options: str) -> None:
        """Download package lists into `directory`, and use only those from now on."""
        (directory / "lists/partial").mkdir(parents=True)
        for option in (
            f"APT::Architecture={self.arch}",
            f"APT::Architectures={self.arch}",
            f"Dir::State::lists={directory / 'lists'}",
            "Dir::State::status=/dev/null",
            f"Dir::Cache={directory}",
            "Acquire::Languages=none",
            *options,
        ):
            self._options += ["-o", option]
        _fetch(["apt-get", "-q", *self._options, "update", "--error-on=any"], directory / "lists")

    def _use_debian(self) -> None:
        """Replace this machine's apt sources with the mirrors that mmdebstrap uses for Debian."""
        if shutil.which("mmdebstrap") is None:
            raise CannotBuild(f"the tiny image needs Debian's kernel, and so mmdebstrap: {install_hint('mmdebstrap')}")
        keys, empty = debian_keys(self._work), self._work / "debian"
        only_settings = ["--mode=chrootless", "--variant=extract", "--skip=update,check/chrootless"]
        _run("finding Debian's mirrors", "mmdebstrap", *only_settings, RELEASE, str(empty))
        self._update(
            empty,
            f"Dir::Etc::SourceList={empty}/etc/apt/sources.list",
            f"Dir::Etc::SourceParts={empty}/etc/apt/sources.list.d",
            f"Dir::Etc::Preferences={empty}/etc/apt/preferences",
            f"Dir::Etc::PreferencesParts={empty}/etc/apt/preferences.d",
            f"Dir::Etc::TrustedParts={keys}",
            "APT::Default-Release=",
        )

    def kernel_package(self) -> str:
        """Return the package to which linux-image-cloud-ARCH refers.

        If another distribution lacks that package, this and all later calls use Debian's archive instead.
        """
        meta = f"linux-image-cloud-{self.arch}"
        if not self._kernel_of(meta) and not is_debian():
            self._use_debian()
        if not (name := self._kernel_of(meta)):
            raise CannotBuild(f"apt does not know the package {meta}: run apt-get update")
        return name

    def _kernel_of(self, meta: str) -> str:
        with contextlib.suppress(CannotBuild):
            return next((name for name in self._depends(meta).get(meta, []) if name.startswith("linux-image-")), "")
        return ""

    def with_libraries(self, names: list[str]) -> list[str]:
        """Return `names` and all library packages that they need, directly or indirectly."""
        known = self._depends("--recurse", *names)
        wanted = list(names)
        for name in wanted:
            for needed in known.get(name, []):
                if needed not in wanted and re.match(r"lib(?!linux)|zlib", needed):
                    wanted.append(needed)
        return wanted

    def download(self, names: list[str], into: Path) -> list[Path]:
        """Download packages into a new directory and return their files. apt verifies the archive's signatures."""
        into.mkdir(mode=0o755, parents=True)
        for kernel in [name for name in names if name.startswith("linux-image-")]:
            # After Debian 13, this package is empty, and depends on parts that have the same version in their names.
            needed = self._depends(kernel).get(kernel, [])
            names = [*names, *(name for name in needed if name.endswith(kernel.removeprefix("linux-image")))]
        _fetch(["apt-get", "-q", *self._options, "download", *names], into)
        return sorted(into.glob("*.deb"))

    def _depends(self, *arguments: str) -> dict[str, list[str]]:
        """Return the dependencies of each package that `apt-cache depends` lists, without virtual packages."""
        found: dict[str, list[str]] = {}
        package = ""
        listing = _run("reading package lists", "apt-cache", *self._options, "depends", "--important", *arguments)
        for line in listing.splitlines():
            if line and not line.startswith((" ", "<")):
                package = line.strip()
                found.setdefault(package, [])
            elif match := re.match(r"\s*\|?(?:Pre)?Depends: ([^<\s]+)$", line):
                found.setdefault(package, []).append(match.group(1))
        return found


def unpack(package: Path, into: Path) -> None:
    """Extract the files of a package."""
    into.mkdir(parents=True, exist_ok=True)
    _run(f"unpacking {package.name}", "dpkg-deb", "-x", str(package), str(into))


def _run(step: str, *command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, env=os.environ | {"LC_ALL": "C"})
    if done.returncode:
        raise CannotBuild(f"{step} failed: {_first_error(done.stderr)}")
    return done.stdout


def _fetch(command: list[str], directory: Path) -> None:
    """Run an apt command that downloads into `directory`, and kill it when the directory stops changing."""
    with tempfile.TemporaryFile("w+", errors="replace") as errors:
        apt = subprocess.Popen(
            command, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=errors, process_group=0
        )
        try:
            _wait_while_progressing(apt, directory)
        finally:
            if apt.poll() is None:
                os.killpg(apt.pid, signal.SIGKILL)  # The group includes apt's download helpers.
                apt.wait()
        errors.seek(0)
        if apt.returncode:
            raise CannotBuild(f"downloading packages failed: {_first_error(errors.read())}")


def _wait_while_progressing(apt: subprocess.Popen[bytes], directory: Path) -> None:
    began = changed = time.monotonic()
    size = 0
    while True:
        with contextlib.suppress(subprocess.TimeoutExpired):
            apt.wait(0.2)
            return
        with contextlib.suppress(OSError):  # apt renames a file when it is complete.
            if size != (size := sum(path.stat().st_size for path in directory.rglob("*"))):
                changed = time.monotonic()
        if time.monotonic() - changed > STALL_TIMEOUT_S:
            raise CannotBuild(f"the package mirror sent nothing for {STALL_TIMEOUT_S:g} s")
        if time.monotonic() - began > DOWNLOAD_TIMEOUT_S:
            raise CannotBuild(f"downloading packages took more than {DOWNLOAD_TIMEOUT_S / 60:g} minutes")


def _first_error(output: str) -> str:
    """Return apt's first error message, without the credentials that a mirror's URL may contain."""
    lines = output.strip().splitlines() or ["no message"]
    line = next((line for line in lines if line.startswith("E: ")), lines[-1]).removeprefix("E: ")
    return re.sub(r"(?<=://)[^/\s]*@", "", line)[:300]
