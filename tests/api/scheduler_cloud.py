"""A cloud for tests of the scheduler: the real API, controller and store, configured by a file, and hosts that
answer like compute agents. A test asks for servers as a client would and looks at the hosts they went to.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import gevent
from served import PASSWORD, Http, image_row, served

from nova0 import config
from nova0.controller.compute.flavors import seed_flavors
from nova0.controller.identity.bootstrap import bootstrap
from nova0.objects.host import HostState
from tests import stores
from tests.unit.conductor.conftest import ScriptedHost
from tests.waiting import wait_until

IMAGES = {
    "plain": {}, "secret": {}, "arm": {"hw_architecture": "aarch64"}, "xen": {"img_hv_type": "xen"},
    "debian": {"os_distro": "debian"},
}  # fmt: skip
FREE = {"instances": -1, "cores": -1, "ram": -1, "server_groups": -1, "server_group_members": -1}


class ComputeHost(ScriptedHost):
    """`more`: what it reports of itself besides; four CPUs and 8192 MiB unless told otherwise."""

    def __init__(self, net, name, **more):
        self.more = {"vcpus": 4, "memory_mb": 8192, "disk_gb": 500, "arch": "x86_64"} | more
        super().__init__(net, name, memory_mb=self.more["memory_mb"], vcpus=self.more["vcpus"])

    def host_state(self):
        reported = {"hypervisor_type": "QEMU", "hypervisor_version": 7_002_022, "virt_type": "kvm"} | self.more
        return HostState(host=self.name, hypervisor_hostname=self.name, **reported)

    def report(self, **more):
        """Something of it changed: tell the controller."""
        self.more |= more
        self.join()


class Lab:
    """`where(...)`: the host a new server goes to, or its fault's message."""

    def __init__(self, cloud, machines, images):
        self.cloud, self.machines, self.images, self.made = cloud, machines, images, []
        self.net, self.conductor, self.controller, self.flavors = cloud.net, cloud.conductor, cloud.controller, 0

    def post(self, path, body, http=None, **more):
        answer = (http or self.cloud.admin).post(path, body, **{"version": "2.90"} | more)
        assert answer.status_code < 300, answer.text
        return answer.json() if answer.content else None

    def get(self, path, **more):
        answer = self.cloud.admin.get(path, **more)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def host(self, name, **more):
        """One more machine."""
        self.machines[name] = ComputeHost(self.net, name, **more).join()
        return self.machines[name]

    def kill(self, name):
        """Its agent dies: nothing is said, and the mesh finds it down."""
        self.net.kill(self.machines.pop(name).bus)

    def flavor(self, vcpus=1, memory_mb=256, disk_gb=1, specs=None):
        self.flavors += 1
        body = {"name": f"f{self.flavors}", "id": f"f{self.flavors}", "vcpus": vcpus, "ram": memory_mb, "disk": disk_gb}
        made = self.post("/v2.1/flavors", {"flavor": body})["flavor"]["id"]
        if specs:
            self.post(f"/v2.1/flavors/{made}/os-extra_specs", {"extra_specs": specs})
        return made

    def boot(self, *, flavor=None, image="plain", hints=None, http=None, **more):
        server = {"name": "s", "flavorRef": flavor or self.flavor(), "imageRef": self.images[image], "networks": "none"}
        body = {"server": server | more}
        if hints:
            body["os:scheduler_hints"] = hints
        made = self.post("/v2.1/servers", body, http=http)["server"]["id"]
        self.made.append(made)
        return made

    def settled(self, server):
        def shown():
            found = self.cloud.admin.get(f"/v2.1/servers/{server}").json()["server"]
            return found["status"] in ("ACTIVE", "ERROR") and found

        return wait_until(shown, f"server {server} is settled", interval_s=0.01)

    def where(self, **more):
        shown = self.settled(self.boot(**more))
        return shown["OS-EXT-SRV-ATTR:host"] or shown["fault"]["message"]

    def together(self, number, *, at_least=None, placed=False, **more):
        """`number` servers by one request: what the API shows of each once all are settled, or (`placed`) have
        a host."""
        flavor = more.pop("flavor", None) or self.flavor()
        counts = {"min_count": at_least or number, "max_count": number}
        self.boot(flavor=flavor, name="many", **counts, **more)
        listed = f"/v2.1/servers/detail?all_tenants=1&name=many&flavor={flavor}"
        with gevent.Timeout(120, AssertionError(f"{number} servers are not settled within 120 s")):
            while placed and sum(one["running_vms"] for one in self.hypervisors()) < number:
                gevent.sleep(0.05)
            while self.get(f"{listed}&status=BUILD&limit=1")["servers"] and not placed:
                gevent.sleep(0.05)
        shown = self.get(listed)["servers"]
        assert len(shown) == number
        return shown

    def hypervisors(self):
        return self.get("/v2.1/os-hypervisors/detail", version="2.87")["hypervisors"]

    def explain(self, **asked):
        return self.post("/nova0/v1/schedule/explain", {"flavor": self.flavor()} | asked)

    def order(self, **asked):
        """Hosts, best first."""
        return [one["host"] for one in self.explain(**asked)["order"]]

    def aggregate(self, name, *hosts, **metadata):
        made = self.post("/v2.1/os-aggregates", {"aggregate": {"name": name}})["aggregate"]["id"]
        for host in hosts:
            self.post(f"/v2.1/os-aggregates/{made}/action", {"add_host": {"host": host}})
        self.post(f"/v2.1/os-aggregates/{made}/action", {"set_metadata": {"metadata": metadata}})
        return made

    def no_aggregate(self, made, host):
        self.post(f"/v2.1/os-aggregates/{made}/action", {"remove_host": {"host": host}})
        assert self.cloud.admin.delete(f"/v2.1/os-aggregates/{made}").status_code == 200

    def group(self, policy, **more):
        body = {"server_group": {"name": policy, "policy": policy} | more}
        return self.post("/v2.1/os-server-groups", body)["server_group"]["id"]

    def service(self, host, status):
        """`status`: enabled or disabled."""
        listed = self.get(f"/v2.1/os-services?binary=nova-compute&host={host}", version="2.90")["services"]
        answer = self.cloud.admin.put(f"/v2.1/os-services/{listed[0]['id']}", {"status": status}, version="2.90")
        assert answer.status_code == 200, answer.text

    def clear(self):
        for server in self.made:
            self.cloud.admin.delete(f"/v2.1/servers/{server}")
        wait_until(lambda: not self.cloud.admin.get("/v2.1/servers?all_tenants=1").json()["servers"], "no servers")
        self.made.clear()


