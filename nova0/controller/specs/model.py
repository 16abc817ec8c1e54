"""The data with which a service declares itself in its `spec.py`."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from nova0.controller.specs.catalog_ids import id_of
from nova0.objects.state_files import DataDirectory

Reference = str  # It is `MODULE` or `MODULE:NAME`, relative to nova0.controller.


class Mount(NamedTuple):
    """The routes of an API below one path. Each of `routes` is a package, a module or a list of routes."""

    path: str
    routes: tuple[Reference, ...]
    dispatcher: Reference = "api.service:Service"
    microversions: Reference = ""  # This module defines MINIMUM and MAXIMUM.
    is_legacy: bool = False  # It has no microversions, and it drops unknown fields of a body.
    project_in_path: bool = False  # The routes also answer below /PROJECT_ID.
    is_stateless: bool = False  # It needs no data files, so an API machine serves it without the leader.
    stateful_parts: tuple[str, ...] = ()  # A path that contains one of these needs the leader nevertheless.
    path_alias: tuple[str, str] | None = None  # This pattern and its replacement convert another spelling of a path.
    only_below: tuple[str, ...] = ()  # It is imported on demand for these subpaths. The next mount serves the others.


class Api(NamedTuple):
    """A JSON API with OpenStack's tokens. Its name appears in `enabled_apis`, `own_ports` and policy_file."""

    name: str
    mounts: tuple[Mount, ...]
    error_body: Reference = "api.error_bodies:identity_shape"
    port: int | None = None  # This is the default for `own_ports`.
    aliases: tuple[str, ...] = ()  # The access rules of application credentials may use these names too.
    has_policy: bool = True
    is_like_nova: bool = False  # It sends X-Compute-Request-Id, and it words validation errors briefly.
    assumes_json: bool = False  # A path may end in `.json`, and a body needs no Content-Type.
    empty_id: str = ""  # If "METHOD PATH" matches this pattern, a trailing slash stands for an empty ID.
    cell_versions: Reference = ""  # For Cells.PER_SITE, this function answers the version discovery of a cell.
    link_keys: tuple[str, ...] = ()  # In a cell's responses, these keys have URLs that must point to the parent.
    # If no route fits, a path that begins with one of these keys is refused by naming the missing feature. `*` stands
    # for one part of the path. Advice may follow the name after a semicolon.
    unsupported: Mapping[str, str] = {}
    unsupported_status: int = 501  # The clients of an API with optional extensions expect 404 instead.
    removed_after: Mapping[str, str] = {}  # OpenStack itself has removed these unsupported paths after a microversion.


class AwsApi(NamedTuple):
    """An API with AWS signatures. `name` is the service in a signature's scope, and `module` defines `serve`."""

    name: str
    module: Reference
    port: int
    requires: str  # A process serves it only together with the Api of this name.


class Catalog(NamedTuple):
    """An entry of the service catalog. An AWS API has no path."""

    type: str
    name: str
    path: str = ""
    is_fallback: bool = False  # It is left out if an administrator has added a service of the same type.


class Cells(enum.Enum):
    """The endpoint of a service in the region of a cell."""

    PARENT_ONLY = enum.auto()  # There is none.
    COPIED = enum.auto()  # It is the parent's endpoint, and the parent copies to a cell what that cell needs.
    PER_SITE = enum.auto()  # Each site has its own resources, and the parent forwards /cells/NAME/API to it.


class Expiry(enum.Enum):
    """Says what the expiry of a project does to a resource that can be used without a login."""

    STOPS = enum.auto()
    REMAINS = enum.auto()


class Owned(NamedTuple):
    """A kind of resource that projects own. The fields from `live` to `title` are SQL for its table."""

    name: str  # The inventory and the messages use this plural.
    table: str
    delete: Reference  # A purge calls this function with an administrator and an ID. It may finish later.
    quota: str = ""  # The contract suite verifies that the service enforces this limit on their number.
    id: str = "id"
    owner: str = "project_id"
    live: str = "TRUE"  # The other rows are history.
    blocks: str = "TRUE"  # These rows prevent the deletion of their project.
    automatic: str = "FALSE"  # A cell allocates these rows automatically, and the hook `release_copy` deletes them.
    deleting: str = "FALSE"  # These rows are about to disappear.
    lingering: str = "FALSE"  # These rows are deleted but still hold other resources, so a purge waits for them.
    order: str = "created_at DESC"  # A resource can depend on an older one of its kind.
    title: str = "name"  # Messages show this beside the ID.
    is_mirrored: bool = False  # A parent has its own row for each one in a cell, so it does not count them again.


class Dependent(NamedTuple):
    """Rows that are deleted with the project whose ID is in `column`."""

    table: str
    column: str = "project_id"
    on_reset: bool = False  # They describe resources, so a reset of the project deletes them too.


class Quota(NamedTuple):
    """A limit for each project, where -1 means no limit. With `help`, the default is an option of [quota]."""

    name: str
    default: int
    help: str = ""
    unified_name: str = ""  # This is its name among the unified limits of the Identity API, if that differs.


