"""Placement over HTTP: it shows the scheduler's own books, and what an admin writes there decides where servers go."""

from __future__ import annotations

import uuid

import gevent
import pytest
from scheduler_cloud import Template

from nova0.controller.placement import candidates, providers
from nova0.controller.scheduler.drivers import filter_scheduler
from nova0.controller.scheduler.hosts import claims

pytestmark = pytest.mark.postgresql

HOSTS = {
    "lab1": {"reserved_memory_mb": 512, "traits": ["CUSTOM_SSD"], "resources": {"CUSTOM_GPU": 2}},
    "lab2": {"memory_mb": 2048, "cpu_allocation_ratio": 2.0},
}
SEEN = "resource_provider_generation"
NO_HOST = "No valid host was found"


class Api:
    """`api(method, path, body)`: the answer's JSON, which came with `status` (None: any success)."""

    def __init__(self, lab):
        self.lab = lab
        self.hosts = {one["name"]: one["uuid"] for one in self.get("/resource_providers")["resource_providers"]}

    def ask(self, method, path, body=None, version="1.39", http=None):
        headers = {"OpenStack-API-Version": f"placement {version}"}
        return (http or self.lab.cloud.admin)(method, "/placement" + path, json=body, headers=headers)

    def __call__(self, method, path, body=None, status=None, **more):
        answer = self.ask(method, path, body, **more)
        assert answer.status_code == status if status else answer.ok, answer.text
        found = answer.json() if answer.content else None
        return found if answer.ok else found["errors"][0]

    def get(self, path, **more):
        return self("GET", path, **more)

    def of(self, name, part=""):
        return f"/resource_providers/{self.hosts[name]}{part and '/'}{part}"

    def show(self, name, part):
        return self.get(self.of(name, part))[part]

    def write(self, name, part, **body):
        """At the generation that it has now."""
        return self("PUT", self.of(name, part), {SEEN: self.get(self.of(name))["generation"]} | body)

    def amend(self, name, resource_class, **fields):
        now = self.show(name, "inventories")
        return self.write(name, "inventories", inventories=now | {resource_class: now.get(resource_class, {}) | fields})

    def provider(self, name, **totals):
        self.hosts[name] = self("POST", "/resource_providers", {"name": name})["uuid"]
        self.write(name, "inventories", inventories={key: {"total": total} for key, total in totals.items()})

    def holding(self, generation=None, **held):
        """A consumer's part of a body; `held`: provider -> amounts."""
        amounts = {self.hosts[name]: {"resources": resources} for name, resources in held.items()}
        whose = {"project_id": "p", "user_id": "u", "consumer_type": "JOB", "consumer_generation": generation}
        return {"allocations": amounts} | whose

    def named(self, query):
        return [one["name"] for one in self.get(f"/resource_providers?{query}")["resource_providers"]]

    def fits(self, query):
        """The providers of each candidate."""
        names = {known: name for name, known in self.hosts.items()}
        found = self.get(f"/allocation_candidates?{query}")["allocation_requests"]
        return sorted("+".join(sorted(names[known] for known in one["allocations"])) for one in found)


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return Template(tmp_path_factory.mktemp("placement"))


@pytest.fixture
def api(template):
    with template.cloud("gathering_s = 0", HOSTS) as lab:
        yield Api(lab)


def new():
    return str(uuid.uuid4())


