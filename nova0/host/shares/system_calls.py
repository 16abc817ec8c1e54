"""Loads the seccomp filter of a container that writes to a shared directory through an ID-mapped mount.

The filter selects the few calls that could create a privileged file, and `guard` decides about them. It is assembled
here because libseccomp cannot write a rule for a 32-bit call that is newer than the library.
"""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import struct

from nova0.system import mounts

SPECIAL_BITS = stat.S_ISUID | stat.S_ISGID
Condition = tuple[int, int, int | None]  # An argument has these bits under a mask, or any of them if the value is None.
_CREATES = os.O_CREAT | os.O_TMPFILE & ~os.O_DIRECTORY
_CHANGES_MOUNT, _PROPAGATION, _OLD_MAGIC = 0x3020, 0x1E0000, 0xC0ED0000  # These are flags of mount(2).
_ALL = 0xFFFFFFFF
_CAPABILITY: list[list[Condition]] = [[(3, _ALL, 20)], [(3, _ALL, 24)]]  # A file capability has one of these sizes.
# A call is selected if it meets all conditions of one of its rules.
_SELECTED: dict[str, list[list[Condition]]] = {
    **{name: [[(1, SPECIAL_BITS, None)]] for name in ("chmod", "fchmod", "creat", "mknod")},
    **{name: [[(2, SPECIAL_BITS, None)]] for name in ("fchmodat", "fchmodat2", "mknodat")},
    "open": [[(1, _CREATES, None), (2, SPECIAL_BITS, None)]],
    "openat": [[(2, _CREATES, None), (3, SPECIAL_BITS, None)]],
    **dict.fromkeys(("setxattr", "lsetxattr", "fsetxattr"), _CAPABILITY),
    "mount": [[(3, _CHANGES_MOUNT | _PROPAGATION, 0)], [(3, 0xFFFF0000 | _CHANGES_MOUNT, _OLD_MAGIC)]],
    "fsopen": [[]],
}
# These numbers are the same on all supported architectures. A filter cannot read the arguments of io_uring_setup,
# openat2 and setxattrat, and cannot judge the calls of later kernels. The private calls of 32-bit Arm follow those.
_NUMBERS, _UNAVAILABLE = {"fsopen": 430, "fchmodat2": 452}, (425, 437, 463)
_FIRST_UNKNOWN, _ARM_PRIVATE, _X32 = 468, 0xF0000, 0x40000000
_COMPATIBLE = {0xC000003E: (0x40000003,), 0xC00000B7: (0x40000028,)}  # x86-64 and arm64 also run 32-bit programs.
_LOAD, _AND, _EQUAL, _AT_LEAST, _ANY_BIT, _SKIP, _RETURN = 0x20, 0x54, 0x15, 0x35, 0x45, 0x05, 0x06
_ALLOW, _NOTIFY, _ENOSYS = ((_RETURN, 0, 0, action) for action in (0x7FFF0000, 0x7FC00000, 0x50000 | errno.ENOSYS))
_NEW_LISTENER, _UNINTERRUPTIBLE = 0x8, 0x20
Instruction = tuple[int, int, int, int]  # These are the opcode, the jumps for true and false, and a constant.


def load() -> tuple[int, dict[tuple[int, int], str]]:
    """Filter this process. Return the listener, and the selected calls by architecture and number. Raise OSError."""
    library = ctypes.CDLL("libseccomp.so.2")
    native, names = library.seccomp_arch_native() & _ALL, {}
    program: list[Instruction] = [(_LOAD, 0, 0, 4)]
    for architecture in (native, *_COMPATIBLE.get(native, ())):
        part = [(_LOAD, 0, 0, 0), (_AT_LEAST, 2, 0, _X32), (_AT_LEAST, 2, 0, _ARM_PRIVATE)]
        part += [(_AT_LEAST, 0, 2, _FIRST_UNKNOWN), _ENOSYS, _ALLOW]
        for number in _UNAVAILABLE:
            part += [(_EQUAL, 0, 1, number), _ENOSYS]
        for name, rules in _SELECTED.items():
            known = library.seccomp_syscall_resolve_name_arch(ctypes.c_uint32(architecture), name.encode())
            if (number := _NUMBERS.get(name, known)) >= 0:  # arm64 has only the newer calls.
                names[architecture, number] = name
                checks = [one for rule in rules for one in _notify_if(rule)]
                part += [(_EQUAL, 0, len(checks) + 1, number), *checks, _ALLOW]
        program += [(_EQUAL, 1, 0, architecture), (_SKIP, 0, 0, len(part) + 1), *part, _ALLOW]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in (*program, _ENOSYS)))
    header = struct.pack("HP", len(program) + 1, ctypes.addressof(code))
    seccomp = library.seccomp_syscall_resolve_name(b"seccomp")
    try:
        return mounts.call("syscall", seccomp, 1, _NEW_LISTENER | _UNINTERRUPTIBLE, header), names
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return mounts.call("syscall", seccomp, 1, _NEW_LISTENER, header), names  # Linux 5.19 added the second flag.


def _notify_if(conditions: list[Condition]) -> list[Instruction]:
    """Return code that selects a call if its lower 32 bits of each argument match, and otherwise continues."""
    code = [_NOTIFY]
    for position, mask, value in conditions:
        test = (_ANY_BIT, 0, len(code), mask) if value is None else (_EQUAL, 0, len(code), value)
        code = [(_LOAD, 0, 0, 16 + 8 * position), (_AND, 0, 0, mask), test, *code]
    return code
