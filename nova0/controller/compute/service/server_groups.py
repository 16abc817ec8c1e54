"""Creates and deletes server groups."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import server_groups
from nova0.controller.db.compute_tables import ServerGroupRow
from nova0.controller.errors import BadRequest


@service_call("compute POST /os-server-groups", needs="member", resource="server_group")
@transactional
def create(caller: Caller, name: str, policy: str, rules: dict[str, int]) -> ServerGroupRow:
    caller.project_id  # noqa: B018 - It raises if the caller has no project.
    if rules and policy != "anti-affinity":
        raise BadRequest("Only anti-affinity policy supports rules.")
    return server_groups.create(caller.context, name, policy, rules)


@service_call("compute DELETE /os-server-groups/{id}", needs="member", resource="server_group")
@transactional
def delete(caller: Caller, group_id: str) -> None:
    server_groups.get(group_id, caller.context).delete_instance()
