"""The lists that accept paging, and a cloud with many rows for each. The benchmarks use this module too."""

from __future__ import annotations

import random
import re
import uuid
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from crowd import FLAVOR, Rows
from served import login
from test_budget import Crowd, crowd_of

from nova0.controller.balancer import kinds
from nova0.controller.balancer.tables import BalancerPartRow, BalancerRow
from nova0.controller.db import compute_tables as compute
from nova0.controller.db import identity_tables as identity
from nova0.controller.db import network_tables as network
from nova0.controller.db.activity.table import ActivityRow
from nova0.controller.db.backends import factory
from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import ImageTaskRow
from nova0.controller.dns import tables as dns
from nova0.controller.network.routing.tables import FloatingIpRow, ForwardingRow, RouterRow
from nova0.controller.secrets.tables import ContainerRow, SecretRow
from nova0.controller.volume import tables as volume
from nova0.controller.volume import type_tables as volume_types
from tests import stores

PAGE = 20


class Listing(NamedTuple):
    """One list request. The variables in its path name the parents that `Lists` gives many children."""

    path: str
    markers: str  # These keys lead from the response to the marker of each item.
    query: str = ""
    user: str = "demo"
    version: str = "2.100"
    has_marker: bool = True  # Otherwise the API pages only by offset.
    grows: str = ""  # This says why the cost of a page is known to grow with the list.

    @property
    def name(self) -> str:
        return f"{self.path}{'?' * bool(self.query)}{self.query} as {self.user}"

    def after(self, markers: list[str]) -> str:
        """Return the query parameter for the page that follows these first items of the list."""
        if not markers:
            return ""
        return f"marker={markers[-1]}" if self.has_marker else f"offset={len(markers)}"


