"""The way to a Ceph pool: client.py, and qemu-img with a key that reaches one image. Keys go by pipes and memory."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import gevent
import msgspec

from nova0.host.disk.copies import QemuImg
from nova0.host.volumes.driver import Check
from nova0.objects.backup import BLOCK_BYTES
from nova0.objects.errors import NoSpace, Stale, VolumeError, VolumeNotFound
from nova0.objects.fields import PathPart
from nova0.objects.volume import RbdTarget
from nova0.system import memfd

PYTHON = "/usr/bin/python3"  # the one that Ceph's bindings are installed for
CLIENT = Path(__file__).with_name("client.py")
COMMAND = ("setpriv", "--pdeathsig=KILL", PYTHON, "-I", str(CLIENT))
WITHIN_S = 45.0
POLL_TIMEOUT_S = 10.0  # After this time, a new process repeats the poll with the usual timeouts.
MAX_POLLS = 180  # librados keeps some memory for each list of sessions, so the process is then replaced.
MAX_READS = 1024  # This limits the length of qemu-io's command line.
_ERRORS = {kind.__name__: kind for kind in (NoSpace, Stale, VolumeError, VolumeNotFound)}


@dataclass(frozen=True)
class CephPool:
    pool: str
    conf: str = "/etc/ceph/ceph.conf"
    user: str = "admin"
    key_type: str = ""  # The cluster's preferred type is the default for the keys of attachments and copies.

    @classmethod
    def of(cls, argument: str) -> CephPool:
        """Raises ValueError."""
        pool, conf, user, key_type, *more = [*argument.split(":"), "", "", ""]
        found = cls(pool, conf or cls.conf, user.removeprefix("client.") or cls.user, key_type)
        is_valid = not any(more) and os.path.isabs(found.conf) and key_type in ("", "aes", "aes256k")
        with contextlib.suppress(msgspec.ValidationError):
            if is_valid and msgspec.convert([pool, found.user], list[PathPart]):
                return found
        raise ValueError(
            f"{argument!r} is not a valid Ceph pool: use NAME:rbd:POOL[:/PATH/ceph.conf[:USER[:KEY_TYPE]]]"
        )

    def ask(
        self,
        action: str,
        volume_id: str | None = None,
        generation: int | None = None,
        *,
        within_s: float = WITHIN_S,
        check: Check | None = None,
        **arguments: Any,
    ) -> Any:
        """Call a method of client.Volume or client.Ceph. Raise VolumeError, VolumeNotFound, NoSpace or Stale.

        `check` is called every second, and an error that it raises kills the process.
        """
        request = {"action": action, "volume": volume_id, "generation": generation, "arguments": arguments}
        pipe = subprocess.PIPE
        with subprocess.Popen(COMMAND, stdin=pipe, stdout=pipe, stderr=pipe, cwd="/") as process:
            try:
                body: bytes | None = json.dumps(request | {"ceph": asdict(self)}).encode()
                while check and within_s > 1 and process.poll() is None:
                    check()
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        process.communicate(body, timeout=1)
                    body, within_s = None, within_s - 1
                output, errors = process.communicate(body, timeout=within_s)
            except subprocess.TimeoutExpired:
                raise VolumeError(f"Ceph does not answer within {within_s:.0f} s: see `ceph -s`") from None
            finally:
                process.kill()
        try:
            answer = json.loads(output)
        except ValueError:
            why = errors.decode(errors="replace").strip().rpartition("\n")[2][-300:]
            raise VolumeError(f"Ceph's client failed ({why}): see `nova0 doctor`") from None
        if "error" in answer:
            raise _ERRORS[answer["error"]](answer["message"], **answer["data"])
        return answer["value"]


class Poller:
    """Keeps one client.py connected to a pool, because starting a process for each poll takes 1 % of a CPU."""

    def __init__(self, pool: CephPool) -> None:
        self._pool, self._polls = pool, 0
        self._process: subprocess.Popen[bytes] | None = None

    def poll(self, seen: list[str]) -> dict[str, Any] | None:
        """Return the result of client.Ceph.poll. After any failure or a timeout, kill the process and return None."""
        request = {"action": "poll", "volume": None, "arguments": {"seen": seen}, "ceph": asdict(self._pool)}
        if self._polls >= MAX_POLLS:
            self.close()
        self._polls += 1
        with contextlib.suppress(OSError, ValueError, KeyError), gevent.Timeout(POLL_TIMEOUT_S, False):
            if self._process is None:
                pipe = subprocess.PIPE
                self._process = subprocess.Popen(COMMAND, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, cwd="/")
            assert self._process.stdin and self._process.stdout
            self._process.stdin.write(f"{json.dumps(request)}\n".encode())
            self._process.stdin.flush()
            return dict(json.loads(self._process.stdout.readline())["value"])
        self.close()
        return None

    def close(self) -> None:
        """Kill the process. The next poll starts another one."""
        process, self._process, self._polls = self._process, None, 0
        if process:
            with contextlib.suppress(OSError), process:
                process.kill()


class Converter(QemuImg):
    """qemu-img, to which images in Ceph can be named."""

    _keys: tuple[str, ...] = ()

    def image(self, target: RbdTarget, snapshot: str = "") -> str:
        name = f"key{len(self._keys)}"
        self._keys += (f"--object=secret,id={name},format=base64,file={self._in_memory(target.key)}",)
        node = {
            "driver": "rbd",
            "pool": target.pool,
            "image": target.image,
            "server": [{"host": one.address, "port": str(one.port)} for one in target.monitors],
            "user": target.user,
            "key-secret": name,
            "conf": self._in_memory("[global]\nclient mount timeout = 20\nrados osd op timeout = 120\n"),
        }
        return "json:" + json.dumps({"driver": "raw", "file": node | ({"snapshot": snapshot} if snapshot else {})})

    def convert(self, words: list[str], check: Check) -> None:
        self.run(["convert", *self._keys, *words], check)

    def copy_blocks(self, source: str, target: Path, blocks: list[int], size: int, check: Check) -> None:
        """Copy blocks of BLOCK_BYTES from `source` into an empty qcow2 file, and leave the others unallocated."""
        node = self.node(target, "qcow2") | {"backing": json.loads(source.removeprefix("json:"))}
        reads = [f"-cread -q {one * BLOCK_BYTES} {min(BLOCK_BYTES, size - one * BLOCK_BYTES)}" for one in blocks]
        for first in range(0, len(reads), MAX_READS):
            words = [*self._keys, "--copy-on-read", *reads[first : first + MAX_READS], "-cflush"]
            self.run([*words, f"json:{json.dumps(node)}"], check, program="qemu-io")

    def _in_memory(self, text: str) -> str:
        descriptor = self.enter_context(memfd.holding(text.encode()))
        self.descriptors.append(descriptor)
        return f"/proc/self/fd/{descriptor}"
