"""The messages between a cloud and its cells. Both sides decode them with these types, which bound every value."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.objects import fields
from nova0.objects.fields import Count, Instant, Name, PathPart, Uuid
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.instance import Keypair
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState, TaskState, VmState

MAX_DEPTH = 4  # This is the number of levels of cells below the top cloud.
MAX_SITES = 1000
MAX_OBSTACLES = 20
MAX_SENTENCE = 1000
HOLD_S = 2.0  # A cell delays an answer for at most this long while it waits for a change.
NAME_PATTERN = "[a-z][a-z0-9-]{0,30}"

CellName = Annotated[str, Meta(pattern=rf"\A{NAME_PATTERN}\Z")]
CellPath = Annotated[str, Meta(pattern=rf"\A{NAME_PATTERN}(?:/{NAME_PATTERN}){{0,{MAX_DEPTH}}}\Z")]
CloudId = Annotated[str, Meta(pattern=r"\A[0-9a-f]{32}\Z")]
Secret = Annotated[str, Meta(pattern=r"\A[0-9a-f]{64}\Z")]
Digest = Annotated[str, Meta(pattern=r"\A[0-9a-f]{0,16}\Z")]
Bucket = Annotated[str, Meta(pattern=r"\A[0-9a-f]{2}\Z")]  # A bucket has the servers whose IDs begin with these digits.
Label = Annotated[str, Meta(pattern=r"\A[^\x00]*\Z", max_length=255)]  # PostgreSQL cannot store NUL.
Sentence = Annotated[str, Meta(pattern=r"\A[^\x00]*\Z", max_length=MAX_SENTENCE)]
Ancestors = Annotated[list[CloudId], Meta(min_length=1, max_length=MAX_DEPTH + 1)]


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The base of all messages. Unknown fields are ignored, so that later versions can add some."""


class Invitation(Message, frozen=True, kw_only=True):
    """The contents of the token that `nova0 cell token` prints."""

    url: Name
    secret: Secret
    certificates: Annotated[str, Meta(max_length=16_384)]  # The parent trusts these PEM certificates.
    uses_system_trust: bool = False  # It is set if the operator supplied the certificate, which may be renewed.


class LinkRequest(Message, frozen=True, kw_only=True):
    invitation: Secret
    secret: Secret
    name: CellName
    ancestors: Ancestors  # The parent comes last.
    descendants: Annotated[list[CloudId], Meta(max_length=MAX_SITES)]  # These clouds are in the parent's other cells.
    expected_id: CloudId | None = None  # It is set if the parent already has a cell of this name.


class Site(Message, frozen=True, kw_only=True):
    """The capacity of one cloud. `path` is "local" for the cloud that reports it."""

    path: CellPath
    id: CloudId
    is_up: bool = True
    is_enabled: bool = True
    hosts: Count = 0
    free_memory: Annotated[list[tuple[Count, Count]], Meta(max_length=256)] = []  # MiB, and the hosts with that much.
    hypervisor_versions: Annotated[list[Count], Meta(max_length=32)] = []
    # A parent can forward these APIs to the site. The releases that do not report them have the default.
    apis: Annotated[tuple[fields.Word, ...], Meta(max_length=64)] = ("network", "volume")


class StateRequest(Message, frozen=True, kw_only=True):
    ancestors: Ancestors
    mark: fields.Generation | None = None  # The cell delays its answer while this is still its commit mark.


class CellState(Message, frozen=True, kw_only=True):
    mark: fields.Generation
    sites: Annotated[list[Site], Meta(min_length=1, max_length=MAX_SITES)]  # The cell itself comes first.


class ServerAddress(Message, frozen=True, kw_only=True):
    network: Label
    ip: fields.Address
    mac: fields.Word
    floating: Annotated[list[fields.Address], Meta(max_length=256)] = []


