"""Runs the test cloud's image with Podman, in a network namespace and a storage directory of their own."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.tiers import REPO
from tests.vm.hosts import Switch

IMAGE = "localhost/nova0-test"
CREDENTIALS = {
    f"NOVA0_EPHEMERAL_{name}": "test" for name in ("ACCESS_KEY", "SECRET_KEY", "DEMO_PASSWORD", "ADMIN_PASSWORD")
}
PACKAGES = "podman runc netavark aardvark-dns iptables mmdebstrap"
# crun refuses hybrid cgroups, and Podman's default limits can be above those of the calling process.
SETTINGS = """[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
events_logger = "none"
[network]
network_backend = "netavark"
"""


def build_image(output: Path) -> Path:
    """Return the archive that NOVA0_TEST_IMAGE names, or else build one."""
    if given := os.environ.get("NOVA0_TEST_IMAGE"):
        return Path(given)
    subprocess.run([REPO / "scripts/package", "--only-image", "--output", output], check=True)
    return next(output.glob("*.tar"))


@contextlib.contextmanager
def loaded(archive: Path) -> Iterator[Callable[..., str]]:
    """Move this thread into the namespace, and yield a function that runs Podman and returns its output."""
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Switch(f"n0pod{os.getpid()}")) as switch:
        Path(directory, "containers.conf").write_text(SETTINGS)
        environment = os.environ | {"CONTAINERS_CONF": f"{directory}/containers.conf"}
        places = [f"--{name}={directory}/{name}" for name in ("root", "runroot", "tmpdir", "network-config-dir")]

        def podman(*words: str | Path) -> str:
            done = subprocess.run(["podman", *places, *words], env=environment, capture_output=True, text=True)
            assert done.returncode == 0, f"podman {words[0]}: {done.stdout}{done.stderr}"
            return done.stdout.strip()

        with switch.host().inside():
            try:
                podman("load", "--input", archive)
                yield podman
            finally:
                podman("rm", "--all", "--force", "--time=0")
                # Under gevent, Python's own removal would leave a descriptor open for each directory of the image.
                subprocess.run(["rm", "-rf", "--one-file-system", f"{directory}/root"], check=True)
