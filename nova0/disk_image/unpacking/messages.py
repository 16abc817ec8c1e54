"""Defines the messages between the runner and its worker."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

MAX_DISKS = 16
MAX_NOTES, MAX_NOTE_BYTES = 32, 400
Property = Literal[
    "hw_firmware_type", "hw_machine_type", "hw_disk_bus", "hw_vif_model", "os_secure_boot", "os_type", "hw_vm_mode"
]


class Job(Struct, kw_only=True):
    name: str
    source: int  # This field and the next hold file descriptors.
    scratch: list[int]
    directory: str | None  # It contains the disks, if the source is an OVF file.
    max_bytes: int
    single_disk: bool
    for_tenant: bool


class Hardware(Struct, kw_only=True):
    """Describes the machine that a file was exported from, as far as the file says."""

    vcpus: int = 1
    memory_mb: int = 512
    disk_gb: int = 0
    properties: dict[Property, Annotated[str, Meta(pattern=r"\A[a-z0-9]{1,16}\Z")]] = {}
    notes: Annotated[list[str], Meta(max_length=MAX_NOTES)] = []  # Each names storage that the copy lacks or moves.

    def image_properties(self) -> dict[str, str]:
        return {str(name): value for name, value in self.properties.items()}


class Answer(Struct, kw_only=True):
    refusal: str = ""
    is_too_large: bool = False
    disks: list[tuple[int, str]] = []  # Each disk has a file descriptor and a format. The boot disk is the first.
    hardware: Hardware | None = None