class ServerReport(Message, frozen=True, kw_only=True):
    """The state of a server in a cell. `vcpus` and `memory_mb` include a resize that is in progress."""

    id: Uuid
    digest: Digest = ""
    generation: fields.Generation = 0  # It is 0 if the parent did not create the server.
    site: CellPath
    unreachable_site: CellPath | None = None
    project_id: PathPart
    user_id: Name
    name: Label
    hostname: Name
    vm_state: VmState
    task_state: TaskState | None = None
    power_state: PowerState
    progress: Annotated[int, Meta(ge=0, le=100)] = 0
    fault: Label | None = None
    locked_by: Literal["owner", "admin"] | None = None
    locked_reason: Label | None = None
    metadata: Annotated[dict[Label, Label], Meta(max_length=1024)] = {}
    tags: Annotated[list[Label], Meta(max_length=50)] = []
    description: Label | None = None
    flavor: Flavor
    vcpus: Count
    memory_mb: Count
    image_id: PathPart | None = None
    keypair: Keypair | None = None
    config_drive: bool = False
    disk_config: Literal["AUTO", "MANUAL"] = "MANUAL"
    access_ip_v4: fields.Address | None = None
    access_ip_v6: fields.Address | None = None
    host_id: fields.Word = ""
    addresses: Annotated[list[ServerAddress], Meta(max_length=256)] = []
    security_groups: Annotated[dict[Uuid, Label], Meta(max_length=256)] = {}  # The values are the names.
    volumes: Annotated[dict[Uuid, bool], Meta(max_length=256)] = {}  # True means that it is deleted with the server.
    has_firmware_state: bool = False
    shelved_image: ImageRef | None = None
    created_at: Instant
    updated_at: Instant | None = None
    launched_at: Instant | None = None


class ComparisonRequest(Message, frozen=True, kw_only=True):
    digests: dict[Bucket, Digest]
    start: Bucket = "00"


class Comparison(Message, frozen=True, kw_only=True):
    """All servers of the buckets that differ. Each report is decoded separately, so that a bad one blocks no other."""

    buckets: dict[Bucket, dict[Uuid, msgspec.Raw]]
    next: Bucket | None = None


class Rule(Message, frozen=True, kw_only=True):
    direction: fields.Direction
    ethertype: fields.Ethertype
    protocol: fields.Word | None = None
    port_range_min: fields.RuleNumber | None = None
    port_range_max: fields.RuleNumber | None = None
    remote_ip_prefix: Name | None = None
    remote_group_id: Uuid | None = None
    description: Label = ""


class Group(Message, frozen=True, kw_only=True):
    id: Uuid
    name: Label
    description: Label
    stateful: bool
    rules: list[Rule]


class ProjectCopy(Message, frozen=True, kw_only=True):
    """A project and some of its resources. Only a message with `is_update` changes existing projects and groups."""

    id: PathPart
    name: Label
    expires_at: fields.Word | None = None
    is_update: bool = False
    groups: list[Group] = []
    deleted_groups: list[Uuid] = []
    flavor: Flavor | None = None
    user_id: PathPart | None = None  # This user owns the key pair.
    keypair: Keypair | None = None


class Network(Message, frozen=True, kw_only=True):
    uuid: Uuid | None = None
    port: Uuid | None = None
    fixed_ip: fields.Word | None = None
    tag: Name | None = None


class NewServer(Message, frozen=True, kw_only=True):
    """A request to create a server. The flavor, key pair, security groups and images are already in the cell."""

    generation: fields.Generation
    name: Label
    hostname: Name
    spec: ServerSpec
    networks: Literal["auto", "none"] | Annotated[list[Network], Meta(max_length=256)]
    multiattach: bool = False
    metadata: dict[Label, Label] = {}
    tags: Annotated[list[Label], Meta(max_length=50)] = []
    user_data: fields.Text | None = None
    admin_password: Label | None = None


class Withdrawal(Message, frozen=True, kw_only=True):
    """A request to delete a server, and to refuse later requests for it with this generation or a lower one."""

    generation: fields.Generation
    if_shelved_image: PathPart | None = None


class WithdrawalResult(Message, frozen=True, kw_only=True):
    is_gone: bool


class ResourceQuery(Message, frozen=True, kw_only=True):
    ids: Annotated[list[Uuid], Meta(max_length=512)]


class ResourceSites(Message, frozen=True, kw_only=True):
    sites: Annotated[dict[Uuid, CellPath], Meta(max_length=512)]
    unreachable_site: CellPath | None = None  # This site may have the IDs that are missing.


class ImageProgress(Message, frozen=True, kw_only=True):
    is_active: bool
    received: fields.Size = 0


class Projects(Message, frozen=True, kw_only=True):
    project_ids: Annotated[list[PathPart], Meta(min_length=1, max_length=10_000)]


class Inventory(Message, frozen=True, kw_only=True):
    """Counts the resources of some projects at one site and in its cells, by kind.

    `blocking` counts only the resources that prevent the deletion of their project.
    """

    resources: Annotated[dict[Label, Count], Meta(max_length=256)] = {}
    blocking: Annotated[dict[Label, Count], Meta(max_length=256)] = {}
    obstacles: Annotated[list[Sentence], Meta(max_length=MAX_OBSTACLES)] = []  # These would make a purge fail.


class PurgeProgress(Message, frozen=True, kw_only=True):
    is_finished: bool
    error: Sentence = ""
