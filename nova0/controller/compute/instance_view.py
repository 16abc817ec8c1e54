"""A server's row and its surroundings as the nouns that travel to its host. Runs inside a store closure."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import msgspec
from msgspec.structs import replace

from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.db.store import once_per_snapshot
from nova0.controller.hosts import fitting
from nova0.controller.network import facade as networks
from nova0.controller.network.extensions import dns
from nova0.controller.network.routing import floating
from nova0.controller.volume.servers import mappings
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.objects import fields, oci
from nova0.objects.fields import checked, guest_name
from nova0.objects.instance import Instance
from nova0.objects.network.topology import FixedIpv4, NetworkPiece, Port, in_piece


def instance_of(
    row: InstanceRow,
    cluster_id: str,
    ports: tuple[Port, ...] | None = None,
    volumes: list[VolumeAttachmentRow] | None = None,
) -> Instance:
    """The server as its host must know it, with its ports and compiled rules (`ports` and `volumes`, where they
    are known already); without its password, which only the making of its guest needs (`plan`)."""
    ports = tuple(networks.ports_of(row.uuid)) if ports is None else ports
    return Instance(
        encrypted_password=row.encrypted_password or "",
        device_tags=_device_tags(row),
        public_ipv4=floating.of_server(row.uuid),
        **row.spec.for_host(),
        uuid=row.uuid,
        generation=row.generation,
        name=fields.name(row.name),
        hostname=guest_name(row.hostname),
        project_id=row.project_id,
        user_id=row.user_id,
        ports=tuple(map(_with_search_domain, ports)) if oci.is_oci(row.spec.image_properties) else ports,
        volumes=mappings.for_host(
            mappings.of_each([row.uuid]).get(row.uuid, []) if volumes is None else volumes,
            row.spec.devices.disk_bus,
            row.metadata,
        ),
        user_data=row.user_data,
        metadata=row.metadata or {},
        security_groups=tuple(fields.name(name) for name in networks.group_names(row.uuid)),
        availability_zone=fields.name(row.availability_zone or "nova"),
        reservation_id=row.reservation_id,
        created_at=row.created_at,
        number=row.id,
        cluster_id=cluster_id,
    )


def _with_search_domain(port: Port) -> Port:
    """Add the domain that DHCP would offer, because the host configures an OCI container statically."""
    network = NetworkRow.known("id", port.network_id)
    domain = dns.Names({network.project_id}).domain(network)
    addresses = (replace(one, search=domain) if isinstance(one, FixedIpv4) else one for one in port.addresses)
    return replace(port, addresses=tuple(addresses))


def _device_tags(row: InstanceRow) -> dict[str, str]:
    tags = row.spec.tags_by_position()
    ports = networks.rows_of(row.uuid) if tags else []
    return {port.mac_address: tags[port.position] for port in ports if port.position in tags}


PAGE = 200  # servers told to a host at once
PAGE_BYTES = 2 << 20
VIEW_ADDRESSES = 50_000  # in the rules of a view, or of a server, that are told whole: more would fill a frame


def page_for(host: str, after: int, cluster_id: str) -> list[Instance]:
    """The servers the store places on `host` with numbers above `after`, by number: at most PAGE and about
    PAGE_BYTES of them. Their ports are without rules: those are told with the networks."""
    here = (InstanceRow.host == host) & InstanceRow.deleted_at.is_null()
    page: list[Instance] = []
    size = 0
    while not page:  # a page of servers that do not fit is not the end
        rows = list(InstanceRow.select().where(here, InstanceRow.id > after).order_by(InstanceRow.id).limit(PAGE))
        if not rows:
            break
        made = _instances(rows, cluster_id)
        for row in rows:
            after = row.id
            for one in fitting.each("server", [row], lambda row: row.uuid, made):
                page.append(one)
                size += len(msgspec.msgpack.encode(one))
            if size > PAGE_BYTES:
                break
    return page


def _instances(rows: list[InstanceRow], cluster_id: str) -> Callable[[InstanceRow], Instance]:
    """A maker of these servers, their ports read together; alone, where one of them cannot be read."""
    try:
        ports = networks.ports_of_each([row.uuid for row in rows], rules=False)
    except fitting.REFUSED:
        return lambda row: _instances([row], cluster_id)(row) if len(rows) > 1 else instance_of(row, cluster_id)
    volumes = mappings.of_each([row.uuid for row in rows])
    return lambda row: instance_of(row, cluster_id, tuple(ports[row.uuid]), volumes.get(row.uuid, []))


def plan(
    row: InstanceRow, host: str, cluster_id: str, *, is_new: bool = False, is_busy: bool = False
) -> tuple[Instance, list[NetworkPiece]]:
    """The server and the views of its networks as `host` must carry them, its own ports included. Views of large
    networks are left out: the host asks for them, in pieces, if it does not have them. Raises
    msgspec.ValidationError naming the field that the host would refuse.

    The ports of a new server lack the rules that name a security group. Those rules come with the view, which the
    group's other members also need before they can reach the server. A host that `is_busy` gets only the views of
    provider networks, which config drives depend on. It fetches the others once for all its new servers."""
    ports = networks.ports_of(row.uuid, remote_groups=not is_new)
    if sum(_length(port) for port in ports) > VIEW_ADDRESSES:  # then their rules come with the networks
        ports = networks.ports_of_each([row.uuid], rules=False)[row.uuid]
    wanted = [port for port in ports if port.segment] if is_busy else networks.rows_of(row.uuid)
    ids = dict.fromkeys(port.network_id for port in wanted)
    pieces = [once_per_snapshot(("network", id, host), partial(_whole_network, id, host)) for id in ids]
    instance = msgspec.structs.replace(instance_of(row, cluster_id, tuple(ports)), admin_password=row.admin_password)
    return checked(instance), [piece for piece in pieces if piece is not None]


def _whole_network(network_id: str, host: str) -> NetworkPiece | None:
    """Return the host's view of a network as one piece, or None if it is too large for that."""
    if networks.is_large(network_id):
        return None
    view = networks.view(network_id, host)
    return fitting.fitting_piece(in_piece(view)) if sum(map(_length, view.ports)) <= VIEW_ADDRESSES else None


def _length(port: Port) -> int:
    return sum(len(rule.remotes) for rule in port.rules)
