"""A server as it travels to a host: everything needed to make and describe it, nothing of the store."""

from __future__ import annotations

from typing import Annotated, Any, Literal

import msgspec

from nova0.objects.devices import GuestDevices
from nova0.objects.fields import (
    AddressOrNone,
    Base64,
    Count,
    DiskId,
    Generation,
    GuestName,
    Instant,
    Mac,
    Name,
    Text,
    Uuid,
    Word,
)
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance_profile import MetadataOptions
from nova0.objects.network.topology import Port
from nova0.objects.share import MAX_SHARES, Share
from nova0.objects.volume import AttachedVolume

MOST_BLANK_DISKS = 8  # of one server
HA_PROPERTY = "HA_Enabled"
REPLICATED_PROPERTY = "nova0:replicated"  # With "true", all disks of the server are in the pool of the Ceph add-on.
TRUE_WORDS = ("yes", "true", "1", "on")  # in properties of servers and images


def storage_of(disk: str) -> str:
    """The shared storage on which the disk with that id lies; "" where it is on its host's own."""
    return disk.partition("-")[2]


def disk_on(storage: str, disk: str) -> str:
    """The id that a disk which is not made yet has on that shared storage, or with "" on a host's own."""
    own = disk.partition("-")[0]
    return f"{own}-{storage}" if storage else own


def is_replicated(metadata: dict[str, str]) -> bool:
    return metadata.get(REPLICATED_PROPERTY) == "true"


def opts_in(metadata: dict[str, str], by_default: bool) -> bool:
    """Whether a server with these properties asks to be evacuated automatically. The name is Masakari's."""
    return metadata.get(HA_PROPERTY, str(by_default or is_replicated(metadata))).lower() in TRUE_WORDS


