"""What travels of volumes: see decision 48."""

from __future__ import annotations

import hashlib
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.objects.fields import Address, Generation, HostName, Line, Name, PathPart, PortNumber, Size, Uuid, Word

ExportName = Annotated[str, Meta(pattern=r"\A[0-9a-f]{32}\Z")]  # random; never logged
DeviceName = Annotated[str, Meta(pattern=r"\A(?:vd|sd|hd)[a-z]{1,2}\Z")]
Rate = Annotated[int, Meta(ge=0, le=10**15)]  # the most that QEMU takes
Percent = Annotated[int, Meta(ge=0, le=100)]
CopyFormat = Literal["raw", "qcow2"]  # of a copy that becomes an image
PublicKey = Annotated[bytes, Meta(min_length=1, max_length=256)]  # on P-256, as DER
Der = Annotated[bytes, Meta(min_length=1, max_length=4096)]  # an X.509 certificate
CephKey = Annotated[str, Meta(pattern=r"\A[A-Za-z0-9+/]{16,254}={0,2}\Z")]  # base64, as Ceph prints it; never logged
_ISCSI_NAME = r"(?:iqn|eui|naa)\.[A-Za-z0-9._:-]{1,219}"
IscsiName = Annotated[str, Meta(pattern=rf"\A{_ISCSI_NAME}\Z")]
LunName = Annotated[str, Meta(pattern=rf"\A{_ISCSI_NAME}/(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])\Z")]
Portal = Annotated[str, Meta(pattern=r"\A(?:[A-Za-z0-9.-]{1,240}|\[[0-9A-Fa-f:.]{2,45}\]):[1-9][0-9]{0,4}\Z")]
LUKS_HEADER_BYTES = 2 * 1024**2  # what an encrypted volume takes of its pool beyond its size


def tls_name(host: str, public_key: bytes) -> str:
    """The name in the certificate of that host with that key."""
    return hashlib.sha256(host.encode() + b"\0" + public_key).hexdigest()[:48] + ".nova0"


class HostCertificate(msgspec.Struct, frozen=True, kw_only=True):
    """For either end of NBD in TLS, with the cluster's authority for that."""

    certificate: Der
    authority: Der


class Pool(msgspec.Struct, frozen=True, kw_only=True):
    """One of a host's `volume_backends`, as that host sees it."""

    backend: PathPart  # its name there
    driver: Word
    total_gb: Size
    free_gb: Size
    extends_online: bool = False
    shared: Word = ""  # the same on all hosts that name one Ceph pool or iSCSI portal
    trouble: Line = ""  # why it takes nothing now, with the remedy
    on_state_disk: bool | None = None  # It shares the file system of the state directory. Older hosts omit this.
    # A Ceph pool can be unreachable, down, degraded, full or nearly_full. A newer host may report other words.
    states: Annotated[tuple[Word, ...], Meta(max_length=16)] = ()
    is_replicated: bool = False  # The Ceph add-on provides this pool.

    @property
    def has_luns(self) -> bool:
        """Return whether the pool only offers existing LUNs. Released hosts report only the driver's name."""
        return self.driver == "iscsi"


class VolumeLabel(msgspec.Struct, frozen=True, kw_only=True):
    """Identifies a volume to a store that was restored. After a migration, `id` differs from the ID in the pool."""

    id: Uuid
    project_id: Name = ""
    user_id: Name = ""
    name: Name = ""
    type_id: Name = ""
    bootable: bool = False


class Volume(msgspec.Struct, frozen=True, kw_only=True):
    """`generation` grows with every change that the store orders; a host refuses a lower one than it has seen (Stale),
    and anything but a delete after a delete."""

    id: Uuid
    generation: Generation
    backend: PathPart
    size_gb: Size
    encrypted: bool = False
    label: VolumeLabel | None = None  # The unfinished target of a migration has none.
    lun: LunName | None = None  # An iSCSI volume is this TARGET/NUMBER.

    @property
    def size_bytes(self) -> int:
        """In its pool, whose driver keeps an encrypted volume as it keeps any other."""
        return self.size_gb * 1024**3 + (LUKS_HEADER_BYTES if self.encrypted else 0)


class Source(msgspec.Struct, frozen=True, kw_only=True):
    """What a new volume is a copy of, in the same pool. The copy stands alone."""

    volume_id: Uuid
    snapshot_id: Uuid | None = None


class Export(msgspec.Struct, frozen=True, kw_only=True):
    """One host's way to a volume, for one attachment."""

    name: ExportName
    host: HostName  # who may connect
    read_only: bool = False


