"""Provides an installation of the real Heat, which is downloaded once, and a client of its API."""

import fcntl
import subprocess
import sys
import zlib
from pathlib import Path

from nova0.controller.heat import installation
from tests.waiting import wait_until


def install(state_dir, *, copy=False):
    """Link the cached installation into a state directory. A test that disables Heat needs a copy."""
    cache = Path(sys.prefix) / f"heat-{zlib.crc32(installation.REQUIREMENTS.read_bytes()):x}"
    cache.mkdir(exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        installation.install(cache)
    subprocess.run([*(("cp", "-a") if copy else ("ln", "-s")), cache / "addons", state_dir], check=True)


def template(outputs=None, **resources):
    """Return a template. Each resource is a pair of a type without `OS::` and its properties."""
    return {
        "heat_template_version": "2021-04-16",
        "resources": {name: {"type": f"OS::{kind}", "properties": given} for name, (kind, given) in resources.items()},
        "outputs": {name: {"value": {"get_attr": path.split(".")}} for name, path in (outputs or {}).items()},
    }


def root(tenant):
    return f"/nova0/heat/v1/{tenant.project_id}"


class Stack:
    """A new stack of a `tenant` that has `call` and `project_id`."""

    def __init__(self, tenant, template, name="lab", **more):
        self.call = tenant.call
        body = {"stack_name": name, "template": template} | more
        self.id = self.call("POST", f"{root(tenant)}/stacks", body)["stack"]["id"]
        self.path = f"{root(tenant)}/stacks/{name}/{self.id}"

    def show(self):
        return self.call("GET", self.path)["stack"]

    def wait(self, status="CREATE_COMPLETE"):
        def has_ended():
            now = self.call("GET", f"{self.path}?resolve_outputs=false")["stack"]["stack_status"]
            return now.startswith(status.partition("_")[0]) and "PROGRESS" not in now

        wait_until(has_ended, self.show, 400, 0.3)
        assert (shown := self.show())["stack_status"] == status, shown["stack_status_reason"]
        return self

    def outputs(self):
        return {one["output_key"]: one["output_value"] for one in self.show()["outputs"]}

    def update(self, template, **more):
        self.call("PUT", self.path, {"template": template} | more)
        return self.wait("UPDATE_COMPLETE")

    def delete(self):
        self.call("DELETE", self.path)
        self.wait("DELETE_COMPLETE")
        wait_until(lambda: self.show()["deletion_time"], "Heat has also deleted the stack's accounts")
