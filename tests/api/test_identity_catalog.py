"""What an administrator adds to the catalog; and unified limits, which quotas heed."""

from tests.api.identity_requests import V3, logged_in, make, member


def urls(http, kind):
    catalog = http.get(f"{V3}/auth/catalog").json()["catalog"]
    return [one["url"] for service in catalog if service["type"] == kind for one in service["endpoints"]]


def test_a_service_that_is_added_is_in_the_catalog_of_tokens(cloud):
    admin = cloud.admin
    service = make(admin, "service", type="object-store")
    wanted = {
        "service_id": service,
        "interface": "public",
        "url": "http://s3.lab/AUTH_$(project_id)s",
        "region": "Attic",
    }
    endpoint = make(admin, "endpoint", **wanted)
    assert urls(cloud.demo, "object-store") == [f"http://s3.lab/AUTH_{cloud.demo.project_id}"]
    assert urls(logged_in(cloud, admin.user_id, system=True), "object-store") == []
    for field, value in (("url", "http://x/$(password)s"), ("url", "x"), ("service_id", "no"), ("region_id", "no")):
        answer = admin.patch(f"{V3}/endpoints/{endpoint}", {"endpoint": {field: value}})
        assert (answer.status_code, field in answer.text) == (400, True)
    inner = make(admin, "region", parent_region_id="Attic")
    assert admin.patch(f"{V3}/regions/Attic", {"region": {"parent_region_id": inner}}).status_code == 400
    assert admin.delete(f"{V3}/regions/Attic").status_code == 403
    assert admin.patch(f"{V3}/services/{service}", {"service": {"enabled": False}}).ok
    assert urls(cloud.demo, "object-store") == []
    assert [admin.delete(f"{V3}/{one}").status_code for one in (f"services/{service}", "regions/Attic")] == [204, 204]
    assert [admin.get(f"{V3}/{one}").status_code for one in (f"endpoints/{endpoint}", f"regions/{inner}")] == [404, 404]


def test_our_own_stay(cloud):
    for kind in ("services", "endpoints", "regions"):
        own = cloud.admin.get(f"{V3}/{kind}").json()[kind][0]["id"]
        assert "is built in" in cloud.admin.delete(f"{V3}/{kind}/{own}").text
    assert cloud.admin.post(f"{V3}/regions", {"region": {"id": own}}).status_code == 409


def test_quotas_heed_registered_limits_and_those_of_a_project(cloud):
    admin, mine = cloud.admin, member(cloud)
    [compute] = admin.get(f"{V3}/services?type=compute").json()["services"]
    what = {"service_id": compute["id"], "resource_name": "server_groups"}
    own = {"limits": [what | {"project_id": mine.project_id, "resource_limit": 1}]}

    def new_group():
        return mine.post(
            "/v2.1/os-server-groups", {"server_group": {"name": "g", "policies": ["affinity"]}}
        ).status_code

    assert admin.post(f"{V3}/limits", own).status_code == 403, "none is registered"
    two = [what | {"default_limit": 0}, what | {"resource_name": "class:VCPU", "default_limit": 3}]
    assert admin.post(f"{V3}/registered_limits", {"registered_limits": two * 2}).status_code == 409
    registered = admin.post(f"{V3}/registered_limits", {"registered_limits": two}).json()["registered_limits"]
    assert (new_group(), mine.get("/v2.1/limits").json()["limits"]["absolute"]["maxTotalCores"]) == (403, 3)
    [limit] = admin.post(f"{V3}/limits", own).json()["limits"]
    assert (new_group(), new_group()) == (200, 403)
    assert [one.get(f"{V3}/limits").json()["limits"] for one in (mine, cloud.demo)] == [[limit], []]
    assert cloud.demo.get(f"{V3}/limits/{limit['id']}").status_code == 403
    admin.put(f"/v2.1/os-quota-sets/{mine.project_id}", {"quota_set": {"server_groups": 2}})
    assert (new_group(), new_group()) == (200, 403), "its quota has the last word"
    paths = [f"{V3}/registered_limits/{one['id']}" for one in registered]
    assert [admin.delete(one).status_code for one in (paths[0], f"{V3}/limits/{limit['id']}", *paths)] == [
        403,
        204,
        204,
        204,
    ]