class NbdTarget(msgspec.Struct, frozen=True, kw_only=True, tag="nbd"):
    """Where a storage daemon serves a volume's exports. It stays the same for as long as there is one."""

    host: HostName  # whose certificate it shows
    address: Address
    port: PortNumber


class FakeTarget(msgspec.Struct, frozen=True, kw_only=True, tag="fake"):
    """Of a pretended volume."""

    host: HostName


class Monitor(msgspec.Struct, frozen=True, kw_only=True):
    """Of Ceph."""

    address: Address
    port: PortNumber


class RbdTarget(msgspec.Struct, frozen=True, kw_only=True, tag="rbd"):
    """A raw image in Ceph, and the cephx user of one export, who reaches nothing else. It needs no ceph.conf."""

    monitors: Annotated[tuple[Monitor, ...], Meta(min_length=1, max_length=16)]
    pool: PathPart
    image: PathPart
    user: PathPart  # without "client."
    key: CephKey

    def __repr__(self) -> str:
        return f"RbdTarget({self.pool}/{self.image} as {self.user})"


class RbdTargets(msgspec.Struct, frozen=True, kw_only=True, tag="rbds"):
    """By export. Only the controller gets them all."""

    targets: Annotated[dict[ExportName, RbdTarget], Meta(max_length=4096)]


class IscsiLogin(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Holds the address of a NAS, and the CHAP credentials if it needs any."""

    portal: Portal
    initiator: IscsiName = "iqn.2008-11.org.linux-kvm:nova0"
    user: Name = ""
    secret: Name = ""

    def __repr__(self) -> str:
        return f"IscsiLogin({self.portal})"


class IscsiTarget(msgspec.Struct, frozen=True, kw_only=True, tag="iscsi"):
    """Names a LUN, to which a guest's host connects directly."""

    login: IscsiLogin
    lun: LunName


Target = NbdTarget | RbdTarget | IscsiTarget | FakeTarget  # of one export
Targets = NbdTarget | RbdTargets | FakeTarget  # of all exports of a volume


def target_of(export: Export, targets: Targets | IscsiTarget | None) -> Target | None:
    """What that export's host may know."""
    return targets.targets.get(export.name) if isinstance(targets, RbdTargets) else targets


class VolumeKey(msgspec.Struct, frozen=True, kw_only=True):
    """Of an encrypted volume, in clear: for memory and the mesh alone."""

    secret: Annotated[bytes, Meta(min_length=32, max_length=32)]
    luks_version: Literal[1, 2] = 1  # A volume that is created or reimaged with this key gets this header format.

    def __repr__(self) -> str:
        return "VolumeKey(...)"


class Connection(msgspec.Struct, frozen=True, kw_only=True):
    """What a guest's host needs to reach a volume. One with a `key` is reached by a connector, whatever its target."""

    export: Export
    target: Target
    key: VolumeKey | None = None


class IoLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Of a disk, under libvirt's names; 0: none."""

    total_bytes_sec: Rate = 0
    read_bytes_sec: Rate = 0
    write_bytes_sec: Rate = 0
    total_iops_sec: Rate = 0
    read_iops_sec: Rate = 0
    write_iops_sec: Rate = 0

    def __post_init__(self) -> None:
        if (self.total_bytes_sec and (self.read_bytes_sec or self.write_bytes_sec)) or (
            self.total_iops_sec and (self.read_iops_sec or self.write_iops_sec)
        ):
            raise ValueError("a total limit cannot be combined with a read or write limit of the same unit")


class AttachedVolume(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of a guest that is a volume. It holds no secret: the host asks for a Connection when it needs one."""

    attachment_id: Uuid
    volume_id: Uuid  # the guest sees it as the disk's serial number
    device: DeviceName
    bus: Word = "virtio"
    boot_index: Annotated[int, Meta(ge=0, le=255)] | None = None
    read_only: bool = False
    multiattach: bool = False
    limits: IoLimits = IoLimits()  # of its type's QoS specs
    tag: Name = ""
    path: Name = ""  # A container has the volume here instead of in /mnt/DEVICE.
    copies_files: bool = True  # A blank volume gets the files that an OCI image has at that path.
    is_cdrom: bool = False  # If the machine type has no such `bus` for CDs, the host chooses another.
    mount_id: Uuid | None = None  # The containers that use the volume together have the same one.
    mounts_read_only: bool = False  # The container cannot write to the volume, although its host can.

    @property
    def connector_id(self) -> str:
        """Return the ID of the host's connection to the volume."""
        return self.mount_id or self.attachment_id


class Mirror(msgspec.Struct, frozen=True, kw_only=True):
    """A running guest copies its disk of the attachment `of` to another volume, and writes to both."""

    of: Uuid
    to: AttachedVolume
    size_gb: Size | None = None  # of the disk, where that volume is larger
