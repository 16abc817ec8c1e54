"""Clouds with simulated hosts in one process, linked into a tree over TLS through links that can be cut."""

import os
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from served import PASSWORD, Cloud, served

from nova0.config import CONF
from nova0.controller import tls
from nova0.controller.api.http.server import tls_context
from nova0.controller.compute.flavors import seed_flavors
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.identity.bootstrap import bootstrap
from tests import stores
from tests.registered_images import register_file
from tests.slow_link import SlowLink
from tests.unit.host.lab import kill_host, start_host
from tests.waiting import wait_until

VERSION = "2.100"


def ok(answer, *statuses):
    """Return the JSON body of a response that has one of these statuses, or any status of success by default."""
    assert answer.status_code in statuses if statuses else answer.ok, f"{answer.status_code} {answer.text}"
    return answer.json() if answer.content else None


@dataclass
class Tree:
    """`top` is the cloud that clients use. It has no hosts unless a test adds one."""

    folder: Path
    stack: ExitStack
    clouds: dict[str, Cloud] = field(default_factory=dict)
    hosts: dict = field(default_factory=dict)
    links: dict[str, SlowLink] = field(default_factory=dict)
    parents: dict[str, str] = field(default_factory=dict)
    image_id: str = ""

    @property
    def top(self):
        return self.clouds["top"]

    def add_cloud(self, name, has_host=True):
        place = self.folder / name
        files = tls.ensure(place / "tls", [])
        store = stores.open_store(place / "store.sqlite")
        bootstrap(store, PASSWORD)
        store.write(seed_flavors)
        store.close()
        context = tls_context(str(files.certificate), str(files.key))
        self.clouds[name] = self.stack.enter_context(served(place / "store.sqlite", place, context))
        if has_host:
            self.add_host(name)
        return self.clouds[name]

    def add_host(self, name):
        cloud = self.clouds[name]
        host = start_host(cloud.net, f"{name}-host", cloud.services.state_dir / "host", address="192.0.2.7")
        self.stack.callback(kill_host, host)
        assert host.adoption.adopted.wait(30)
        self.hosts[name] = host

    def add_image(self, size=4096, cloud="top", **more):
        (file := self.folder / "image").write_bytes(os.urandom(size))
        services = self.clouds[cloud].services
        return register_file(services.store, services.state_dir, name="tiny", path=file, disk_format="raw", **more)

    def token(self, name):
        return ok(self.clouds[name].admin.post("/nova0/v1/cell-tokens"))["cell_token"]["token"]

    def link(self, name, parent="top"):
        if name not in self.links:
            self.links[name] = SlowLink(("127.0.0.1", urlsplit(self.clouds[name].url).port))
            self.stack.callback(self.links[name].close)
        body = {"name": name, "token": self.token(name), "url": f"https://127.0.0.1:{self.links[name].port}"}
        ok(self.clouds[parent].admin.post("/nova0/v1/cells", {"cell": body}), 201)
        self.parents[name] = parent
        self.wait_for_link(name, "up")

    def path(self, name):
        return name if self.parents[name] == "top" else f"{self.path(self.parents[name])}/{name}"

    def wait_for_link(self, name, state):
        def states():
            cells = ok(self.top.demo.get("/nova0/v1/cells"))["cells"]
            return {site["name"]: site["state"] for cell in cells for site in (cell, *cell["sites"])}

        wait_until(lambda: states().get(self.path(name)) == state, lambda: f"{name} is {state}: {states()}")

    @contextmanager
    def cut(self, name):
        self.links[name].cut()
        try:
            self.wait_for_link(name, "down")
            yield
        finally:
            self.links[name].heal()
        self.wait_for_link(name, "up")

    def request(self, zone=None, http=None, hints=None, **more):
        server = {"name": "web", "imageRef": self.image_id, "flavorRef": "42", "networks": "auto"} | more
        body = {"server": server | ({"availability_zone": zone} if zone else {}), "os:scheduler_hints": hints or {}}
        return (http or self.top.demo).post("/v2.1/servers", body, version=VERSION)

    def boot(self, zone=None, http=None, status="ACTIVE", **more):
        id = ok(self.request(zone, http, **more), 202)["server"]["id"]
        if status:
            self.wait(id, status, http)
        return id

    def show(self, id, http=None):
        return ok((http or self.top.demo).get(f"/v2.1/servers/{id}", version=VERSION))["server"]

    def act(self, id, action, value=None, http=None):
        return (http or self.top.demo).post(f"/v2.1/servers/{id}/action", {action: value}, version=VERSION)

    def wait(self, id, status, http=None):
        """Return the server once it has this status and no task. The status "gone" means 404."""
        last = {}

        def is_reached():
            answer = (http or self.top.demo).get(f"/v2.1/servers/{id}", version=VERSION, headers={"Prefer": "wait=0"})
            last.clear()
            last.update(answer.json().get("server") or {"status": "gone" if answer.status_code == 404 else answer.text})
            assert last["status"] != "ERROR" or status in ("ERROR", "gone"), last.get("fault")
            return last["status"] == status and (status == "UNKNOWN" or not last.get("OS-EXT-STS:task_state"))

        wait_until(is_reached, lambda: f"{id} is {status}: {last}")
        return last

    def row(self, name, id):
        return self.clouds[name].store.read(lambda: InstanceRow.one("uuid", id))

    def sites_of(self, id):
        """Return the clouds whose own hosts have a server."""
        rows = {name: self.row(name, id) for name in self.clouds}
        return [name for name, row in rows.items() if row and row.host and row.deleted_at is None]

    def local_user(self, name, project_id):
        """Return a client of a site's own user, who is a member of a project of the parent."""
        cloud = self.clouds[name]
        user = cloud.demo.user_id
        role = ok(cloud.admin.get("/identity/v3/roles?name=member"))["roles"][0]["id"]
        ok(cloud.admin.put(f"/identity/v3/projects/{project_id}/users/{user}/roles/{role}"))
        identity = {"methods": ["token"], "token": {"id": cloud.demo.token}}
        body = {"auth": {"identity": identity, "scope": {"project": {"id": project_id}}}}
        answer = cloud.nobody.post("/identity/v3/auth/tokens", body)
        return type(cloud.demo)(cloud.url, answer.headers["X-Subject-Token"], project_id, user, cloud.nobody.ca)


@contextmanager
def tree_of(folder, **parents):
    """Yield a tree. Each keyword is a cell with one host, and its value is the cell's parent."""
    CONF.set_override("timeout_s", 2.0, group="cells")
    with ExitStack() as stack:
        stack.callback(CONF.clear_override, "timeout_s", group="cells")
        tree = Tree(folder, stack)
        tree.add_cloud("top", has_host=False)
        unlimited = {"quota_set": {"instances": -1, "cores": -1, "ram": -1}}
        ok(tree.top.admin.put(f"/v2.1/os-quota-sets/{tree.top.demo.project_id}", unlimited))
        tree.image_id = tree.add_image()
        for name, parent in parents.items():
            tree.add_cloud(name)
            tree.link(name, parent)
        yield tree
