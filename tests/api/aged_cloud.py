"""A cloud with a few servers and many deleted ones, and its requests about the present. A benchmark uses it too."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from crowd import BORN, FLAVOR
from served import login
from test_budget import crowd_of

from nova0.controller.api.application import routes_at
from nova0.controller.db.backends import factory
from nova0.controller.db.compute_tables import PastInstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.slow_clock import SlowClock
from nova0.controller.specs import registry
from tests import stores

LIVING = 5
_NOT_REQUESTED = {
    "/nova0/v1/events": "It is a stream.",
    "/nova0/v1/hosts": "It calls the hosts.",
    "/nova0/v1/servers/<server_id>/screenshot": "It calls a host.",
    "/nova0/v1/openapi.json": "It is slow, and does not use the database.",
    "/v2.1/os-instance_usage_audit_log": "It is about the past.",
    "/nova0/v1/schedule/load": "It is about the past.",
}
_NOW = "{now}"
_PRESENT = f"start={_NOW}&end=2100-01-01T00:00:00"
_QUERIES = {
    "/v2.1/servers": ("", "all_tenants=1", f"changes-since={_NOW}", f"changes-since={_NOW}&all_tenants=1"),
    "/v2.1/servers/detail": ("", "status=ACTIVE", "name=server", f"changes-since={_NOW}"),
    "/v2.1/os-simple-tenant-usage": (_PRESENT,),
    "/v2.1/os-simple-tenant-usage/<project_id>": (_PRESENT,),
    "/placement/usages": ("project_id=<project_id>",),
    "/nova0/v1/operations": ("", "running=true"),
}
_DELETE = (
    "UPDATE instance SET vm_state = 'deleted', deleted_at = updated_at, terminated_at = updated_at "
    "WHERE created_at >= ?",
    "DELETE FROM claim WHERE instance_uuid IN (SELECT uuid FROM instance WHERE created_at >= ?)",
    "DELETE FROM port WHERE device_id IN (SELECT uuid FROM instance WHERE created_at >= ?)",
)


class Get(NamedTuple):
    user: str
    target: str

    def __str__(self) -> str:
        return f"{self.target} as {self.user}"


class AgedCloud:
    """The project demo has `deleted` deleted servers with their actions and operations, and as many purged ones."""

    def __init__(self, place: Path, deleted: int) -> None:
        self.crowd = crowd_of(place, LIVING + deleted, 1, 1, images=1)
        connection = factory.connect(stores.location(place / "store.sqlite"), write=True)
        with connection.alone():
            project_id = ProjectRow.known("name", "demo").id
            for statement in _DELETE:
                connection.execute_sql(statement, (BORN + LIVING,))
            for table in ("port_binding", "fixed_address"):
                connection.execute_sql(f"DELETE FROM {table} WHERE port_id NOT IN (SELECT id FROM port)")
            past = {"generation": 1, "name": "", "project_id": project_id, "flavor": FLAVOR, "vm_state": "deleted"}
            past |= {"launched_at": BORN, "terminated_at": BORN + 1, "deleted_at": BORN + 1}
            for number in range(deleted):
                PastInstanceRow.insert(uuid=f"{number:08x}-0000-4000-8000-000000000000", **past).execute()
            connection.update_statistics()
        with closing(connection):
            connection.execute_sql("VACUUM")  # PostgreSQL would otherwise still read the ports that were just deleted.
        self.crowd.store.write(SlowClock().now)  # The hourly maintenance does this.
        self._variables = {
            "<project_id>": project_id,
            "<server_id>": self.crowd.servers[0],
            _NOW: time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(max(time.time(), BORN + 10**6))),
        }
        self._tokens = {}
        for user in ("admin", "demo"):
            self.crowd.ask("POST", "/identity/v3/auth/tokens", login(user, user))
            self._tokens[user] = self.crowd.token

    def get(self, request: Get) -> int:
        """Send a request, and return its status."""
        target, self.crowd.token = request.target, self._tokens[request.user]
        for name, value in self._variables.items():
            target = target.replace(name, value)
        return self.crowd.ask("GET", target)[0]

    def answered_requests(self) -> list[Get]:
        """Return each successful GET request whose path names at most a project or a server."""
        mounts = [mount for api in registry.apis().values() for mount in api.mounts if not mount.is_legacy]
        paths = {mount.path + one.path for mount in mounts for one in routes_at(mount) if one.method == "GET"}
        unknown = {*_QUERIES, *_NOT_REQUESTED} - paths
        assert not unknown, unknown
        requests = [
            Get(user, f"{path}?{query}".removesuffix("?"))
            for path in sorted(paths - _NOT_REQUESTED.keys())
            if "<" not in path.replace("<project_id>", "").replace("<server_id>", "")
            for query in _QUERIES.get(path, ("",))
            for user in self._tokens
        ]
        answered = [one for one in requests if self.get(one) == 200]
        refused = {one.target for one in requests if "?" in one.target} - {one.target for one in answered}
        assert not refused, refused
        return answered
