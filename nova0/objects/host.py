"""What a host reports of itself, and of each guest it holds."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects.fields import (
    AddressOrNone,
    Count,
    Described,
    DiskId,
    Generation,
    HostName,
    Instant,
    Line,
    Measure,
    Name,
    Ratio,
    Size,
    Uuid,
    Word,
    one_machines,
)
from nova0.objects.states import PowerState

# bounds of ours, past what any machine has: a report is kept in the store and read with each choice of a host
MOST = 1024  # entries of each list and mapping in a report
MOST_NOTES = 64
MOST_TROUBLES = 64


class Trouble(msgspec.Struct, frozen=True, kw_only=True):
    """What a host cannot mend by itself, for a person: shown by `nova0 doctor` and `nova0 ps`."""

    what: Line
    remedy: Line
    server: Word = ""  # the uuid of the one it concerns


class HostState(msgspec.Struct, kw_only=True):
    """A compute host's capacity and nature; what is used comes from the store's claims, not from here. `_mb` is MiB,
    `_gb` GiB; a ratio is how much may be promised for each one there is.

    Decoding refuses what no machine has (numbers that are negative, not finite or past every machine, more entries
    than MOST, texts with control characters): it is kept, counted with and shown to others."""

    host: HostName
    hypervisor_hostname: HostName
    hypervisor_type: Word  # QEMU, fake
    hypervisor_version: Count  # 7002022 = 7.2.22, as libvirt counts: major * 1,000,000 + minor * 1000 + release
    virt_type: Word  # kvm, qemu, fake
    arch: Word  # x86_64
    vcpus: Count
    memory_mb: Size
    disk_gb: Size
    reserved_memory_mb: Size = 0
    reserved_disk_gb: Size = 0
    reserved_vcpus: Count = 0
    cpu_allocation_ratio: Ratio | None = None  # None: the controller's
    ram_allocation_ratio: Ratio | None = None
    disk_allocation_ratio: Ratio | None = None
    traits: Annotated[list[Word], Meta(max_length=MOST)] = []  # HW_..., COMPUTE_..., CUSTOM_...
    resources: Annotated[dict[Word, Count], Meta(max_length=MOST)] = {}  # custom resource classes: how many there are
    # a {"cpus", "memory_mb"} for each cell
    numa: Annotated[list[Annotated[dict[Word, Size], Meta(max_length=16)]], Meta(max_length=MOST)] = []
    address: AddressOrNone = ""  # its own address as peers see it
    tunnel_address: AddressOrNone = ""  # where it takes VXLAN: one machine's address, or ""
    cpu_info: Described = {}
    # (arch, hypervisor type, vm mode)
    supported: Annotated[list[tuple[Word, Word, Word]], Meta(max_length=MOST)] = []
    disk_free_gb: Size = 0
    booted_at: Instant | None = None  # the machine, by its own clock
    metrics: Annotated[dict[Word, Measure], Meta(max_length=MOST)] = {}
    notes: Annotated[list[Line], Meta(max_length=MOST_NOTES)] = []  # e.g. "KVM does not answer; emulating"
    troubles: Annotated[list[Trouble], Meta(max_length=MOST_TROUBLES)] = []

    def __post_init__(self) -> None:
        if self.tunnel_address and not one_machines(self.tunnel_address):
            raise ValueError(f"tunnel_address: {self.tunnel_address!r} is not the address of one machine")


class GuestInfo(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A guest as found on a host, for `ConductorAPI.reconcile_guests` and as the answer to what was asked of it."""

    uuid: Uuid
    generation: Generation  # the highest this host has seen; without a record, what the guest itself bears
    power_state: PowerState
    started_at: Instant | None = None  # wall clock, for show
    host: Name = ""
    leased: bool = False  # was started with the controller's permission
    reason: Line = ""  # why it does not run though nobody asked for that, with the way out; "" where there is none
    by_person: bool = False  # a person at the host wished that it runs, or that it is off, and the store may not know
    disk: DiskId = ""  # the root disk that it was last defined with


class UnassignedGuest(msgspec.Struct, frozen=True, kw_only=True):
    """A guest that a host reported and that the store does not place there."""

    uuid: Uuid
    reason: Word  # deleted, moved; a host does nothing for a reason it does not know
    generation: Generation  # the server's in the store; lower than the host's own it comes from an older store


class HeldGuest(msgspec.Struct, frozen=True, kw_only=True):
    """A guest as its own host shows it to people."""

    uuid: Uuid
    name: Name  # "" where there is no record of it
    generation: Generation
    power_state: PowerState
    addresses: Annotated[list[AddressOrNone], Meta(max_length=MOST)] = []
    kept: Word = ""  # why the store does not place it here, where this host keeps it in doubt
    since: Instant | None = None  # seconds since the epoch, when the store said so