def test_versions_errors_and_who_may_ask(api):
    cloud = api.lab.cloud
    [version] = cloud.nobody.get("/placement").json()["versions"]
    assert (version["min_version"], version["max_version"]) == ("1.0", "1.39")
    assert cloud.nobody.get("/placement/").headers["OpenStack-API-Version"] == "placement 1.0"
    assert api.ask("GET", "/", version="latest").headers["OpenStack-API-Version"] == "placement 1.39"
    assert api.get("/", version="1.40", status=406)["max_version"] == "1.39"
    assert "one.two" in api.get("/", version="one.two", status=400)["detail"]
    missing = api.ask("GET", f"/resource_providers/{new()}", version="1.22")
    [error] = missing.json()["errors"]
    assert (error["status"], error["request_id"]) == (404, missing.headers["X-Openstack-Request-Id"])
    assert "code" not in error and api.get("/nothing", version="1.23", status=404)["code"] == "placement.undefined_code"
    assert ["Cache-Control" in api.ask("GET", "/", version=one).headers for one in ("1.14", "1.15")] == [False, True]
    assert cloud.nobody.get("/placement/traits").status_code == 401
    for method, path in (("GET", "/resource_providers"), ("PUT", "/traits/CUSTOM_X"), ("GET", "/usages?project_id=p")):
        api(method, path, http=cloud.demo, status=403)
    assert api.get(f"/usages?project_id={cloud.demo.project_id}", http=cloud.demo) == {"usages": {}}
    for path, since in (
        ("/resource_classes", 2), ("/resource_providers?resources=VCPU:1", 4), ("/traits", 6),
        ("/usages?project_id=p", 9), ("/allocation_candidates?resources=VCPU:1", 10),
        ("/resource_providers?required=!CUSTOM_SSD", 22), ("/allocation_candidates?resources1=VCPU:1", 25),
        (f"/resource_providers?member_of=!{new()}", 32), ("/allocation_candidates?resources_a=VCPU:1", 33),
        ("/allocation_candidates?resources=VCPU:1&root_required=CUSTOM_SSD", 35),
        ("/allocation_candidates?resources1=VCPU:1&same_subtree=1", 36),
        ("/resource_providers?required=in:CUSTOM_SSD", 39),
    ):  # fmt: skip
        assert [api.ask("GET", path, version=f"1.{minor}").ok for minor in (since - 1, since)] == [False, True], path


@pytest.mark.quick
def test_a_host_is_a_provider_and_a_servers_claim_its_allocations(api):
    lab = api.lab
    assert api.hosts == {one["hypervisor_hostname"]: one["id"] for one in lab.hypervisors()}
    inventories = api.show("lab1", "inventories")
    assert {name: (one["total"], one["reserved"], one["allocation_ratio"]) for name, one in inventories.items()} == {
        "VCPU": (4, 0, 4.0), "MEMORY_MB": (8192, 512, 1.0), "DISK_GB": (500, 0, 1.0), "CUSTOM_GPU": (2, 0, 1.0),
    }  # fmt: skip
    assert api.get("/traits?associated=true")["traits"] == ["CUSTOM_SSD"]
    assert api.get("/resource_classes/CUSTOM_GPU")["links"][0]["href"] == "/placement/resource_classes/CUSTOM_GPU"
    server = lab.settled(lab.boot(flavor=lab.flavor(2, 256, 0, {"resources:CUSTOM_GPU": "1"})))["id"]
    held, project = {"VCPU": 2, "MEMORY_MB": 256, "CUSTOM_GPU": 1}, lab.cloud.admin.project_id
    shown = api.get(f"/allocations/{server}")
    assert shown["allocations"][api.hosts["lab1"]]["resources"] == held
    assert (shown["project_id"], shown["consumer_type"]) == (project, "INSTANCE")
    assert api.show("lab1", "allocations")[server]["resources"] == held
    assert api.show("lab1", "usages") == held | {"DISK_GB": 0}
    assert api.get(f"/usages?project_id={project}")["usages"] == {"INSTANCE": held | {"consumer_count": 1}}
    assert api.get(f"/usages?project_id={project}", version="1.9")["usages"] == held
    assert api.get(f"/usages?project_id={project}&user_id=other")["usages"] == {}
    assert api.named("resources=CUSTOM_GPU:1") == ["lab1"] and api.named("resources=CUSTOM_GPU:2") == []
    summaries = api.get("/allocation_candidates?resources=VCPU:8")["provider_summaries"]
    assert [summaries[api.hosts[name]]["resources"]["VCPU"] for name in HOSTS] == [
        {"capacity": 16, "used": 2}, {"capacity": 8, "used": 0},
    ]  # fmt: skip
    for method, path, body in (
        ("DELETE", f"/allocations/{server}", None),
        ("PUT", f"/allocations/{server}", api.holding(1, lab2={"VCPU": 1})),
        ("POST", "/allocations", {server.upper().replace("-", ""): api.holding(1)}),
    ):
        assert "is a server" in api(method, path, body, status=409)["detail"]
    assert api.get(f"/allocations/{server}") == shown
    lab.service("lab2", "disabled")
    assert api.named("required=!COMPUTE_STATUS_DISABLED") == ["lab1"]
    lab.clear()
    assert api.get(f"/allocations/{server}") == {"allocations": {}}
    assert "compute host lab1" in api("DELETE", api.of("lab1"), status=409)["detail"]
    assert "compute host lab1" in api("PUT", api.of("lab1"), {"name": "other"}, status=409)["detail"]


