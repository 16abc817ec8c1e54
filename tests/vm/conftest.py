"""Fixtures for tests with real guests: a switch with hosts, the tiny image (built once for its source)."""

from gevent import monkey

monkey.patch_all()

import fcntl  # noqa: E402
import os  # noqa: E402
import tempfile  # noqa: E402
from collections.abc import Iterator  # noqa: E402
from pathlib import Path  # noqa: E402

import pytest  # noqa: E402

from nova0.host.image import tiny  # noqa: E402
from nova0.host.image.tiny import root_filesystem  # noqa: E402
from nova0.host.image.tiny.build import recipe  # noqa: E402
from tests.vm.hosts import Host, Switch  # noqa: E402
from tests.vm.networks import NetworkDrivers  # noqa: E402

KEPT = Path(tempfile.gettempdir()) / "nova0-tests"  # outlives a run: the image and libvirt's slow first look


@pytest.fixture(scope="session")
def capability_cache() -> Path:
    """Return the capability cache for the installed QEMU and libvirt. libvirt discards a cache when either changes."""
    KEPT.mkdir(exist_ok=True)
    patterns = ("bin/qemu-system-*", "lib/*/qemu", "sbin/libvirtd", "lib/*/libvirt/*/*.so")
    installed = [one for pattern in patterns for one in Path("/usr").glob(pattern)]
    return KEPT / f"libvirt-cache-without-kvm-{max((int(one.stat().st_ctime) for one in installed), default=0)}"


@pytest.fixture(scope="module")
def switch() -> Iterator[Switch]:
    made = Switch(f"n0t{os.getpid()}")
    yield made
    made.close()


@pytest.fixture(scope="module")
def host(switch: Switch, capability_cache: Path) -> Host:
    return switch.host(capability_cache)


@pytest.fixture(scope="module")
def two_hosts(switch: Switch) -> tuple[Host, Host]:
    return switch.host(), switch.host()


@pytest.fixture
def cloud(two_hosts: tuple[Host, Host]) -> Iterator[NetworkDrivers]:
    """Two hosts with a network driver each; everything is forgotten afterwards, and nothing may be left."""
    made = NetworkDrivers(two_hosts)
    yield made
    made.close()


@pytest.fixture(scope="session")
def root_filesystems() -> dict[str, Path]:
    """Return the tiny images for containers and for User-Mode Linux, by hw_vm_mode."""
    place = KEPT / f"tiny-roots-{recipe()}"
    place.mkdir(parents=True, exist_ok=True)
    files = {"exe": place / "tiny.tar", "uml": place / "tiny.ext4"}
    with open(place / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return {mode: path if path.exists() else root_filesystem.build(place, mode) for mode, path in files.items()}


@pytest.fixture(scope="session")
def tiny_image() -> tiny.Built:
    place = KEPT / f"tiny-{recipe()}"
    KEPT.mkdir(exist_ok=True)
    with open(KEPT / "tiny.lock", "w") as lock:  # one worker builds it
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "tiny.json").exists():
            tiny.build(place)
    files = [place / f"tiny.{kind}" for kind in ("vmlinuz", "initrd", "qcow2", "json")]
    for path in files:  # Each test's libvirtd changes their owner, also while another test's guest is starting.
        path.chmod(0o644)
    return tiny.Built(
        kernel=files[0],
        ramdisk=files[1],
        disk=files[2],
        manifest=files[3],
        total_bytes=sum(path.stat().st_size for path in files[:3]),
    )