_SPAN = "start=2026-01-01T00:00:00&end=2030-01-01T00:00:00"
_NETWORK, _LBAAS = "/network/v2.0", "/load-balancer/v2/lbaas"
_MEMBERSHIPS = "SQL sorts all memberships by a name in another table."
LISTINGS = [
    *(Listing(f"/v2.1/{name}{form}", f"{name}.id") for name in ("servers", "flavors") for form in ("", "/detail")),
    *(Listing(f"/v2.1/images{form}", "images.id", version="2.1") for form in ("", "/detail")),
    Listing("/v2.1/servers/<server_id>/os-instance-actions", "instanceActions.request_id"),
    *(Listing("/nova0/v1/activity", "activity.id", user=user) for user in ("demo", "admin")),
    Listing("/v2.1/os-keypairs", "keypairs.keypair.name"),
    Listing("/v2.1/os-migrations", "migrations.uuid", user="admin"),
    Listing("/v2.1/os-server-groups", "server_groups.id", has_marker=False),
    Listing("/v2.1/os-security-groups", "security_groups.id", version="2.1", has_marker=False),
    Listing("/v2.1/os-volumes", "volumes.id", version="2.1", has_marker=False),
    Listing("/v2.1/os-snapshots", "snapshots.id", version="2.1", has_marker=False),
    Listing("/v2.1/os-simple-tenant-usage", "tenant_usages.server_usages.instance_id", f"detailed=1&{_SPAN}", "admin"),
    Listing("/v2.1/os-simple-tenant-usage/<project_id>", "tenant_usage.server_usages.instance_id", _SPAN),
    *(
        Listing(f"{_NETWORK}/{name}", f"{name.replace('-', '_')}.id")
        for name in (
            *("networks", "subnetpools", "ports", "routers", "floatingips", "rbac-policies"),
            *("security-groups", "security-group-rules", "default-security-group-rules", "address-groups"),
        )
    ),
    Listing(f"{_NETWORK}/subnets", "subnets.id", user="admin"),
    Listing(f"{_NETWORK}/subnets", "subnets.id", grows="SQL first finds all networks that other projects share."),
    Listing(f"{_NETWORK}/qos/policies", "policies.id"),
    Listing(f"{_NETWORK}/floatingips/<floatingip_id>/port_forwardings", "port_forwardings.id"),
    Listing(f"{_NETWORK}/network-ip-availabilities", "network_ip_availabilities.network_id", user="admin"),
    Listing("/image/v2/images", "images.id"),
    Listing("/image/v2/tasks", "tasks.id"),
    *(
        Listing(f"/volume/v3/{name}{form}", f"{name}.id")
        for name in ("volumes", "snapshots", "backups", "attachments")
        for form in ("", "/detail")
    ),
    Listing("/volume/v3/volumes", "volumes.id", "metadata={'tier':'gold'}"),
    Listing("/volume/v3/os-volume-transfer", "transfers.id"),
    Listing(
        "/volume/v3/messages",
        "messages.id",
        "all_tenants=1&resource_type=VOLUME",
        "admin",
    ),
    Listing("/volume/v3/qos-specs", "qos_specs.id", user="admin"),
    *(
        Listing(f"/identity/v3/{name}", f"{name}.id", user="admin")
        for name in ("users", "projects", "groups", "domains", "credentials", "limits")
    ),
    Listing("/identity/v3/users", "users.id", "name__contains=-", "admin"),
    Listing("/identity/v3/groups/<group_id>/users", "users.id", user="admin", grows=_MEMBERSHIPS),
    Listing("/identity/v3/users/<user_id>/groups", "groups.id", user="admin", grows=_MEMBERSHIPS),
    Listing("/identity/v3/OS-TRUST/trusts", "trusts.id", user="admin"),
    *(
        Listing(f"{_LBAAS}/{name}", f"{name}.id")
        for name in ("loadbalancers", "listeners", "pools", "healthmonitors", "l7policies")
    ),
    Listing(f"{_LBAAS}/loadbalancers", "loadbalancers.id", "admin_state_up=true"),
    Listing("/dns/v2/zones", "zones.id"),
    Listing("/dns/v2/recordsets", "recordsets.id", grows="SQL merges the record sets of all zones of the project."),
    *(Listing(f"/dns/v2/{name}", f"{name}.id", "all_projects=true", "admin") for name in ("zones", "recordsets")),
    Listing("/dns/v2/zones/<zone_id>/recordsets", "recordsets.id"),
    Listing("/dns/v2/zones/<zone_id>/shares", "shared_zones.id"),
    Listing("/dns/v2/zones/tasks/imports", "imports.id", "all_projects=true", "admin"),
    Listing("/dns/v2/reverse/floatingips", "floatingips.id"),
    Listing("/key-manager/v1/secrets", "secrets.secret_ref"),
    Listing("/key-manager/v1/containers", "containers.container_ref"),
]
NOT_MEASURED = {
    "The list has a few entries for each host.": (
        "/v2.1/os-hypervisors",
        "/v2.1/os-hypervisors/detail",
        f"{_NETWORK}/agents",
        f"{_NETWORK}/ports/<id>/bindings",
        "/volume/v3/scheduler-stats/get_pools",
    ),
    "The list has the disks of one server.": ("/v2.1/servers/<server_id>/os-volume_attachments",),
    "The entries are constants.": (
        f"{_NETWORK}/availability_zones",
        f"{_LBAAS}/providers",
        f"{_LBAAS}/providers/<name>/flavor_capabilities",
        f"{_LBAAS}/providers/<name>/availability_zone_capabilities",
    ),
    "The entries are configuration, which only an administrator adds.": (
        *(f"/identity/v3/{name}" for name in ("roles", "services", "endpoints", "regions", "registered_limits")),
        "/identity/v3/OS-FEDERATION/identity_providers",
        "/identity/v3/OS-FEDERATION/identity_providers/<provider_id>/protocols",
        "/identity/v3/OS-FEDERATION/mappings",
        f"{_NETWORK}/floatingip_pools",
        "/volume/v3/types",
        *(
            f"{_LBAAS}/{name}"
            for name in ("flavors", "flavorprofiles", "availabilityzones", "availabilityzoneprofiles")
        ),
    ),
    "A constant in the code limits the list to 1,000 entries or fewer.": (
        "/identity/v3/users/<user_id>/application_credentials",
        "/identity/v3/users/<user_id>/access_rules",
        f"{_NETWORK}/qos/policies/<policy_id>/bandwidth_limit_rules",
        "/image/v2/metadefs/namespaces",
        f"{_LBAAS}/l7policies/<parent_id>/rules",
        "/dns/v2/tlds",
        "/dns/v2/tsigkeys",
    ),
    "The entries are stored in one row of limited size.": (
        "/image/v2/metadefs/namespaces/<namespace>/objects",
        "/key-manager/v1/secrets/<id>/consumers",
    ),
    "The entries are computed, and the limit only ends the search.": ("/placement/allocation_candidates",),
    "The S3 service pages the list, and the benchmark s3_versions measures that.": (
        "/nova0/v1/buckets/<name>/objects",
    ),
    "SQL pages the list by primary key, but the length of a page is fixed.": ("/nova0/v1/schedule/load",),
    # The cost of a page of the remaining lists grows with the list.
    "A member's status is derived from its whole load balancer.": (f"{_LBAAS}/pools/<parent_id>/members",),
    "Python resolves the user's direct, group and inherited roles.": ("/identity/v3/users/<user_id>/projects",),
    "Each entry merges the quota rows of a project for which an administrator has set limits.": (
        f"{_LBAAS}/quotas",
        "/key-manager/v1/project-quotas",
    ),
}


