"""Builds database_writer.c into a container image, and verifies copies of the files that it writes."""

import shutil
import subprocess
import tarfile
from pathlib import Path

PAGE = 4096


def image_with_writer(image, directory):
    """Return a copy of a root file system that has the program /bin/database_writer."""
    program, source = directory / "database_writer", Path(__file__).with_suffix(".c")
    subprocess.run(["gcc", "-static", "-Os", "-s", "-o", program, source], check=True)
    with tarfile.open(copy := shutil.copy(image, directory / "with-writer.tar"), "a") as archive:
        archive.add(program, "bin/database_writer")
    return copy


def command(slots, delay_us, *counters):
    """Return a shell command that starts the writer on /database. It appends its delays to /dev/delays."""
    arguments = f"{slots} {delay_us} /database /counter {' '.join(counters)}"
    return f"setsid database_writer {arguments} </dev/null >>/dev/delays 2>&1 &"


def after(original, slots, last_step):
    """Return the content of the file after a step."""
    data, half = bytearray(original), slots // 2
    stride = (len(data) // PAGE - half) // half
    for step in range(max(1, last_step - slots + 1), last_step + 1):
        slot = step % slots
        offset = PAGE * (slot if slot < half else half + (slot - half) * stride)
        data[offset : offset + 8] = step.to_bytes(8, "little")
    return data


def verified_step(archive, original, slots):
    """Return the counter in a tar archive, after verifying that the file in it is of the same instant."""
    with tarfile.open(archive) as files:
        step = int.from_bytes(files.extractfile("./counter").read(), "little")
        data = files.extractfile("./database").read()
    is_consistent = any(data == after(original, slots, last) for last in (step, step + 1))
    assert is_consistent, f"the file is not that of step {step}"
    return step
