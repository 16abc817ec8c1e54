"""Which hosts carry which networks and run which routers. Inside a store closure.

A host carries the networks of its ports. It runs each router that is up and has an interface on a network it carries,
or whose candidate it is; and it carries all networks of the routers it runs.
"""

from __future__ import annotations

from nova0.controller.db.sql.connection import DATABASE

_UP = 'JOIN "router" ON "router"."id" = "one"."router_id" AND "admin_state_up"'
_JOINED = (  # the networks of {first}, and all that routers join with them
    'WITH RECURSIVE "joined" ("network_id") AS ({first} UNION SELECT "other"."network_id" FROM "joined" '  # noqa: S608
    f'JOIN "router_interface" "one" ON "one"."network_id" = "joined"."network_id" {_UP} '
    'JOIN "router_interface" "other" ON "other"."router_id" = "one"."router_id") '
)
_OF_HOST = _JOINED.format(
    first='SELECT "network_id" FROM "port_binding" JOIN "port" ON "id" = "port_id" WHERE "host" = ? '  # noqa: S608
    f'UNION SELECT "network_id" FROM "router_candidate" "one" {_UP} '
    'JOIN "router_interface" ON "router_interface"."router_id" = "one"."router_id" WHERE "host" = ?'
)
_ON_JOINED = 'SELECT "router_id" FROM "router_interface" WHERE "network_id" IN (SELECT "network_id" FROM "joined")'
_NETWORKS = _OF_HOST + 'SELECT "network_id" FROM "joined" ORDER BY "network_id"'  # noqa: S608
_ROUTERS = (
    f'{_OF_HOST} SELECT "id" FROM "router" WHERE "id" IN ({_ON_JOINED} '  # noqa: S608
    'UNION SELECT "router_id" FROM "router_candidate" WHERE "host" = ?) AND "admin_state_up" AND "id" > ? ORDER BY "id"'
)
_OF_NETWORK = _JOINED.format(first='SELECT "id" FROM "network" WHERE "id" = ?')
_HOSTS = (
    f'{_OF_NETWORK} SELECT "host" FROM "port_binding" JOIN "port" ON "id" = "port_id" '  # noqa: S608
    'WHERE "network_id" IN (SELECT "network_id" FROM "joined") '
    f'UNION SELECT "host" FROM "router_candidate" "one" {_UP} WHERE "router_id" IN ({_ON_JOINED})'
)


def networks_of(host: str) -> list[str]:
    """Ids of those that it carries, sorted."""
    return [id for (id,) in DATABASE.rows(_NETWORKS, (host, host))]


def routers_of(host: str, after: str = "") -> list[str]:
    """Ids above `after` of those that it runs, sorted."""
    return [id for (id,) in DATABASE.rows(_ROUTERS, (host, host, host, after))]


def hosts_of(network_id: str) -> set[str]:
    """All that carry it."""
    return {host for (host,) in DATABASE.rows(_HOSTS, (network_id,))}