def test_traits_decide_a_boot_and_those_that_a_host_reports_stay(api):
    lab = api.lab
    cold = lab.flavor(specs={"trait:CUSTOM_COLD": "required"})
    assert NO_HOST in lab.where(flavor=cold)
    body = {"traits": ["CUSTOM_COLD"], SEEN: api.get(api.of("lab2"))["generation"]}
    assert "No such trait CUSTOM_COLD" in api("PUT", api.of("lab2", "traits"), body, status=400)["detail"]
    assert [api.ask("PUT", "/traits/CUSTOM_COLD").status_code for _ in range(2)] == [201, 204]
    api("PUT", api.of("lab2", "traits"), body)
    assert api("PUT", api.of("lab2", "traits"), body, status=409)["code"] == "placement.concurrent_update"
    lab.machines["lab2"].report(traits=["HW_CPU_X86_AVX"])
    assert lab.where(flavor=cold) == "lab2"
    api("DELETE", "/traits/CUSTOM_COLD", status=409)
    assert api.write("lab2", "traits", traits=[])["traits"] == ["HW_CPU_X86_AVX"]
    assert NO_HOST in lab.where(flavor=cold)
    api("DELETE", "/traits/CUSTOM_COLD")
    api.get("/traits/CUSTOM_COLD", status=404)
    api.write("lab1", "traits", traits=["COMPUTE_STATUS_DISABLED"])
    assert lab.order() == ["lab2"]


def test_a_written_field_outlasts_reports_and_the_others_follow_the_host(api):
    lab = api.lab
    large = lab.flavor(memory_mb=4096)
    written = api.amend("lab1", "MEMORY_MB", reserved=7000)[SEEN]
    assert NO_HOST in lab.where(flavor=large)
    lab.machines["lab1"].report(disk_free_gb=7)
    assert api.get(api.of("lab1"))["generation"] == written
    lab.machines["lab1"].report(memory_mb=12000, reserved_memory_mb=0)
    now = api.get(api.of("lab1", "inventories/MEMORY_MB"))
    assert (now["total"], now["reserved"], now[SEEN]) == (12000, 7000, written + 1)
    assert lab.where(flavor=large) == "lab1" and NO_HOST in lab.where(flavor=large)
    api("PUT", api.of("lab1", "inventories/MEMORY_MB"), now, status=409)  # the boot has made another generation
    api("DELETE", api.of("lab1", "inventories/MEMORY_MB"))
    assert lab.where(flavor=large) == "lab1"
    assert "reports MEMORY_MB" in api("DELETE", api.of("lab1", "inventories/MEMORY_MB"), status=409)["detail"]


def test_a_class_of_an_admins_own_is_claimed_as_often_as_it_is_there(api):
    lab = api.lab
    dongle = lab.flavor(specs={"resources:CUSTOM_DONGLE": "1"})
    api("POST", "/resource_classes", {"name": "CUSTOM_DONGLE"}, status=201)
    api("POST", api.of("lab2", "inventories"), {"resource_class": "CUSTOM_DONGLE", "total": 1, "allocation_ratio": 2})
    assert [lab.where(flavor=dongle)[:23] for _ in range(3)] == ["lab2", "lab2", NO_HOST]
    assert api("DELETE", api.of("lab2", "inventories"), status=409)["code"] == "placement.inventory.inuse"
    api("DELETE", "/resource_classes/CUSTOM_DONGLE", status=409)
    lab.clear()
    api("DELETE", api.of("lab2", "inventories"))
    api("DELETE", "/resource_classes/CUSTOM_DONGLE")


