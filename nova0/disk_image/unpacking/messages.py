"""Defines the messages between the runner and its worker."""

from __future__ import annotations

import re
from typing import Annotated, Literal

from msgspec import Meta, Struct

MAX_DISKS = 16
MAX_NOTES, MAX_NOTE_BYTES = 32, 400
MAX_IMAGES, MAX_JSON_BYTES = 64, 4 << 20
IMAGE_NAME = re.compile(r"\A[A-Za-z0-9][A-Za-z0-9._:/@-]{0,254}\Z")
_Name = Annotated[str, Meta(pattern=IMAGE_NAME.pattern)]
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
    platform: str = ""  # A saved container image is accepted only for this platform, such as linux/amd64.
    image_name: str = ""  # It selects one of several saved images.
    measure_only: bool = False  # Whether the source is the OCI archive of a pull, which needs no conversion.


class Hardware(Struct, kw_only=True):
    """Describes the machine that a file was exported from, as far as the file says."""

    vcpus: int = 1
    memory_mb: int = 512
    disk_gb: int = 0
    properties: dict[Property, Annotated[str, Meta(pattern=r"\A[a-z0-9]{1,16}\Z")]] = {}
    notes: Annotated[list[str], Meta(max_length=MAX_NOTES)] = []  # Each names storage that the copy lacks or moves.
    exact_size: dict[Literal["vcpus", "ram", "disk"], Annotated[int, Meta(ge=1)]] = {}  # It overrides the first fields.
    start_order: Annotated[int, Meta(ge=0)] | None = None  # A lower number starts earlier.
    start_delay_s: Annotated[int, Meta(ge=0)] | None = None

    def image_properties(self) -> dict[str, str]:
        return {str(name): value for name, value in self.properties.items()}


class Contents(Struct, kw_only=True, frozen=True):
    """Describes the files of a container's image after a host has unpacked them."""

    unpacked_bytes: Annotated[int, Meta(ge=0)]
    min_disk_gb: Annotated[int, Meta(ge=1, lt=1 << 31)]
    warning: Annotated[str, Meta(max_length=1000)]  # It names the files that a host skips or changes.


class Saved(Struct, kw_only=True):
    """Describes the image that was taken from an archive of container images."""

    config: int  # This is the descriptor of a file with the image configuration.
    tag: Annotated[str, Meta(pattern=rf"\A\Z|{IMAGE_NAME.pattern}")]
    others: Annotated[list[_Name], Meta(max_length=MAX_IMAGES)]  # These names select the archive's other images.


class Answer(Struct, kw_only=True):
    refusal: str = ""
    is_too_large: bool = False
    disks: list[tuple[int, str]] = []  # Each disk has a file descriptor and a format. The boot disk is the first.
    hardware: Hardware | None = None
    contents: Contents | None = None
    saved: Saved | None = None