def host_of(server):
    return server["OS-EXT-SRV-ATTR:host"]


class Template:
    """A store with users, flavors, images and no quotas, from which clouds are made in a few milliseconds."""

    def __init__(self, place):
        self.place, self.clouds, self.users = place, 0, {}
        self.file = place / "template.sqlite"
        store = stores.open_store(self.file)
        bootstrap(store, PASSWORD)
        self.images = store.write(_rows)
        store.close()
        with self.cloud(keep=True) as lab:
            for user, project in (("admin", "admin"), ("demo", "demo")):
                self.users[(user, project)] = http = lab.cloud.as_user(user, project)
                quota = lab.cloud.admin.put(f"/v2.1/os-quota-sets/{http.project_id}", {"quota_set": FREE})
                assert quota.status_code == 200, quota.text

    @contextmanager
    def cloud(self, options: str = "", hosts=(), *, keep: bool = False) -> Iterator[Lab]:
        """`options`: a configuration file's text, [scheduler] unless it says otherwise. `hosts`: names, or name ->
        what it reports. `keep`: what is done is in every later cloud."""
        self.clouds += 1
        conf = self.place / f"nova0-{self.clouds}.conf"
        conf.write_text(options if options.startswith("[") else f"[scheduler]\n{options}\n")
        file = self.file if keep else self.place / f"store-{self.clouds}.sqlite"
        if not keep:
            stores.duplicate(self.file, file)
        config.load([str(conf)])
        try:
            with served(file, self.place) as cloud:
                reported = hosts if isinstance(hosts, dict) else {name: {} for name in hosts}
                machines = {name: ComputeHost(cloud.net, name, **more).join() for name, more in reported.items()}
                for user, http in self.users.items():
                    cloud._kept[user] = Http(cloud.url, http.token, http.project_id, http.user_id)
                yield Lab(cloud, machines, self.images)
        finally:
            config.load([])


def _rows():
    seed_flavors()
    return {name: image_row(name, properties=properties) for name, properties in IMAGES.items()}
