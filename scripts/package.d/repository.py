"""Maintains a signed apt repository of static files, with one suite for each Debian release."""

from __future__ import annotations

import gzip
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

SUITES = {"12": "bookworm", "13": "trixie"}
KEYRING = "nova0.gpg"


class RepositoryError(Exception):
    """The packages cannot be added. The message says why."""


def check(root: Path, key: str, packages: Mapping[str, Path]) -> None:
    """Raise RepositoryError if `publish` would fail, or would break the repository for its users."""
    if not (shutil.which("apt-ftparchive") and shutil.which("gpg")):
        raise RepositoryError("the repository needs apt-ftparchive and gpg: apt-get install apt-utils gpg gpg-agent")
    for release, package in packages.items():
        if (published := root / "pool" / SUITES[release] / package.name).exists():
            raise RepositoryError(f"{published} exists, and apt would not upgrade to a new build: raise the version")
    try:
        signature = _output("gpg", "--local-user", key, "--clearsign", stdin=b"test\n")
    except subprocess.CalledProcessError:
        raise RepositoryError(f"gpg cannot sign with the key {key}: see `gpg --list-secret-keys`") from None
    if (keyring := root / KEYRING).exists():
        verify = ["gpgv", "--keyring", str(keyring.resolve())]
        if subprocess.run(verify, input=signature, capture_output=True, check=False).returncode:
            raise RepositoryError(f"users trust {keyring}, which lacks the key {key}: use that key, or delete the file")


def publish(root: Path, key: str, packages: Mapping[str, Path]) -> None:
    """Add the package of each Debian release, and sign the new indexes. Earlier versions stay available."""
    for release, package in packages.items():
        pool = root / "pool" / SUITES[release]
        pool.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(package, pool / package.name)
        _index(root, SUITES[release], key)
    (root / KEYRING).write_bytes(_output("gpg", "--export-options", "export-minimal", "--export", key))


def _index(root: Path, suite: str, key: str) -> None:
    directory = root / "dists" / suite
    architectures = sorted({path.stem.rpartition("_")[2] for path in (root / "pool" / suite).glob("*.deb")})
    for arch in architectures:
        index = _output("apt-ftparchive", "--arch", arch, "packages", f"pool/{suite}", cwd=root)
        (place := directory / f"main/binary-{arch}").mkdir(parents=True, exist_ok=True)
        (place / "Packages").write_bytes(index)
        (place / "Packages.gz").write_bytes(gzip.compress(index, mtime=0))
    fields = {"Origin": "nova0", "Label": "nova0", "Suite": suite, "Codename": suite, "Components": "main"}
    fields["Architectures"] = " ".join(architectures)
    options = [f"-oAPT::FTPArchive::Release::{name}={value}" for name, value in fields.items()]
    release = _output("apt-ftparchive", *options, "release", ".", cwd=directory)
    signed = _output("gpg", "--local-user", key, "--digest-algo", "SHA512", "--clearsign", stdin=release)
    (directory / "InRelease").write_bytes(signed)


def _output(*command: str, stdin: bytes = b"", cwd: Path | None = None) -> bytes:
    return subprocess.check_output(command, input=stdin, cwd=cwd)