@pytest.mark.once
@pytest.mark.parametrize("side_by_side", [False, True])
def test_units_keep_a_server_off_a_host_that_has_room(api, monkeypatch, side_by_side):
    monkeypatch.setattr(filter_scheduler, "MANY", 0 if side_by_side else 100)
    lab = api.lab
    assert lab.where() == "lab1"
    api.amend("lab1", "VCPU", max_unit=2)
    api.amend("lab1", "CUSTOM_GPU", min_unit=2)
    api.amend("lab2", "MEMORY_MB", step_size=256)
    assert lab.where(flavor=lab.flavor(3)) == "lab2"
    assert "wanted 300 MEMORY_MB, lab2 allows" in lab.where(flavor=lab.flavor(3, 300))
    assert "lab1 allows 2 to" in lab.where(flavor=lab.flavor(1, 300, specs={"resources:CUSTOM_GPU": "1"}))
    assert "lab1 allows 1 to 2" in lab.where(flavor=lab.flavor(3), availability_zone="nova:lab1")
    assert api.fits("resources=VCPU:3") == ["lab2"]


def test_host_aggregates_are_aggregates_both_ways(api):
    lab = api.lab
    made = lab.aggregate("cellar", availability_zone="cellar", cpu_allocation_ratio="inf")
    path, other = f"/v2.1/os-aggregates/{made}", new()
    cellar = lab.get(path, version="2.41")["aggregate"]["uuid"]
    assert api.write("lab2", "aggregates", aggregates=[other, cellar])["aggregates"] == [cellar, other]
    assert lab.get(path)["aggregate"]["hosts"] == ["lab2"]
    assert api.amend("lab2", "DISK_GB", reserved=1)["inventories"]["VCPU"]["allocation_ratio"] > 1e38
    assert lab.where(availability_zone="cellar") == "lab2"
    assert api.named(f"member_of={cellar}&member_of=in:{other},{new()}") == ["lab2"]
    leaving = {"aggregates": [], SEEN: api.get(api.of("lab2"))["generation"]}
    assert "zone would change" in api("PUT", api.of("lab2", "aggregates"), leaving, status=409)["detail"]
    stale = api.get(api.of("lab1", "aggregates"))
    lab.post(f"{path}/action", {"add_host": {"host": "lab1"}})
    assert api.show("lab1", "aggregates") == [cellar]
    api("PUT", api.of("lab1", "aggregates"), stale, status=409)
    api.write("lab1", "aggregates", aggregates=[])
    assert lab.get(path)["aggregate"]["hosts"] == ["lab2"]


def test_another_consumer_uses_up_a_host(api):
    lab, job = api.lab, f"/allocations/{new()}"
    large, gpu = lab.flavor(memory_mb=4096), lab.flavor(specs={"resources:CUSTOM_GPU": "1"})
    assert lab.order(flavor=large) == ["lab1"]
    api("PUT", job, api.holding(lab1={"MEMORY_MB": 4096, "CUSTOM_GPU": 2}))
    assert NO_HOST in lab.where(flavor=large) and NO_HOST in lab.where(flavor=gpu)
    assert lab.cloud.store.write(claims.audit) == []
    assert [one["running_vms"] for one in lab.hypervisors()] == [0, 0]
    assert api("PUT", job, api.holding(lab1={"VCPU": 1}), status=409)["code"] == "placement.concurrent_update"
    both = {job[-36:]: api.holding(1, lab1={"VCPU": 1}), new(): api.holding(lab2={"VCPU": 9})}
    assert "exceed the capacity" in api("POST", "/allocations", both, status=409)["detail"]
    api("PUT", job, api.holding(1, lab1={"MEMORY_MB": 1024, "CUSTOM_GPU": 1}, lab2={"VCPU": 1}))
    assert (lab.where(flavor=large), lab.where(flavor=gpu)) == ("lab1", "lab1")
    api("PUT", job, api.holding(2, lab1={"CUSTOM_GPU": 2}), status=409)  # a server has the other
    assert api.get("/usages?project_id=p")["usages"]["JOB"]["consumer_count"] == 1
    [service] = lab.get("/v2.1/os-services?host=lab2", version="2.53")["services"]
    lab.kill("lab2")
    assert lab.cloud.admin.delete(f"/v2.1/os-services/{service['id']}", version="2.53").ok
    assert list(api.get(job)["allocations"]) == [api.hosts["lab1"]]
    api("DELETE", job)
    api("DELETE", job, status=404)
    lab.clear()
    assert not any(api.show("lab1", "usages").values()) and lab.cloud.store.write(claims.audit) == []