class Keypair(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The public half of a user's key, which the guest takes from its metadata. `public_key`: a line as in
    authorized_keys for type ssh, a certificate in PEM for x509."""

    name: Name
    public_key: Text
    type: Word = "ssh"


class Rescue(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What a server boots from while it is rescued: a disk of its own, made of that image; an ISO is a CD."""

    image: ImageRef
    disk: DiskId
    firmware: Literal["", "bios", "uefi"] = ""  # The server's own if empty.


class Cdrom(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A server's CD drive. `image`: the ISO that is in it; `boots_first`: it is tried before the root disk."""

    image: ImageRef | None = None
    boots_first: bool = False

    @classmethod
    def for_image(cls, image: ImageRef) -> Cdrom | None:
        """What a server has that is made of that image."""
        return cls().holding(image) if image.is_iso else None

    def holding(self, image: ImageRef | None) -> Cdrom:
        """With another CD, of which only the bytes count; None: empty."""
        bare = image and msgspec.structs.replace(image, properties={}, kernel=None, ramdisk=None)
        return Cdrom(image=bare, boots_first=self.boots_first)


class RootVolume(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What stands in for the image of a server whose root disk is a volume: that volume's image metadata, with the
    kernel and ramdisk which it names."""

    properties: dict[Name, Text] = {}
    kernel: ImageRef | None = None
    ramdisk: ImageRef | None = None


_NO_ORIGIN = RootVolume()


class BlankDisk(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Swap or an ephemeral disk: a file on its guest's host, made empty but for that format."""

    device: Annotated[str, msgspec.Meta(pattern=r"\Avd[b-z]\Z")]
    guest_format: Literal["swap", "ext2", "ext3", "ext4", "xfs"]
    size_mb: Annotated[int, msgspec.Meta(ge=0, le=1 << 41)]  # of swap: at most its flavor's, and with 0 just that
    tag: Name = ""

    @property
    def is_swap(self) -> bool:
        return self.guest_format == "swap"

    @property
    def serial(self) -> str:
        return f"local-{self.device}"

    def beside(self, disk: str) -> str:
        """Its own id, by that of the root disk with which it comes and goes."""
        return blank_prefix(disk) + self.device[-1].encode().hex()


def blank_prefix(disk: str) -> str:
    """The ids of the blank disks beside that root disk, less their last two digits. None is on shared storage."""
    return disk_on("", disk) + "b1"


class GuestCpu(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A guest's processor: one of the hypervisor's models ("": none by name), and the features that it must have."""

    model: Word = ""
    features: tuple[Word, ...] = ()


class CpuLayout(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The topology of a guest's vCPUs, and the width of their physical addresses."""

    sockets: Count
    cores: Count
    threads: Count
    address_mode: Literal["", "emulate", "passthrough"] = ""  # The CPU model's width applies if this is empty.
    address_bits: Count = 0  # Only the mode emulate uses this.


class GuestSpec(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The part of a ServerSpec that a host needs, too: what stands here reaches the host with its Instance."""

    flavor: Flavor
    image: ImageRef | None = None
    root_volume: RootVolume | None = None  # then it has no `image`, and no file for its `disk`
    keypair: Keypair | None = None
    config_drive: bool = False
    user_data_changed: bool = False  # An existing config drive may be outdated, so each definition writes a new one.
    launch_index: Count = 0  # its place among those made by one request, from 0
    disk: DiskId = ""  # which of the server's files is its root disk: a rebuild or a move makes another
    blanks: Annotated[tuple[BlankDisk, ...], msgspec.Meta(max_length=MOST_BLANK_DISKS + 1)] = ()  # see `blank_disks`
    rescue: Rescue | None = None
    cdrom: Cdrom | None = None  # None: it has no drive
    files: dict[Name, Base64] = {}  # its personality: path in the guest -> content
    cpu: GuestCpu | None = None  # the baseline of all hosts when it was placed
    cpu_layout: CpuLayout | None = None  # Without one, each vCPU is a socket.
    machine_type: Word = ""  # with its version, as it first booted: pc-i440fx-7.2
    devices: GuestDevices = GuestDevices()
    shares: Annotated[tuple[Share, ...], msgspec.Meta(max_length=MAX_SHARES)] = ()
    metadata_options: MetadataOptions = MetadataOptions()
    checks_health: bool = False  # An OCI container runs its image's health check, unless its settings differ.
    # A volume or a share can provide an OCI container's working directory. Older containers keep using the directory
    # of the root disk below that mount, because their data is there.
    has_workdir_on_mounts: bool = False

    @property
    def boot_devices(self) -> GuestDevices:
        """Return the devices with the firmware of the rescue image while the server is rescued."""
        if self.rescue and self.rescue.firmware:
            return msgspec.structs.replace(self.devices, firmware=self.rescue.firmware, secure_boot="disabled")
        return self.devices

    @property
    def origin(self) -> ImageRef | RootVolume:
        """What has its properties, kernel and ramdisk."""
        return self.image or self.root_volume or _NO_ORIGIN

    @property
    def image_properties(self) -> dict[str, str]:
        return self.origin.properties

    @property
    def made_of(self) -> list[ImageRef]:
        """Its image, kernel and ramdisk, as far as it has them."""
        return [part for part in (self.image, self.origin.kernel, self.origin.ramdisk) if part]

    @property
    def root_outlives_host(self) -> bool:
        return bool(storage_of(self.disk) or self.root_volume)

    @property
    def blank_disks(self) -> list[BlankDisk]:
        """As its guest has them: swap follows the flavor, through a resize and its revert."""
        swap_mb = self.flavor.swap_mb
        return [
            msgspec.structs.replace(one, size_mb=min(one.size_mb or swap_mb, swap_mb)) if one.is_swap else one
            for one in self.blanks
            if swap_mb or not one.is_swap
        ]

    @property
    def ephemeral_disks(self) -> list[BlankDisk]:
        return [one for one in self.blanks if not one.is_swap]

    def local_disks(self, root_id: str) -> dict[str, str]:
        """Return the IDs of the root and ephemeral disks by device, given the ID of a root disk or of a snapshot."""
        root = {} if self.root_volume else {"vda": root_id}
        return root | {one.device: one.beside(root_id) for one in self.ephemeral_disks}

    @property
    def medium(self) -> ImageRef | None:
        """The ISO in its `cdrom`."""
        return self.cdrom.image if self.cdrom else None

    @property
    def drive(self) -> Cdrom | None:
        """The CD drive as its guest has it: in a rescue that holds the rescue's ISO, or is not there."""
        if self.rescue:
            return Cdrom(image=self.rescue.image, boots_first=True) if self.rescue.image.is_iso else None
        return self.cdrom

    def image_says(self, name: str) -> bool:
        """Whether that property of its image is true."""
        return self.image_properties.get(name, "").lower() in TRUE_WORDS

    def for_host(self) -> dict[str, Any]:
        """These fields, and none that a class made of this one adds: for its Instance."""
        return {name: getattr(self, name) for name in GuestSpec.__struct_fields__}


class Instance(GuestSpec, frozen=True, kw_only=True, gc=False):
    """One server. `generation` grows whenever its place or what it is made of may change; a host refuses lower ones
    than it has seen (Stale), and defines the guest again before it starts one of a lower generation."""

    uuid: Uuid
    generation: Generation
    name: Name
    hostname: GuestName
    project_id: Name
    user_id: Name
    ports: tuple[Port, ...] = ()
    volumes: tuple[AttachedVolume, ...] = ()
    user_data: Text | None = None  # base64 as the user sent it
    metadata: dict[str, str] = {}  # properties that its user gave it
    security_groups: tuple[Name, ...] = ()
    admin_password: str | None = None  # for the config drive; a host keeps it nowhere else
    encrypted_password: Base64 = ""  # that only the owner of its key can read
    device_tags: dict[Mac, Name] = {}
    public_ipv4: AddressOrNone = ""  # its floating address, for its metadata
    availability_zone: Name = "nova"
    reservation_id: Word = ""
    created_at: Instant = 0.0  # seconds since the epoch, for show
    number: Generation = 0  # the store's integer id: EC2 ids and instance-%08x names come from it
    cluster_id: Word = ""

    @property
    def domain_name(self) -> str:
        """Name of its guest in a hypervisor: instance-0000002a, as Nova's instance_name_template makes it."""
        return f"instance-{self.number:08x}"
