"""Opens TCP connections to servers through their hosts."""

from __future__ import annotations

from nova0.controller import errors
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.network import facade as networks
from nova0.relay import End


@service_call("compute GET /tunnel/{id}/{id}", needs="member", resource="server")
def connect(caller: Caller, server_id: str, port: int) -> End:
    """Connect to the server's first IPv4 address. The caller must close the connection."""

    def transaction() -> tuple[str, str, str]:
        row = InstanceRow.get_or_none(InstanceRow.uuid == server_id, InstanceRow.deleted_at.is_null())
        if row is None or not caller.context.can_see(row.project_id):
            raise errors.NotFound.of("Instance", server_id)
        ports = [one for one in networks.ports_of(server_id) if one.ip]
        if not row.host or not ports:
            raise errors.Conflict(f"Instance {server_id} has no host or no IPv4 address yet.")
        return row.host, ports[0].network_id, ports[0].ip

    host, network_id, ip = caller.store.read(transaction)
    try:
        return caller.services.guests.tunnel(host, network_id, ip, port, caller.project_id)
    except Exception as error:
        why = getattr(error, "message", None) or str(error)
        raise ApiError(502, caller.services.redacted(caller.context, why)) from error
