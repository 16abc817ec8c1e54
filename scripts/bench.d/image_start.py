"""Measures the time from the start of the test image to its first EC2 answer, against moto's server.

Both servers run in the same image, with a published port and compiled modules, so both pay for Podman. The rounds
alternate, and the first one is discarded. moto's server is also measured as a plain process, without a container.

The benchmark needs root and the Debian packages podman, runc, netavark, aardvark-dns, iptables and mmdebstrap. It
builds the image, unless NOVA0_TEST_IMAGE names an archive. The report is written to build/bench.
"""

from __future__ import annotations

import argparse
import http.client
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from statistics import median

from aws import call
from botocore.credentials import Credentials
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests import podman as engine
from tests.aws import programs
from tests.waiting import wait_until

MOTO, PORT, GOAL = "5.2.5", 4566, 1.5  # The port is in a network namespace of the benchmark.
PYTHON = "--entrypoint=/usr/bin/python3"


def first_answer(began: float) -> float:
    """Return the seconds from `began` until a signed request succeeds."""

    def answers() -> bool:
        with suppress(OSError, http.client.HTTPException):
            return "DescribeInstancesResponse" in call(PORT, Credentials("test", "test"), "DescribeInstances")
        return False

    wait_until(answers, "the server answers", timeout_s=120, interval_s=0.01)
    return time.perf_counter() - began


def in_container(podman: Callable[..., str], *words: str) -> float:
    began = time.perf_counter()
    container = podman("run", "--detach", f"--publish=127.0.0.1:{PORT}:8774", *words)
    seconds = first_answer(began)
    podman("rm", "--force", "--time=0", container)
    return seconds


def as_process(moto: Path) -> float:
    began, quiet = time.perf_counter(), subprocess.DEVNULL
    with subprocess.Popen([moto, "-H", "127.0.0.1", "-p", str(PORT)], stdout=quiet, stderr=quiet) as process:
        try:
            return first_answer(began)
        finally:
            process.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench image_start", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="number of rounds (default: 7)")
    rounds = parser.parse_args().rounds
    if rounds < 1:
        parser.error("--rounds must be at least 1")
    moto = programs.from_pypi("moto", f"moto[server]=={MOTO}") / "moto_server"
    with tempfile.TemporaryDirectory() as work:
        archive = engine.build_image(Path(work))
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", f"--target={work}/moto"]
        subprocess.run([*pip, "--only-binary=:all:", "--python-version=3.13", f"moto[server]=={MOTO}"], check=True)
        ours = [*(f"--env={name}={value}" for name, value in engine.CREDENTIALS.items()), engine.IMAGE]
        theirs = ["--user=0", f"--volume={work}/moto:/moto", "--env=PYTHONPATH=/moto", PYTHON, engine.IMAGE]
        theirs += ["-m", "moto.server", "-H", "0.0.0.0", "-p", "8774"]  # noqa: S104 - inside the container
        with engine.loaded(archive) as podman:  # The discarded round compiles moto's modules.
            times = [
                (in_container(podman, *ours), in_container(podman, *theirs), as_process(moto))
                for _ in range(rounds + 1)
            ]
            version = podman("--version")
    image, *others = (median(column) for column in zip(*times[1:], strict=True))
    lines = [f"{measured(f'moto {MOTO}', version)}, as medians of {rounds} alternating rounds.", ""]
    lines += ["| Seconds to the first EC2 answer | nova0's image | moto | Ratio | Goal |", "|---|---|---|---|---|"]
    names = (("Against moto in a container", f"≤ {GOAL}"), ("Against moto as a plain process", ""))
    for (name, goal), other in zip(names, others, strict=True):
        lines.append(f"| {name} | {image:.2f} | {other:.2f} | {image / other:.2f} | {goal} |")
    print("\n".join(lines))
    save_report("image_start", "\n".join(lines))


if __name__ == "__main__":
    main()
