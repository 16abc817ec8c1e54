"""Describes how a client uses one kind of resource. README.md lists what an example must provide."""

import uuid
from collections.abc import Callable
from dataclasses import dataclass

from tests.waiting import wait_until

# These attributes follow the address of the API or the reports of hosts.
VOLATILE = {"links", "self", "updated", "updated_at", "host_status"}


def unique():
    return f"x{uuid.uuid4().hex[:20]}"


def stable(value):
    if isinstance(value, dict):
        return {key: stable(one) for key, one in value.items() if key not in VOLATILE}
    return value


@dataclass
class Rest:
    """A resource in a JSON collection. `prepare` creates what it needs, and returns the attributes of a new one."""

    path: str
    key: str
    prepare: Callable = lambda tenant: {"name": unique()}
    ready: str = ""  # A complete resource has this status.
    change: tuple | None = ("name", "changed")
    dry_run: Callable | None = None
    by_admin: bool = False
    in_cells: bool = True
    ignored: tuple = ()

    def create(self, tenant, prepared):
        return tenant.call("POST", self.path, {self.key: prepared})[self.key]["id"]

    def wait(self, tenant, id):
        if self.ready:
            wait_until(
                lambda: self.read(tenant, id)["status"] in (self.ready, "ERROR", "error"), lambda: self.read(tenant, id)
            )
            assert (found := self.read(tenant, id))["status"] == self.ready, found

    def read(self, tenant, id):
        found = stable(tenant.call("GET", f"{self.path}/{id}")[self.key])
        return {key: value for key, value in found.items() if key not in self.ignored}

    def describe(self, tenant, id):
        """Return the part of `read` that a reader may see."""
        return self.read(tenant, id)

    def list(self, tenant):
        [items] = (value for key, value in tenant.call("GET", self.path).items() if not key.endswith("_links"))
        return {one["id"] for one in items}

    def update(self, tenant, id):
        tenant.call("PUT", f"{self.path}/{id}", {self.key: dict([self.change])})

    def delete(self, tenant, id):
        tenant.call("DELETE", f"{self.path}/{id}")