class Lists:
    """Requests pages from a cloud that has `count` rows in each of LISTINGS."""

    def __init__(self, place: Path, count: int) -> None:
        self.crowd, self.count = crowd_of(place, count, 1, 1, images=count), count
        connection = factory.connect(stores.location(place / "store.sqlite"), write=True)
        with closing(connection), connection.alone():
            self._variables = _Filler(self.crowd, Rows(connection), count).fill()
            connection.update_statistics()
        self._tokens = {}
        for user in ("admin", "demo"):
            self.crowd.ask("POST", "/identity/v3/auth/tokens", login(user, user))
            self._tokens[user] = self.crowd.token

    def get(self, listing: Listing, start: str = "", limit: int = PAGE) -> bytes:
        """Return the body of a page. `start` is the query parameter that selects the page."""
        path = "/".join(self._variables.get(part, part) for part in listing.path.split("/"))
        query = "&".join(filter(None, (f"limit={limit}", listing.query, start)))
        self.crowd.token = self._tokens[listing.user]
        status, body = self.crowd.ask("GET", f"{path}?{query}", version=listing.version)
        assert status == 200, (listing.name, body)
        return body

    def markers(self, listing: Listing, start: str = "", limit: int = PAGE) -> list[str]:
        """Return the marker of each item of a page."""
        found = [msgspec.json.decode(self.get(listing, start, limit))]
        for key in listing.markers.split("."):
            found = [item for one in found for item in (one[key] if isinstance(one[key], list) else [one[key]])]
        return [re.split("[/:]", str(one))[-1] for one in found]  # Some APIs show an ID after a URL or a region.

    def first_markers(self, listing: Listing, count: int) -> list[str]:
        """Return the markers of the first `count` items, which can take several pages."""
        found: list[str] = []
        while len(found) < count:
            page = self.markers(listing, listing.after(found), min(count - len(found), 1000))
            assert page, f"{listing.name} has only {len(found)} items."
            found += page
        return found


