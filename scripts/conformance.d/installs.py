"""Other projects' programs at their pinned versions, in a folder that git ignores, and nowhere else."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

REPO = Path(__file__).resolve().parents[2]
FOLDER = Path(os.environ.get("NOVA0_CONFORMANCE_VENV", REPO / ".venv-conformance"))
SDK = "openstacksdk==4.22.0"
OSC = "python-openstackclient==10.5.0"
TEMPEST = "tempest==47.0.0"
CLIENTS = (
    SDK, OSC, "python-novaclient==18.13.1", "python-glanceclient==4.13.0",
    "python-cinderclient==9.10.0", "osc-placement==4.9.1", "keystoneauth1==5.20.0", "apache-libcloud==3.9.1",
    # what their tests import
    TEMPEST, "oslotest==6.2.0", "testscenarios==0.7.0", "requests-mock==1.12.1", "ddt==1.7.2",
)  # fmt: skip
OCTAVIA = (
    SDK, OSC, "python-octaviaclient==3.15.0", "python-barbicanclient==7.6.0", TEMPEST, "octavia-tempest-plugin==3.5.0",
    "barbican-tempest-plugin==4.6.0",  # It declares the option without which Octavia's TLS tests are skipped.
)  # fmt: skip


def clients() -> Path:
    """The programs of the environment that the Python clients share."""
    return from_pypi("clients", *CLIENTS)


def designate() -> Path:
    """Return the programs of the environment that has Designate's Tempest plugin and client."""
    return from_pypi(
        "designate", SDK, OSC, TEMPEST, "designate-tempest-plugin==0.30.0", "python-designateclient==7.1.0"
    )


def heat() -> Path:
    """Return the programs of the environment that has Heat's Tempest plugin and client."""
    return from_pypi("heat", SDK, OSC, TEMPEST, "heat-tempest-plugin==3.0.0", "python-heatclient==5.3.0")


def octavia() -> Path:
    """Return the programs of the environment that has the Tempest plugins and clients of Octavia and Barbican."""
    return from_pypi("octavia", *OCTAVIA)


def keystone() -> Path:
    """Return the programs of the environment that has Keystone's Tempest plugin and the stock client."""
    return from_pypi("keystone", SDK, OSC, TEMPEST, "keystone-tempest-plugin==0.22.0")


def from_pypi(name: str, *pins: str) -> Path:
    """The folder of programs of a virtual environment with these packages."""

    def install(folder: Path) -> None:
        _run(sys.executable, "-m", "venv", str(folder))
        _run(str(folder / "bin/python"), "-m", "pip", "install", "--no-compile", *pins)

    return _once(name, pins, install) / "bin"


def sdk_examples() -> Path:
    """A folder with the package `examples`, which openstacksdk's tests import and only its source archive has."""

    def install(folder: Path) -> None:
        as_source = ("--no-deps", "--no-binary", "openstacksdk")
        _run(str(clients() / "python"), "-m", "pip", "download", *as_source, SDK, cwd=folder)
        archive = next(folder.glob("*.tar.gz"))
        examples = f"{archive.name.removesuffix('.tar.gz')}/examples"
        _run("tar", "--extract", "--strip-components=1", "--file", archive.name, examples, cwd=folder)

    return _once("sdk-examples", (SDK,), install)


def from_debian(name: str, *pins: str) -> Path:
    """The root under which these packages of Debian 12 are unpacked. It needs apt's lists, but not root."""

    def install(folder: Path) -> None:
        _run("apt-get", "download", *pins, cwd=folder)
        for package in folder.glob("*.deb"):
            _run("dpkg", "--extract", str(package), str(folder))
            package.unlink()

    return _once(name, pins, install)


def from_conda_forge(name: str, *pins: str) -> Path:
    """Install conda-forge packages with micromamba, and return their prefix."""

    def install(folder: Path) -> None:
        if shutil.which("micromamba") is None:
            sys.exit(f"conformance: {name} comes from conda-forge, so it needs micromamba on the PATH")
        _run("micromamba", "create", "--yes", "--prefix", str(folder / "env"), "--channel", "conda-forge", *pins)

    return _once(name, pins, install) / "env"


def _once(name: str, pins: tuple[str, ...], install: Callable[[Path], None]) -> Path:
    folder, wanted = FOLDER / name, "\n".join(pins)
    mark = folder / "mark"
    if not mark.exists() or mark.read_text() != wanted:
        print(f"installing {name} in {folder}", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        install(folder)
        mark.write_text(wanted)
    return folder


def _run(*words: str, cwd: Path | None = None) -> None:
    done = subprocess.run(words, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"conformance: {' '.join(words)}: {done.stderr[-2000:]}")
