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

STALL_TIMEOUT_S = 20.0  # A download is given up when no byte arrives for this long.
DOWNLOAD_TIMEOUT_S = 600.0


class CannotBuild(Exception):
    """The image cannot be built on this machine. The message names the step that failed, and the remedy."""


def require_apt() -> None:
    """Raise CannotBuild if apt or dpkg is missing."""
    for program in ("apt-get", "apt-cache", "dpkg", "dpkg-deb"):
        if shutil.which(program) is None:
            raise CannotBuild(f"{program} was not found: the tiny image is made of Debian packages; build it on Debian")


class Archive:
    """The packages that this machine's apt sources offer for one architecture. All methods raise CannotBuild."""

    def __init__(self, arch: str, work: Path) -> None:
        """Use the machine's package lists or, for a foreign architecture, download new lists into `work`."""
        self.arch = arch
        self._options = ["-o", "APT::Sandbox::User=root"]
        if arch != _run("reading the architecture", "dpkg", "--print-architecture").strip():
            lists = work.absolute() / "lists"
            (lists / "partial").mkdir(parents=True)
            for option in (
                f"APT::Architecture={arch}",
                f"APT::Architectures={arch}",
                f"Dir::State::lists={lists}",
                "Dir::State::status=/dev/null",
                f"Dir::Cache={work.absolute()}",
                "Acquire::Languages=none",
            ):
                self._options += ["-o", option]
            _fetch(["apt-get", "-q", *self._options, "update", "--error-on=any"], lists)

    def kernel_package(self) -> str:
        """Return the package to which linux-image-cloud-ARCH refers."""
        meta = f"linux-image-cloud-{self.arch}"
        with contextlib.suppress(CannotBuild):
            for name in self._depends(meta).get(meta, []):
                if name.startswith("linux-image-"):
                    return name
        if not Path("/etc/debian_version").exists() or "ID=debian" not in Path("/etc/os-release").read_text().split():
            raise CannotBuild(f"the tiny image needs Debian's package {meta}, which this distribution does not have")
        raise CannotBuild(f"apt does not know the package {meta}: run apt-get update")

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
