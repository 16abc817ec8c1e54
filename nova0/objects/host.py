"""What a host reports of itself, and of each guest it holds."""

from __future__ import annotations

from collections.abc import Collection
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.objects.capabilities import MAX_DRIVERS, Capabilities
from nova0.objects.fields import (
    Address,
    AddressOrNone,
    Cidr4,
    Cidr6,
    Count,
    Described,
    DiskId,
    DnsAddress,
    Generation,
    HostName,
    Instant,
    Ipv4,
    Line,
    Measure,
    Mtu,
    Name,
    PortNumber,
    Ratio,
    Seconds,
    Size,
    StorageId,
    Uuid,
    WireGuardKey,
    Word,
    one_machines,
)
from nova0.objects.instance import GuestCpu, GuestSpec
from nova0.objects.pci import PciDevice
from nova0.objects.states import PowerState
from nova0.objects.volume import Pool

# What a host can do, as a number: one more whenever a feature needs all hosts to have new code. `Task.service_version`
# has an action wait for it.
# 0: it does not say. 1: live migration. 2: CD drives. 3: volumes. 4: blank local disks.
# 5: online extend through a connector, LUKS2, IPv6 router gateways.
# 6: EC2 metadata options, instance profiles, changed user data on config drives, the route tables of VPCs.
# 7: iSCSI volumes.
# 8: `prepare` can also start the guest.
# 9: load balancers.
# 10: DNS zones.
# 11: volumes as CDs, blank disks with XFS.
# 12: exposed UDP ports and listening addresses, complete logs.
# 13: self-fencing of replicated servers without self_fence_s.
SERVICE_VERSION = 13

# The controller lists this as the `what` of a Trouble for a host with which it has no protocol in common.
INCOMPATIBLE_VERSION = "incompatible version"

# bounds of ours, past what any machine has: a report is kept in the store and read with each choice of a host
MOST = 1024  # entries of each list and mapping in a report
MOST_NOTES = 64
MAX_DNS_ADDRESSES = 8
MOST_TROUBLES = 64
MOST_POOLS = 64
MOST_SELF_FENCED = 4096
MOST_VOTERS = 6
MAX_RESUME_VOTERS = 31
MOST_VPNS, MOST_VPN_CLIENTS = 100, 64  # of one host, of one VPN
VPN_MTU = 1420  # what WireGuard carries over IPv4 or IPv6 of 1500
MOST_LOCAL_ACTIONS = 32  # of one guest that wait to be reported: the newest


FIREWALL_BLOCKS = "this host's firewall blocks"  # how `Trouble.what` starts for a failed packet test


class Trouble(msgspec.Struct, frozen=True, kw_only=True):
    """A health issue that a host reports. The fields have the same meaning as those of the controller's `Issue`."""

    what: Line
    remedy: Line
    server: Word = ""
    key: Line = ""
    title: Line = ""


