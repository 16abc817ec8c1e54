"""Creates the x86-64 program with which a clone reseeds its kernel's random number generator.

Writing a seed to /dev/urandom only mixes it into the input pool. The generator keeps its key until the ioctl
RNDRESEEDCRNG, which BusyBox cannot issue. The program is assembled here, so that building an image needs no compiler.
"""

from __future__ import annotations

import struct

_LOAD_ADDRESS = 0x400000
_ELF_HEADER, _PROGRAM_HEADER = struct.Struct("<16sHHIQQQIHHHHHH"), struct.Struct("<IIQQQQQQ")
# This is `exit(-ioctl(0, RNDRESEEDCRNG))`, so the exit status is 0 or an error number.
_CODE = bytes.fromhex(
    "b8 10000000"  # mov eax, 16 (ioctl)
    "31 ff"  # xor edi, edi (standard input)
    "be 07520000"  # mov esi, 0x5207 (RNDRESEEDCRNG)
    "0f 05"  # syscall
    "f7 d8"  # neg eax
    "89 c7"  # mov edi, eax
    "b8 3c000000"  # mov eax, 60 (exit)
    "0f 05"  # syscall
)


def program() -> bytes:
    """Return a static executable, which must be run as root with /dev/urandom as its standard input."""
    start = _ELF_HEADER.size + _PROGRAM_HEADER.size
    size = start + len(_CODE)
    executable, x86_64, loadable, read_and_execute = 2, 62, 1, 5
    header = _ELF_HEADER.pack(
        b"\x7fELF\x02\x01\x01", executable, x86_64, 1, _LOAD_ADDRESS + start, _ELF_HEADER.size, 0, 0,
        _ELF_HEADER.size, _PROGRAM_HEADER.size, 1, 0, 0, 0,
    )  # fmt: skip
    segment = _PROGRAM_HEADER.pack(loadable, read_and_execute, 0, _LOAD_ADDRESS, _LOAD_ADDRESS, size, size, 0x1000)
    return header + segment + _CODE