def test_the_last_of_a_host_goes_to_one_of_those_who_ask_at_once(api):
    lab = api.lab
    gpu = lab.flavor(specs={"resources:CUSTOM_GPU": "1"})
    body = api.holding(lab1={"CUSTOM_GPU": 1})
    boots = [gevent.spawn(lab.where, flavor=gpu) for _ in range(2)]
    jobs = [gevent.spawn(api.ask, "PUT", f"/allocations/{new()}", body) for _ in range(2)]
    assert sum(one.get() == "lab1" for one in boots) + sum(one.get().ok for one in jobs) == 2
    assert api.show("lab1", "usages")["CUSTOM_GPU"] == 2 and lab.cloud.store.write(claims.audit) == []


def test_providers_that_are_no_host(api, monkeypatch):
    monkeypatch.setattr(providers, "PAGE", 2)
    child = {"name": "child", "parent_provider_uuid": api.hosts["lab1"]}
    assert (
        "does not support nested resource providers" in api("POST", "/resource_providers", child, status=400)["detail"]
    )
    assert api("POST", "/resource_providers", {"name": "lab1"}, status=409)["code"] == "placement.duplicate_name"
    api("POST", "/resource_providers", {"name": "twin", "uuid": api.hosts["lab1"]}, status=409)
    api.provider("old", IPV4_ADDRESS=4, VCPU=100)
    api.provider("pool")
    assert api.named("") == ["lab1", "lab2", "old", "pool"] and sorted(api.lab.order()) == ["lab1", "lab2"]
    job, group = new(), new()
    api("PUT", f"/allocations/{job}", api.holding(old={"IPV4_ADDRESS": 3}))
    assert api("DELETE", api.of("old"), status=409)["code"] == "placement.resource_provider.inuse"
    shapes = {
        api.hosts[name]: {"inventories": has, SEEN: api.get(api.of(name))["generation"]}
        for name, has in (("old", {}), ("pool", {"IPV4_ADDRESS": {"total": 4}}))
    }
    api("POST", "/reshaper", {"inventories": shapes, "allocations": {}}, status=409)
    api("POST", "/reshaper", {"inventories": shapes, "allocations": {job: api.holding(1, pool={"IPV4_ADDRESS": 3})}})
    api("DELETE", api.of("old"))
    assert api.show("pool", "usages") == {"IPV4_ADDRESS": 3}
    for name in ("pool", "lab2"):
        api.write(name, "aggregates", aggregates=[group])
    assert api.fits("resources=VCPU:1,IPV4_ADDRESS:1") == []
    api.write("pool", "traits", traits=["MISC_SHARES_VIA_AGGREGATE"])
    assert api.fits("resources=VCPU:1,IPV4_ADDRESS:1") == ["lab2+pool"]
    assert api.fits("resources=IPV4_ADDRESS:1") == ["pool"] and api.fits("resources=IPV4_ADDRESS:2") == []
    twice = "resources1=VCPU:5&resources2=VCPU:5&group_policy="
    assert (api.fits(twice + "none"), api.fits(twice + "isolate")) == (["lab1"], [])
    assert api.fits("resources=VCPU:1&limit=1") == ["lab1"]
    monkeypatch.setattr(candidates, "MOST_TRIED", 1)
    assert "specify a limit" in api.get("/allocation_candidates?resources=VCPU:1", status=400)["detail"]