class Data(NamedTuple):
    """The files that a service's rows refer to. `index_class` is a subclass of `data_files.index.Index`."""

    directory: DataDirectory
    index_class: Reference
    noun: str  # Messages use this word for a resource that has such files.
    is_backed_up: bool = True  # Whether `nova0 backup --all` saves each file under its name.


class Omitted(NamedTuple):
    """Resources whose data is not in the tar file of `nova0 backup`, which therefore says how many there are."""

    noun: str
    table: str
    where: str = "TRUE"
    in_full_backup: bool = True


class Every(NamedTuple):
    """A task that the leader runs periodically. It receives the store and the state directory."""

    seconds: float
    function: Reference


class Check(NamedTuple):
    """A source of health issues. Its function receives Services outside a transaction, and returns the issues."""

    name: str  # This is the label of the metric and the subject in `nova0 doctor`.
    function: Reference
    concerns_servers: bool = False  # A member sees the issues of the project's servers.
    has_offline_form: bool = False  # `nova0 doctor` finds the same issues by itself, even if the controller is down.


class Events(NamedTuple):
    """A kind of change on the event stream."""

    kind: str
    is_for_admins: bool = False  # After lost changes, only administrators are told to read it again.
    follows_project: bool = False  # An administrator who listens to one project sees only that project's changes.


class PortOwner(NamedTuple):
    """A `device_owner` of ports whose device and addresses users cannot change."""

    name: str
    noun: str
    # Only the service deletes and readdresses such a port. It needs no security group, because the device filters its
    # own traffic, and a floating IP leads to its first address.
    is_appliance: bool = False


class Drained(NamedTuple):
    """A kind of resource that a drain moves after the servers and volumes. Both functions run in a transaction."""

    noun: str
    names: Reference  # It gets a host, and returns the names of the host's resources by ID.
    move: Reference  # It gets an ID, that host and the live hosts, and returns the new host once the move is complete.


@dataclass(frozen=True, kw_only=True)
class ServiceSpec:
    """Everything that shared code knows about a service."""

    name: str
    layer: int  # A service may use the code and the resources of services with lower numbers.
    loaded_for: tuple[str, ...] = ()  # If this names tables, only a request or a row in one of them loads the service.
    supervisor: Reference = ""  # This function runs an add-on, which a row in `loaded_for` enables.
    apis: tuple[Api, ...] = ()
    aws_apis: tuple[AwsApi, ...] = ()
    catalog: tuple[Catalog, ...] = ()
    calls: Mapping[str, str] = field(default_factory=dict)  # These calls of policy_file have no route. Each has a role.
    tables: tuple[Reference, ...] = ()  # These modules define the tables.
    operations: tuple[Reference, ...] = ()  # These packages define the durable operations.
    owned: tuple[Owned, ...] = ()  # A purge deletes them in this order.
    dependents: tuple[Dependent, ...] = ()
    parts: tuple[str, ...] = ()  # The rows of these tables name a project, but are deleted with another resource.
    history: tuple[str, ...] = ()  # The rows of these tables name a project, and outlive it.
    grants: str = ""  # The rows of these tables give access. A restore keeps their withdrawal, or warns about it.
    plain: str = ""  # A restore returns all other tables to the backup. Both lists are separated by spaces.
    outlive_hosts: tuple[str, ...] = ()  # Only the rows of these tables may name a host after it has left.
    without_login: Mapping[str, Expiry] | None = None  # A service that has `owned` must list the kinds that need none.
    quotas: tuple[Quota, ...] = ()
    quota_prefix: str = ""  # All quotas share one table, so their names may have a prefix that the service's API omits.
    quota_report: Reference = ""  # It returns a `quota.declared.Report`. By default, the rows of `owned` are counted.
    data: tuple[Data, ...] = ()
    keys: tuple[str, ...] = ()  # Each of these files must match state_files.KEY_PATTERN.
    sealed: tuple[str, ...] = ()  # These tables have a column `sealed`, which needs the master key.
    omitted: tuple[Omitted, ...] = ()
    periodic: tuple[Every, ...] = ()
    checks: tuple[Check, ...] = ()
    events: tuple[Events, ...] = ()
    hooks: Mapping[str, Reference] = field(default_factory=dict)  # These implement the hooks of lower layers.
    agent: Reference = ""  # This subclass of `conductor.service_agent.ServiceAgent` answers and notifies the hosts.
    port_owners: tuple[PortOwner, ...] = ()
    drained: tuple[Drained, ...] = ()
    cells: Cells = Cells.PARENT_ONLY
    parent_paths: tuple[str, ...] = ()  # A parent may forward its users' requests for anything below these paths.
    reset_status: Reference = ""  # A new leader calls this function of an enabled add-on before it serves the API.

    @property
    def catalog_ids(self) -> tuple[str, ...]:
        """Return the IDs that the service has in the catalog, and to which its unified limits refer."""
        return tuple(id_of(entry.type) for entry in self.catalog)