class Exits(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """Describes how a guest has ended by itself since nova0 last started it."""

    restarts: Count = 0  # Its restart policy has started it again this often.
    last_status: Annotated[int, Meta(ge=0, le=255)] | None = None  # As in a shell, signal N is 128 + N.
    failure: Name = ""  # This is a clause, such as "its kernel panicked". It lasts until the guest runs steadily.
    is_restarting: bool = False  # The restart policy answers the failure.
    cannot_start: bool = False  # The failure has happened before the guest ran.
    is_recovering: bool = False  # The guest was started after the failure, and has not run for long enough.
    is_exiting: bool = False  # A container has no first process at the moment, and no exit is recorded yet.
    health: Word = ""  # It is STARTING, HEALTHY or UNHEALTHY of oci.py while a container runs with a health check.
    killed_after_s: Count | None = None  # The program of a stopped container had ignored its stop signal for this long.


class Hardware(msgspec.Struct, frozen=True, kw_only=True):
    """Which processors and machine types a host can give its guests. Host and controller work out by it, alike, what a
    guest gets there."""

    cpu_mode: Word = "none"  # baseline, host-model, host-passthrough, custom or none
    cpu_model: Word = ""  # that of the mode custom
    cpu_models: Annotated[tuple[Word, ...], Meta(max_length=MOST)] = ()  # that it can run, the richest first
    cpu_features: Annotated[tuple[Word, ...], Meta(max_length=MOST)] = ()  # all that a guest can have
    # name -> the same with its version; "" stands for the one of an image that names none
    machine_types: Annotated[dict[Word, Word], Meta(max_length=MOST)] = {}
    emulated_cpu: GuestCpu | None = None  # In the mode none, new servers get this CPU instead of QEMU's default.
    devices: Annotated[tuple[Name, ...], Meta(max_length=MOST)] = ()  # as in `GuestDevices.requirements`

    def lacks(self, cpu: GuestCpu) -> list[str]:
        """The model and the features of that processor that are not to be had here."""
        model = [cpu.model] if cpu.model and cpu.model not in self.cpu_models else []
        return model + sorted(set(cpu.features) - set(self.cpu_features))

    def cpu_for(self, spec: GuestSpec) -> GuestCpu:
        """Without a model it is the host's own, or in the mode none the hypervisor's default."""
        if (self.cpu_mode == "baseline" or self.emulated_cpu) and spec.cpu and not self.lacks(spec.cpu):
            return spec.cpu
        if self.emulated_cpu:
            return self.emulated_cpu if spec.cpu else GuestCpu()
        return GuestCpu(model=self.cpu_model) if self.cpu_model else GuestCpu(features=self.cpu_features)

    def machine_type_for(self, spec: GuestSpec, properties: dict[str, str]) -> str:
        """The one that it first booted with, unless its image now asks for another kind, or for a version, or that one
        is not here. "" where this host does not know what the image asks for."""
        asked = properties.get("hw_machine_type", "")
        newest, pinned = self.machine_types.get(asked, ""), spec.machine_type
        same_kind = pinned.rpartition("-")[0] == newest.rpartition("-")[0]
        return pinned if pinned and pinned in self.machine_types and same_kind and asked != newest else newest


class UnderlayEnd(msgspec.Struct, frozen=True, kw_only=True):
    """A host's end of the encrypted underlay: its WireGuard key, and where that listens."""

    public_key: WireGuardKey
    address: Address
    port: PortNumber


class UnderlayPeer(msgspec.Struct, frozen=True, kw_only=True):
    """`host`: whose certificate reported that end."""

    host: HostName
    end: UnderlayEnd


KERNEL = {  # what a kernel may lack: what that is, and the way to it
    "vxlan": ("VXLAN", "modprobe vxlan"),
    "vlan": ("VLAN devices (802.1Q)", "modprobe 8021q"),
    "ipv6": ("IPv6", "boot it without ipv6.disable=1"),
    "qos": ("support for bandwidth limits", "modprobe -a sch_tbf sch_ingress cls_u32 act_mirred ifb"),
}


def lacking(host: str, what: str) -> str:
    """For people, with the remedy."""
    name, remedy = KERNEL.get(what, (what, "load its module"))
    return (
        f"the kernel of {host} has no {name}: {remedy} (or install a kernel that has it), and restart nova0 on that "
        "host"
    )


DEFAULT_PHYSICAL_NETWORK = "lan"  # A host offers this one if its option physical_networks is empty.


class Carries(msgspec.Struct, frozen=True, kw_only=True):
    """Which networks a host can carry."""

    physical_networks: Annotated[dict[Word, Mtu], Meta(max_length=MOST)] = {}  # with the MTU that it has there
    kernel_lacks: Annotated[tuple[Word, ...], Meta(max_length=MOST_NOTES)] = ()  # keys of KERNEL
    # These physical networks can carry no flat network, because nova0 does not move their NIC into a bridge.
    unbridgeable: Annotated[dict[Word, Trouble], Meta(max_length=MOST)] = {}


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
    ranges: Annotated[list[Cidr4], Meta(max_length=MOST)] = []  # the IPv4 networks that the machine itself is on
    ipv4_addresses: Annotated[list[Ipv4], Meta(max_length=MOST)] = []  # Load balancers may not reach these.
    ipv6_addresses: Annotated[list[Cidr6], Meta(max_length=MOST)] = []  # These have global scope.
    underlay: UnderlayEnd | None = None  # None: its tunnels are clear text
    carries: Carries = Carries()
    guest_nat: Literal["all", "internet", "none"] = "internet"  # its option
    guest_allowed_endpoints: Annotated[tuple[Word, ...], Meta(max_length=MOST)] = ()  # Each is ADDRESS:PORT.
    cpu_info: Described = {}
    hardware: Hardware = Hardware()
    # (arch, hypervisor type, vm mode)
    supported: Annotated[list[tuple[Word, Word, Word]], Meta(max_length=MOST)] = []
    drivers: Annotated[tuple[Capabilities, ...], Meta(max_length=MAX_DRIVERS)] = ()  # Release 0.1.0 reports none.
    pci_devices: Annotated[tuple[PciDevice, ...], Meta(max_length=MOST)] = ()
    disk_free_gb: Size = 0
    shared_storage: StorageId = ""  # where it makes root disks; its `disk_gb` is of that
    pools: Annotated[tuple[Pool, ...], Meta(max_length=MOST_POOLS)] = ()  # its `volume_backends`
    auto_evacuate: bool = False  # its servers opt in, unless they say otherwise
    need_fencing: Count = 0  # servers that opt in, where it does not fence itself
    permits_post_copy: bool = False
    runs_balancers: bool = False  # HAProxy is installed, or the host simulates its networks.
    dns_addresses: Annotated[tuple[DnsAddress, ...], Meta(max_length=MAX_DNS_ADDRESSES)] = ()  # It serves zones there.
    service_version: Count = 0  # its SERVICE_VERSION
    run_id: Word = ""  # another whenever its agent was started
    booted_at: Instant | None = None  # the machine, by its own clock
    metrics: Annotated[dict[Word, Measure], Meta(max_length=MOST)] = {}
    notes: Annotated[list[Line], Meta(max_length=MOST_NOTES)] = []  # e.g. "KVM does not answer; emulating"
    troubles: Annotated[list[Trouble], Meta(max_length=MOST_TROUBLES)] = []
    exits: Annotated[dict[Uuid, Exits], Meta(max_length=MOST)] = {}  # It has the guests that have exited or failed.

    def __post_init__(self) -> None:
        if self.tunnel_address and not one_machines(self.tunnel_address):
            raise ValueError(f"tunnel_address: {self.tunnel_address!r} is not a unicast IP address")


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
    exits: Exits | None = None  # Release 0.4.0 reports none.


class MigrationMode(msgspec.Struct, frozen=True, kw_only=True):
    """How a guest travels in a live migration. The controller tells both hosts the same."""

    run: bool = True  # it is not paused, and is to run when it has arrived
    block: bool = True  # its root disk is sent; else both hosts have it on shared storage
    blanks: bool = False  # it has swap or ephemeral disks, which are always sent
    post_copy: bool = False  # forced to complete, it runs at its target before all its memory is there


class MigrationProgress(msgspec.Struct, frozen=True, kw_only=True):
    """How far the source of a live migration is, in bytes. What the guest changes meanwhile is sent again, so processed
    may exceed total."""

    memory_total: Size = 0
    memory_processed: Size = 0
    memory_remaining: Size = 0
    disk_total: Size = 0
    disk_processed: Size = 0
    disk_remaining: Size = 0
    by_post_copy: bool = False  # it was switched, and can't be aborted
    ended: bool = False
    error: Line = ""  # why it ended early
    cut: bool = False  # that was a broken stream, or a restart of the source's agent

    @property
    def percent(self) -> int:
        total = self.memory_total + self.disk_total
        return min(99, max(0, 100 - 100 * (self.memory_remaining + self.disk_remaining) // total)) if total else 0


class SelfFence(msgspec.Struct, frozen=True, kw_only=True):
    """A host's promise: these servers lose their power when for `seconds` neither the controller has answered it, nor
    so many `voters` that they are a majority with it. Decision 39."""

    seconds: Seconds
    servers: Annotated[tuple[Uuid, ...], Meta(max_length=MOST_SELF_FENCED)] = ()
    voters: Annotated[tuple[HostName, ...], Meta(max_length=MOST_VOTERS)] = ()  # other hosts

    def is_majority(self, hosts: Collection[str]) -> bool:
        """Whether those of these that are voters are one, with the host itself."""
        voters = set(self.voters)
        return 2 * (len(voters.intersection(hosts)) + 1) > len(voters) + 1


class FenceState(msgspec.Struct, frozen=True, kw_only=True):
    """A host needs this state to resume its guests without the controller. See host/guests/DESIGN.md."""

    voters: Annotated[tuple[HostName, ...], Meta(max_length=MAX_RESUME_VOTERS)]  # These are the oldest hosts.
    fences: Annotated[dict[HostName, Instant], Meta(max_length=MOST)] = {}  # It has each host's latest fence.
    is_fenced: bool = False  # Whether the receiving host is fenced now.

    def is_majority(self, hosts: Collection[str]) -> bool:
        return 2 * len(set(self.voters).intersection(hosts)) > len(self.voters)


class LocalAction(msgspec.Struct, frozen=True, kw_only=True):
    """What a person did to a guest at its host, for the server's history."""

    id: Uuid
    action: Literal["start", "stop", "reboot"]
    at: Instant  # by the host's clock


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
    waiting: Line = ""  # The guest ran before the host's reboot, and has not been resumed for this reason.


class VpnClient(msgspec.Struct, frozen=True, kw_only=True):
    public_key: WireGuardKey
    address: Ipv4


class VpnView(msgspec.Struct, frozen=True, kw_only=True):
    """A VPN server as its host must run it; its port is in the view of its network."""

    id: Uuid
    revision: Generation
    network_id: Uuid
    port_id: Uuid
    listen_port: PortNumber
    clients: Annotated[tuple[VpnClient, ...], Meta(max_length=MOST_VPN_CLIENTS)] = ()


class VpnState(msgspec.Struct, frozen=True, kw_only=True):
    """What its host made of that revision of a VPN: it runs with this key, or for that reason not at all."""

    id: Uuid
    revision: Generation
    public_key: WireGuardKey | None = None
    error: Line = ""