def test_a_provider_that_is_named_twice_is_refused(api):
    """Else one of the two amounts would be dropped, and the answer a success."""
    job, lab1 = f"/allocations/{new()}", api.hosts["lab1"]
    body = api.holding(lab1={"VCPU": 1})
    body["allocations"][lab1.replace("-", "")] = {"resources": {"MEMORY_MB": 1}}
    listed = [{"resource_provider": {"uuid": lab1}, "resources": {name: 1}} for name in ("VCPU", "MEMORY_MB")]
    shape = api.get(api.of("lab1", "inventories"))
    reshaped = {"inventories": {lab1: shape, lab1.replace("-", ""): shape}, "allocations": {}}
    for refused in (
        api("PUT", job, body, status=400),
        api("PUT", job, {"allocations": listed}, status=400, version="1.0"),
        api("POST", "/reshaper", reshaped, status=400),
    ):
        assert "specified twice" in refused["detail"]
    assert api.get(job) == {"allocations": {}}


def test_a_consumer_is_found_by_the_spelling_with_which_it_was_written(api):
    job = f"/allocations/{uuid.uuid4().hex.upper()}"
    api("PUT", job, api.holding(lab1={"VCPU": 1}))
    assert list(api.get(job)["allocations"]) == [api.hosts["lab1"]]
    api("DELETE", job)
    assert api.show("lab1", "usages")["VCPU"] == 0


def test_no_spelling_of_a_servers_id_writes_its_claim(api):
    server = api.lab.settled(api.lab.boot())["id"]
    held = api.get(f"/allocations/{server}")
    for spelt in (server, server.upper(), server.replace("-", "")):
        for body in (api.holding(lab2={"VCPU": 1}), api.holding(1)):
            api("PUT", f"/allocations/{spelt}", body, status=409)
            api("POST", "/allocations", {spelt: body}, status=409)
        api("DELETE", f"/allocations/{spelt}", status=409)
    assert api.get(f"/allocations/{server}") == held and api.lab.cloud.store.write(claims.audit) == []


@pytest.mark.once
@pytest.mark.parametrize("side_by_side", [False, True])
def test_extreme_inventories_of_one_host_stop_no_boot_and_no_list(api, monkeypatch, side_by_side):
    monkeypatch.setattr(filter_scheduler, "MANY", 0 if side_by_side else 100)
    lab, most = api.lab, 2**31 - 1
    gpu = lab.flavor(specs={"resources:CUSTOM_GPU": "1"})
    for ratio, fits in ((3.4e38, True), (0, False), (5e-324, False)):
        extreme = {"total": most, "allocation_ratio": ratio}
        api.write("lab1", "inventories", inventories=dict.fromkeys(api.show("lab1", "inventories"), extreme))
        assert (lab.where(flavor=gpu) == "lab1") == fits
        assert lab.where() in ("lab1", "lab2")
        if fits:
            for _ in range(3):
                api("PUT", f"/allocations/{new()}", api.holding(lab1={"VCPU": most, "CUSTOM_GPU": most}))
            assert lab.where(flavor=gpu) == "lab1"
        assert lab.order() and lab.hypervisors() and api.fits("resources=VCPU:1")
        assert lab.get("/nova0/v1/schedule/hosts") and lab.get("/v2.1/os-hypervisors/statistics", version="2.87")
    assert lab.cloud.store.write(claims.audit) == []


def test_what_is_no_amount_is_refused(api):
    path, seen = "/placement" + api.of("lab1", "inventories/VCPU"), api.get(api.of("lab1"))["generation"]
    for field in ("total", "reserved", "step_size", "allocation_ratio"):
        for number in ("NaN", "Infinity", "1e999", "-1", "1e39", "9" * 400, "true", '"1"'):
            text = f'{{"{SEEN}": {seen}, "total": 4, "{field}": {number}}}'
            answer = api.lab.cloud.admin("PUT", path, data=text, headers={"Content-Type": "application/json"})
            assert answer.status_code == 400, text
    assert api.get(api.of("lab1"))["generation"] == seen


def test_an_aggregate_is_shown_as_it_was_written_and_found_in_any_form(api):
    group = uuid.uuid4()
    api.write("lab1", "aggregates", aggregates=[group.hex])
    assert api.show("lab1", "aggregates") == [group.hex]
    for form in (group, group.hex):
        assert [one["name"] for one in api.get(f"/resource_providers?member_of={form}")["resource_providers"]] == [
            "lab1"
        ]
