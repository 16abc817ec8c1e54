"""Deletes everything that some projects own, including locked and protected resources."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar

from nova0.controller.auth import expiry as times
from nova0.controller.caller import Caller
from nova0.controller.compute.service import server_actions
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Progress, Workflow
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.network_tables import (
    AddressGroupRow,
    NetworkRow,
    PortRow,
    QosPolicyRow,
    SecurityGroupRow,
    SubnetPoolRow,
)
from nova0.controller.ec2 import cleanup as ec2_cleanup
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError, NotFound
from nova0.controller.identity.service import projects, users
from nova0.controller.image.service import images
from nova0.controller.network.routing.router_ports import INTERFACE
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.service import (
    address_groups,
    default_network,
    floating_ips,
    networks,
    port_forwardings,
    port_removal,
    qos_policies,
    routers,
    security_groups,
    subnet_pools,
)
from nova0.controller.s3 import buckets
from nova0.controller.s3.tables import BucketRow
from nova0.controller.volume.service import backups, volumes
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow

DELETION_TIMEOUT_S = 120.0


def _delete_image(caller: Caller, id: str) -> None:
    images.update(caller, id, [images.Change("replace", "protected", False)])
    images.delete(caller, id)


def _delete_floating_ip(caller: Caller, id: str) -> None:
    for forwarding in floating_ips.get(caller, id).forwardings:
        port_forwardings.delete(caller, id, forwarding.id)
    floating_ips.delete(caller, id)


def _delete_router(caller: Caller, id: str) -> None:
    routers.update(caller, id, routers.RouterChanges(routes=[]))
    for port in caller.store.read(lambda: PortRow.where("device_id = ? AND device_owner = ?", id, INTERFACE)):
        routers.remove_interface(caller, id, port_id=port.id)
    routers.delete(caller, id)


def _delete_bucket(caller: Caller, name: str) -> None:
    try:
        buckets.delete(caller, name, force=True)
    except AwsError as error:
        if error.kind != "NoSuchBucket":
            raise


# Each entry has the ID column, the owner column and the delete function. No resource depends on an earlier one.
RESOURCES: dict[str, tuple[Any, Any, Callable[[Caller, str], object]]] = {
    "servers": (InstanceRow.uuid, InstanceRow.project_id, server_actions.force_delete),
    "volumes": (VolumeRow.id, VolumeRow.project_id, partial(volumes.delete, cascade=True, force=True)),
    "backups": (VolumeBackupRow.id, VolumeBackupRow.project_id, backups.force_delete),
    "images": (ImageRow.id, ImageRow.owner, _delete_image),
    "floating IPs": (FloatingIpRow.id, FloatingIpRow.project_id, _delete_floating_ip),
    "routers": (RouterRow.id, RouterRow.project_id, _delete_router),
    "ports": (PortRow.id, PortRow.project_id, port_removal.delete),
    "networks": (NetworkRow.id, NetworkRow.project_id, networks.delete),
    "subnet pools": (SubnetPoolRow.id, SubnetPoolRow.project_id, subnet_pools.delete),
    "security groups": (SecurityGroupRow.id, SecurityGroupRow.project_id, security_groups.delete),
    "address groups": (AddressGroupRow.id, AddressGroupRow.project_id, address_groups.delete),
    "QoS policies": (QosPolicyRow.id, QosPolicyRow.project_id, qos_policies.delete),
    "buckets": (BucketRow.name, BucketRow.project_id, _delete_bucket),
    "EC2 records": (RecordRow.project_id, RecordRow.project_id, ec2_cleanup.delete_all),
}


class PurgeState(Progress, kw_only=True):
    project_ids: list[str]
    user_ids: list[str] = []
    handled: set[str] = set()  # The IDs that the current stage has processed.


class Reset(Workflow[PurgeState]):
    """Empties the projects and gives each a new default network."""

    kind = "reset"
    steps: ClassVar[tuple[str, ...]] = ("delete_resources", "create_networks")

    def delete_resources(self) -> Done | RetryAfter:
        return self.in_slices(self._delete_resources())

    def create_networks(self) -> Done | RetryAfter:
        return self.in_slices(self._each("creating networks", self.state.project_ids, default_network.ensure))

    def _delete_resources(self) -> Iterator[bool]:
        self.state.total = len(RESOURCES)
        for name, (id, owner, delete) in list(RESOURCES.items())[self.state.done :]:
            while ids := self.context.store.read(partial(self._owned, id, owner)):
                if not self.state.handled.issuperset(ids) or self.state.stage != name:
                    yield from self._each(name, ids, delete)
                elif self.state.waited_s > DELETION_TIMEOUT_S:
                    raise Failed(f"{len(ids)} {name} have not been deleted yet: check their hosts and try again")
                else:
                    yield False
            self.state.done += 1

    def _owned(self, id: Any, owner: Any) -> list[str]:
        """Return the newest first, because an incremental backup must be deleted before its parent."""
        table = id.model
        query = table.select(id).where(owner.in_(self.state.project_ids)).order_by(table.created_at.desc())
        if table in (InstanceRow, ImageRow):
            query = query.where(table.deleted_at.is_null())
        return [found for (found,) in query.tuples()]

    def _each(self, stage: str, ids: list[str], action: Callable[[Caller, str], object]) -> Iterator[bool]:
        if self.state.stage != stage:
            self.state.stage, self.state.handled = stage, set()
        for id in ids:
            if id not in self.state.handled:
                with suppress(NotFound):
                    action(self.caller, id)
                self.state.handled.add(id)
                yield True


class Purge(Reset):
    """Deletes the projects and the users as well. They expire first, so that nobody creates resources meanwhile."""

    kind = "purge"
    steps = ("expire_accounts", "delete_resources", "delete_accounts")

    def expire_accounts(self) -> Done | RetryAfter:
        def expire(caller: Caller, id: str) -> None:
            extra = {times.EXPIRES_AT: times.written(0)}
            if id in self.state.user_ids:
                users.update(caller, id, users.UserAttributes(extra=extra))
            else:
                projects.update(caller, id, projects.ProjectAttributes(extra=extra))

        return self.in_slices(self._each("expiring accounts", self.state.user_ids + self.state.project_ids, expire))

    def delete_accounts(self) -> Done | RetryAfter:
        def delete(caller: Caller, id: str) -> None:
            if id in self.state.user_ids:
                users.delete(caller, id)
            else:
                projects.delete(caller, id)

        return self.in_slices(self._each("accounts", self.state.project_ids + self.state.user_ids, delete))

    def failure(self, error: Exception) -> str:
        return f"{super().failure(error).rstrip('.')}. The accounts of {self.state.label} may have expired already"
