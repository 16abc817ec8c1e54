"""Starts the worker, limits its disk space, and verifies its results."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import BinaryIO

import msgspec

from nova0.disk_image import inspection, layout
from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking import detection
from nova0.disk_image.unpacking.messages import MAX_DISKS, MAX_JSON_BYTES, Answer, Contents, Hardware, Job, Saved

MAX_UNPACKED_BYTES = 64 << 30
MAX_GROWTH = 10  # A large file may exceed MAX_UNPACKED_BYTES, up to this multiple of its own size.
MAX_COPIES = 3  # An archive, a disk from it and the converted disk exist at the same time.
SCRATCH_FILES = MAX_DISKS + 12
POLL_INTERVAL_S = 0.1
MAX_ANSWER_BYTES = 32 << 10


class TooLarge(BadFormat):
    """The file unpacks to more than the limit."""


@dataclass(frozen=True)
class Disk:
    file: BinaryIO
    disk_format: str  # It is qcow2, raw, iso or root-tar.
    virtual_size: int
    contents: Contents | None = None  # Only the image of a container has this.
    saved: Saved | None = None  # If this is set, the file is an OCI archive, and `config` is its image configuration.
    config: bytes = b""


def size_limit(packed_bytes: int) -> int:
    return max(MAX_UNPACKED_BYTES, MAX_GROWTH * packed_bytes)


def unpack(
    stack: ExitStack,
    file: BinaryIO,
    name: str,
    *,
    scratch: str | Path | None,
    max_bytes: int,
    watch: Callable[[int], None],
    directory: Path | None = None,
    single_disk: bool = True,
    for_tenant: bool = False,
    platform: str = "",
    image_name: str = "",
    measure_only: bool = False,
) -> tuple[list[Disk], Hardware]:
    """Return a file's inspected disks, which exist until `stack` closes. Raise BadFormat with a message about `name`.

    `watch` regularly receives the bytes that are used in `scratch`, and can raise an exception to stop the work.
    `directory` has the disks of an OVF file. With `for_tenant`, no converter runs unless it can be confined. `Job`
    describes the remaining options.
    """
    name, files = _printable(name), {file.fileno(): file}
    if (kind := detection.identify(file.fileno())) in detection.READY:
        answer = Answer(disks=[(file.fileno(), kind)])
    else:
        temporary = [stack.enter_context(tempfile.TemporaryFile(dir=scratch)) for _ in range(SCRATCH_FILES)]  # noqa: SIM115
        files |= {one.fileno(): one for one in temporary}
        job = Job(
            name=name,
            source=file.fileno(),
            scratch=[one.fileno() for one in temporary],
            directory=str(directory) if directory else None,
            max_bytes=max_bytes,
            single_disk=single_disk,
            for_tenant=for_tenant,
            platform=platform,
            image_name=_printable(image_name),
            measure_only=measure_only,
        )
        answer = _run(job, watch)
    if answer.is_too_large:
        limit = f"{max_bytes >> 30} GiB" if max_bytes >> 30 else f"{max_bytes >> 20} MiB"
        raise TooLarge(f"{name} unpacks to more than the image size limit of {limit}")
    if answer.refusal:
        raise BadFormat(_printable(answer.refusal))
    config = os.pread(files[answer.saved.config].fileno(), MAX_JSON_BYTES, 0) if answer.saved else b""
    disks = [_inspected(files[number], kind, name) for number, kind in answer.disks]
    disks[0] = replace(disks[0], contents=answer.contents, saved=answer.saved, config=config)
    return disks, answer.hardware or Hardware()


def _run(job: Job, watch: Callable[[int], None]) -> Answer:
    command = [sys.executable, "-P", "-m", f"{__package__}.worker", msgspec.json.encode(job).decode()]
    environment = {
        "PATH": os.environ.get("PATH", os.defpath),
        "PYTHONPATH": os.pathsep.join(os.path.abspath(path) for path in sys.path if path),
        "PYTHONUTF8": "1",
        "MALLOC_ARENA_MAX": "1",  # Otherwise, each thread of qemu-img reserves a part of the limited address space.
    }
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        pass_fds=[job.source, *job.scratch],
        env=environment,
        cwd="/",
        start_new_session=True,
    ) as process:
        try:
            while process.poll() is None:
                used = sum(os.fstat(descriptor).st_blocks for descriptor in job.scratch) * 512
                if used > MAX_COPIES * job.max_bytes:
                    return Answer(is_too_large=True)
                watch(used)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(POLL_INTERVAL_S)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        assert process.stdout and process.stderr
        if not process.returncode:
            return msgspec.json.decode(process.stdout.read(MAX_ANSWER_BYTES), type=Answer)
        reason = process.stderr.read(MAX_ANSWER_BYTES).decode(errors="replace").strip().rpartition("\n")[2]
        return Answer(refusal=f"{job.name} cannot be unpacked: {reason or f'status {process.returncode}'}")


def _inspected(file: BinaryIO, disk_format: str, name: str) -> Disk:
    if disk_format not in (*detection.READY, layout.ROOT_TAR):
        raise BadFormat(f"{name} was unpacked to an unknown format")
    try:
        virtual_size = inspection.inspect(file.fileno(), disk_format)
    except BadFormat as error:
        raise BadFormat(f"{name}: {error}") from None
    size = file.seek(0, os.SEEK_END)  # The worker has moved the position, so the file object must read it again.
    file.seek(0)
    return Disk(file, disk_format, virtual_size or size)


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in text)
