"""Exposed ports in the store. Inside a store closure."""

from __future__ import annotations

from collections.abc import Collection
from itertools import chain

from oslo_config import cfg, types
from peewee import CharField, FloatField, IntegerField

from nova0.config import CONF, declare
from nova0.controller import errors
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.db.base_table import Table, new_id, now
from nova0.controller.db.changes.publication import Publication
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import fitting
from nova0.controller.network import server_firewall
from nova0.objects.network.exposed import ExposedPort, ExposedPorts

PAGE = 1000
USUAL_PORTS = frozenset({5000, 7740, 8774, 8776, 8778, 9292, 9696})  # of the mesh's door and the APIs
_OF_HOST = (
    'SELECT "one"."id", "one"."project_id", "one"."host", "host_port", "server_id", "instance"."host", "port" '
    'FROM "exposed_port" "one" JOIN "instance" ON "uuid" = "server_id" '
    'WHERE ("one"."host" = ? OR "instance"."host" = ?) AND "one"."id" > ? ORDER BY "one"."id" LIMIT ?'
)

declare(
    [
        cfg.ListOpt(
            "exposed_port_ranges",
            item_type=types.Range(min=1024, max=65535),
            default=["20000-29999", "8000-8499"],
            help="Host port ranges that project members may use with `nova0 expose`. If no port is requested, the "
            "first free port is used. The default is below Linux's ephemeral port range.",
        ),
        cfg.IntOpt(
            "exposed_ports_per_project",
            default=20,
            min=0,
            help="Maximum exposed ports per project. 0: only administrators can expose ports.",
        ),
    ]
)


class ExposedPortRow(Table):
    """`host` listens, wherever the server is."""

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField(index=True)
    server_id = CharField(index=True)
    port = IntegerField()
    host = CharField()
    host_port = IntegerField()
    created_at = FloatField(default=now)

    publishes = (Publication("networks"),)

    class Meta:
        table_name = "exposed_port"
        indexes = ((("host", "host_port"), True),)


def add(
    server: InstanceRow, port: int, host: str, wanted: int | None, barred: Collection[int], *, is_admin: bool
) -> ExposedPortRow:
    """On the port `wanted` of that host, else on the first that is free. `barred`: ports that are known to be others'
    there. ApiError 403, 409."""
    ranges, most = CONF.exposed_port_ranges, CONF.exposed_ports_per_project
    named = ", ".join(f"{one[0]}-{one[-1]}" for one in ranges) or "none"
    if same := ExposedPortRow.where("server_id = ? AND port = ? AND host = ?", server.uuid, port, host):
        raise errors.Conflict(
            f"Port {port} of the server is already exposed as {same[0].host_port}: remove that mapping first."
        )
    if not is_admin and len(ExposedPortRow.where("project_id = ?", server.project_id)) >= most:
        raise errors.Forbidden(
            f"A project can have at most {most} exposed ports (exposed_ports_per_project): remove one."
        )
    if wanted and not is_admin and not any(wanted in one for one in ranges):
        raise errors.Forbidden(
            f"host_port: only an administrator can use {wanted}. Choose a port in {named} (exposed_port_ranges)."
        )
    taken = {row.host_port for row in ExposedPortRow.where("host = ?", host, names=("host_port",))}
    taken |= {*USUAL_PORTS, *barred}
    free = next((one for one in ([wanted] if wanted else chain(*ranges)) if one not in taken), None)
    if free is None and wanted:
        raise errors.Conflict(
            f"host_port: {wanted} is in use on that host. Specify another port, or omit it to get a free one."
        )
    if free is None:
        raise errors.Conflict(f"No port in {named} is free on that host: extend the option exposed_port_ranges.")
    row = ExposedPortRow.create(
        project_id=server.project_id, server_id=server.uuid, port=port, host=host, host_port=free
    )
    _changed(row)
    return row


def remove_all(column: str, value: str) -> list[str]:
    """Delete the ports with this `id`, `server_id` or `host`, and their rules. Return the networks to notify."""
    affected = []
    for row in ExposedPortRow.where(f'"{column}" = ?', value):
        row.delete_instance()
        _changed(row)
        if not ExposedPortRow.where("server_id = ? AND port = ?", row.server_id, row.port):
            affected += server_firewall.revoke(row.server_id, row.project_id, rule_purpose(row.port))
    return affected


def rule_purpose(port: int) -> str:
    """Return the description of the security group rules that are added for an exposed port."""
    return f"Exposed port {port}"


def page_for(host: str, after: str | None) -> ExposedPorts:
    """Those that it listens on or has the server of, by id from `after` on. One that it would refuse is left out."""
    rows = list(DATABASE.rows(_OF_HOST, (host, host, after or "", PAGE)))
    ports = fitting.each(
        "exposed port",
        rows,
        lambda row: row[0],
        lambda row: ExposedPort(**dict(zip(ExposedPort.__struct_fields__, row, strict=True))),
    )
    return ExposedPorts(ports=tuple(ports), after=rows[-1][0] if len(rows) == PAGE else None)


def _changed(row: ExposedPortRow) -> None:
    server = InstanceRow.one("uuid", row.server_id)
    for host in {row.host, server.host if server else None} - {None}:
        notify_hosts("network", f"exposed:{host}")