class _Filler:
    """Inserts the rows that a crowd lacks. The project demo owns them, except for the shared networks."""

    def __init__(self, crowd: Crowd, rows: Rows, count: int) -> None:
        self._server_id, self._rows, self._numbers = crowd.servers[0], rows, range(count)
        self._random = random.Random(63)
        self._project_id = identity.ProjectRow.known("name", "demo").id
        self._user_id = identity.UserRow.known("name", "demo").id
        self._port = network.PortRow.select().first()

    def fill(self) -> dict[str, str]:
        """Write all rows, and return the values of the variables in the paths of LISTINGS."""
        self._compute()
        self._volumes()
        self._balancers()
        self._add(ActivityRow, action="network.create", subject=self._each("n{}-{}"))
        self._add(SecretRow, creator_id=self._user_id)
        self._add(ContainerRow, creator_id=self._user_id, type="generic")
        variables = {"<server_id>": self._server_id, "<project_id>": self._project_id}
        variables |= self._networks() | self._identities() | self._zones()
        self._rows.write()
        return variables

    def _add(self, table: Any, **columns: Any) -> list[str]:
        """Add one row for each number, and return their IDs. A list has the stored value of each row."""
        fields, start = table._meta.fields, now() - len(self._numbers)
        ids = [str(uuid.UUID(int=self._random.getrandbits(128), version=4)) for _ in self._numbers]
        usual = {"id": ids, "uuid": ids, "name": ids, "project_id": self._project_id, "user_id": self._user_id}
        usual |= {name: [start + number for number in self._numbers] for name in ("created_at", "updated_at")}
        if table._meta.auto_increment:
            del usual["id"]
        columns = {name: value for name, value in usual.items() if name in fields} | columns
        varying = {name: values for name, values in columns.items() if isinstance(values, list)}
        defaults = {field.name: one() if callable(one) else one for field, one in table._meta.defaults.items()}
        same = {name: fields[name].db_value(one) for name, one in (defaults | columns).items() if name not in varying}
        for values in zip(*varying.values(), strict=True):
            self._rows.add(table._meta.table_name, **same, **dict(zip(varying, values, strict=True)))
        return ids

    def _each(self, template: str) -> list[str]:
        """Format a text for each row, with the high and the low byte of its number."""
        return [template.format(*divmod(number, 256)) for number in self._numbers]

    def _compute(self) -> None:
        self._rows.after("UPDATE instance_action SET instance_uuid = ?", (self._server_id,))
        self._add(compute.FlavorRow, flavor_id=self._each("f{}-{}"), vcpus=1, memory_mb=512, root_gb=1)
        self._add(compute.KeypairRow, public_key="ssh-ed25519 AAAA", fingerprint="00")
        self._add(compute.ServerGroupRow, policy="affinity")
        old = {"old_flavor": FLAVOR, "old_disk": "disk", "old_vm_state": "active", "source_compute": "node000"}
        self._add(compute.MigrationRow, instance_uuid=self._server_id, migration_type="resize", status="done", **old)
        self._add(ImageTaskRow, image_id="i", type="api_image_import", owner=self._project_id, request_id="r")

    def _volumes(self) -> None:
        ids = self._add(
            volume.VolumeRow,
            type_id=volume_types.VolumeTypeRow.create(name="pages").id,
            zone="nova",
            size_gb=1,
            status="awaiting-transfer",
            properties=[f'{{"tier": "gold", "rack": "{number % 15}"}}' for number in self._numbers],
        )
        self._add(volume.VolumeSnapshotRow, volume_id=ids, size_gb=1)
        self._add(volume.VolumeBackupRow, volume_id=ids, size_gb=1, store="file")
        self._add(volume.VolumeAttachmentRow, volume_id=ids)
        self._add(volume_types.VolumeTransferRow, volume_id=ids, key_hash="")
        self._add(
            volume_types.VolumeMessageRow, resource_type="VOLUME", resource_id=ids, action="create volume", text=""
        )
        self._add(volume_types.VolumeQosRow, consumer="both")

    def _networks(self) -> dict[str, str]:
        vnis, ports = [100_000 + number for number in self._numbers], [1 + number for number in self._numbers]
        networks = self._add(
            network.NetworkRow, project_id="other", shared=True, vni=vnis, gateway_mac="fa:16:3f:0:0:1"
        )
        subnets = self._add(network.SubnetRow, project_id="other", network_id=networks, cidr="10.0.0.0/24")
        self._add(network.FixedAddressRow, subnet_id=subnets, port_id=subnets, ip_address="10.0.0.2")
        self._add(network.SubnetPoolRow, min_prefixlen=8, default_prefixlen=24, max_prefixlen=32)
        self._add(network.RbacPolicyRow, object_id=networks, target_tenant="other")
        self._add(
            network.SecurityGroupRuleRow, security_group_id=self._add(network.SecurityGroupRow), direction="egress"
        )
        self._add(network.DefaultRuleRow, direction="egress")
        self._add(network.AddressGroupRow)
        self._add(network.QosPolicyRow)
        self._add(RouterRow, vni=[vni + 100_000 for vni in vnis])
        addresses = self._each("172.16.{}.{}")
        floating_id = self._add(FloatingIpRow, network_id=networks[0], address=addresses, own_port_id=addresses)[0]
        target = {"port_id": self._port.id, "fixed_ip": "10.64.0.2", "internal_port": ports}
        self._add(ForwardingRow, floating_ip_id=floating_id, protocol="tcp", external_port=ports, **target)
        return {"<floatingip_id>": floating_id}

    def _identities(self) -> dict[str, str]:
        users, groups = self._add(identity.UserRow), self._add(identity.GroupRow, domain_id="default")
        self._add(identity.MembershipRow, user_id=users, group_id=groups[0])
        self._add(identity.MembershipRow, user_id=users[0], group_id=groups)
        self._add(identity.DomainRow)
        self._add(identity.CredentialRow, user_id=users, type="cert", sealed="", series="")
        self._add(identity.TrustRow, trustor_user_id=users, trustee_user_id=self._user_id, impersonation=False)
        owners = {"owner_type": "project", "owner_id": self._add(identity.ProjectRow)}
        self._add(identity.LimitRow, service_id="s", resource_name="widgets", value=1, **owners)
        return {"<user_id>": users[0], "<group_id>": groups[0]}

    def _balancers(self) -> None:
        settings = kinds.BALANCER.parse({"vip_network_id": self._port.network_id})
        ids = self._add(BalancerRow, vip_port_id=self._port.id, settings=settings)

        def add(kind: kinds.Kind, parents: list[str], **values: Any) -> list[str]:
            columns = {"kind": kind.name, "balancer_id": ids, "parent_id": parents, "settings": kind.parse(values)}
            return self._add(BalancerPartRow, revision=0, **columns)

        add(kinds.POLICY, add(kinds.LISTENER, ids, protocol="HTTP", protocol_port=80), action="REJECT", position=1)
        pools = add(kinds.POOL, ids, protocol="HTTP", lb_algorithm="ROUND_ROBIN")
        add(kinds.MONITOR, pools, type="TCP", delay=5, timeout=1, max_retries=1)

    def _zones(self) -> dict[str, str]:
        zone_id = self._add(dns.ZoneRow, name=self._each("z{}-{}.example."), email="a@example.org")[0]
        self._add(dns.RecordSetRow, zone_id=zone_id, name=self._each("r{}-{}.z0-0.example."), type="A")
        self._add(dns.ZoneShareRow, zone_id=zone_id, target_project_id=self._each("p{}-{}"))
        self._add(dns.ZoneTaskRow, kind="import")
        return {"<zone_id>": zone_id}
