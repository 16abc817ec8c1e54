"""The smallest installer: an El Torito CD whose real-mode code writes a boot sector to the first disk. Each of the two
says a line on the serial port, and then waits for the power button."""

from __future__ import annotations

import io

import pycdlib

_BEGIN = bytes.fromhex(
    "31c0 8ed8 8ec0 fc"  # xor ax,ax; mov ds,ax; mov es,ax; cld
    "ba0206 b80001 ef"  # out 0x602,0x100: ACPI notes the power button
)
_INSTALL = bytes.fromhex("b80103 bb007e b90100 ba8000 cd13")  # int 13h: write 0x7e00 to the first sector of disk 0x80
_SAY = bytes.fromhex(
    "be007d baf803"  # mov si,0x7d00; mov dx,0x3f8
    "ac 84c0 7403 ee ebf8"  # lodsb; test al,al; jz on; out dx,al; jmp back
)
_WAIT = bytes.fromhex(
    "fb f4 ba0006 ed f6c401 74f5"  # sti; hlt; in ax,0x600; test ah,1; jz back
    "ba0406 b80020 ef ebfe"  # out 0x604,0x2000: power off
)


def _sector(code: bytes, line: str) -> bytes:
    return (code.ljust(256, b"\0") + f"<{line}>\r\n".encode()).ljust(510, b"\0") + b"\x55\xaa"


def installer_iso(name: str) -> bytes:
    """It says <NAME installs>, and the disk afterwards <NAME is installed>."""
    boot = _sector(_BEGIN + _INSTALL + _SAY + _WAIT, f"{name} installs")
    boot += _sector(_BEGIN + _SAY + _WAIT, f"{name} is installed")
    iso, made = pycdlib.PyCdlib(), io.BytesIO()
    iso.new()
    iso.add_fp(io.BytesIO(boot.ljust(2048, b"\0")), 2048, "/BOOT.;1")
    iso.add_eltorito("/BOOT.;1", boot_load_size=4)
    iso.write_fp(made)
    iso.close()
    return made.getvalue()
