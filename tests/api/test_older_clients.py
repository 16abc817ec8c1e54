"""What libcloud, gophercloud and novaclient ask for, and the stock client does not."""

from tests.api.identity_requests import V3, ask_token, by_password, make, member

GROUPS, RULES = "/v2.1/os-security-groups", "/v2.1/os-security-group-rules"


def group(http, name):
    return http.post(GROUPS, {"security_group": {"name": name, "description": ""}}).json()["security_group"]["id"]


def test_security_groups_through_compute_are_the_network_services(cloud):
    mine = member(cloud)
    web, other = group(mine, "web"), group(mine, "other")
    ssh = {"parent_group_id": web, "ip_protocol": "tcp", "from_port": "22", "to_port": 22}
    ping = {"parent_group_id": web, "ip_protocol": "ICMP", "from_port": -1, "to_port": -1, "group_id": other}
    made = [mine.post(RULES, {"security_group_rule": one}).json()["security_group_rule"] for one in (ssh, ping)]
    assert [(one["from_port"], one["ip_range"], one["group"].get("name")) for one in made] == [
        (22, {"cidr": "0.0.0.0/0"}, None),
        (-1, {}, "other"),
    ]
    assert mine.put(f"{GROUPS}/{web}", {"security_group": {"name": "www"}}).json()["security_group"]["rules"] == made
    assert (
        mine.get(f"/network/v2.0/security-group-rules/{made[0]['id']}").json()["security_group_rule"]["port_range_max"]
        == 22
    )
    assert mine.post(RULES, {"security_group_rule": ssh}).status_code == 400, "it is there"
    listed = mine.get(f"{GROUPS}?all_tenants=1").json()["security_groups"]
    assert [one["name"] for one in listed] == ["default", "other", "www"]
    assert mine.get(f"{GROUPS}?offset=1&limit=1").json()["security_groups"] == listed[1:2]
    assert mine.get(GROUPS, version="2.36").status_code == 404
    assert mine.delete(f"{GROUPS}/").status_code == 404, "an empty id"
    paths = f"{RULES}/{made[0]['id']}", f"{GROUPS}/{web}", f"{GROUPS}/{listed[0]['id']}"
    assert [cloud.demo.delete(path).status_code for path in paths] == [404, 404, 404]
    assert [mine.delete(path).status_code for path in paths] == [202, 202, 400]


def test_a_full_quota_of_security_groups_is_403_in_compute(cloud):
    mine = member(cloud)
    cloud.admin.put(f"/network/v2.0/quotas/{mine.project_id}", {"quota": {"security_group": 1}})
    assert mine.post(GROUPS, {"security_group": {"name": "second"}}).status_code == 403


def test_details_of_network_quotas_name_what_nobody_can_have(cloud):
    details = cloud.demo.get(f"/network/v2.0/quotas/{cloud.demo.project_id}/details.json").json()["quota"]
    assert details["trunk"] == {"limit": 0, "used": 0, "reserved": 0}
    assert (details["floatingip"]["limit"], details["router"]["limit"]) == (50, 10)


def test_several_tags_are_added_to_those_that_are_there(cloud):
    mine = member(cloud)
    path = f"/network/v2.0/security-groups/{group(mine, 'tagged')}/tags"
    assert [mine.post(path, {"tags": tags}).json()["tags"] for tags in (["b"], ["a", "b"])] == [["b"], ["a", "b"]]


def test_a_console_is_unavailable_as_where_nova_has_none(cloud, compute):
    server = compute.boot("watched")
    answer = compute.act(server, "os-getSPICEConsole", {"type": "spice-html5"}, version="2.5")
    assert (answer.status_code, "Unavailable console type spice-html5" in answer.text) == (400, True)


def test_lists_of_identity_compare_types_in_part(cloud):
    found = cloud.admin.get(f"{V3}/services?type__startswith=comp").json()["services"]
    assert [one["type"] for one in found] == ["compute"]
    make(cloud.admin, "credential", user_id=cloud.admin.user_id, type="certificate", blob="x")
    found = [cloud.admin.get(f"{V3}/credentials?type__contains={part}").json()["credentials"] for part in ("tif", "zz")]
    assert [len(one) for one in found] == [1, 0]


def test_a_domains_role_is_given_on_another_domain_but_not_on_its_projects(cloud):
    admin = cloud.admin
    role = make(admin, "role", domain_id="default")
    grant = f"domains/{make(admin, 'domain')}/users/{make(admin, 'user')}/roles/{role}"
    assert admin.put(f"{V3}/{grant}").status_code == 204
    assert admin.put(f"{V3}/OS-INHERIT/{grant}/inherited_to_projects").status_code == 403


def test_a_rule_with_a_method_that_is_not_here_is_never_met(cloud):
    user = make(cloud.admin, "user", options={"multi_factor_auth_rules": [["password", "totp"], ["password", "iris"]]})
    assert ask_token(cloud, by_password(user)).status_code == 401


def test_without_audits_no_host_is_late_with_one(cloud, compute):
    log = cloud.admin.get("/v2.1/os-instance_usage_audit_log").json()["instance_usage_audit_logs"]
    assert (log["hosts_not_run"], log["overall_status"]) == ([], "ALL hosts done. 0 errors.")


def test_a_text_that_is_too_long_is_refused_in_novas_words(cloud):
    text = "x" * 256
    answer = cloud.demo.post(GROUPS, {"security_group": {"name": "long", "description": text}})
    assert answer.json()["badRequest"]["message"].endswith(f"description. Value: {text}. '{text}' is too long")
