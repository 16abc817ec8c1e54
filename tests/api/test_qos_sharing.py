"""RBAC policies share QoS policies with other projects."""

from network_requests import V2, make_network, refused_as

RBAC, QOS = f"{V2}/rbac-policies", f"{V2}/qos/policies"


def share(http, policy, target, action="access_as_shared"):
    body = {"object_type": "qos_policy", "object_id": policy, "action": action, "target_tenant": target}
    return http.post(RBAC, {"rbac_policy": body})


def test_a_project_uses_a_policy_only_while_it_is_shared(cloud):
    admin, demo = cloud.admin, cloud.demo
    policy = admin.post(QOS, {"policy": {}}).json()["policy"]["id"]
    assert demo.get(f"{QOS}/{policy}").status_code == share(demo, policy, demo.project_id).status_code == 404
    refused_as(share(admin, policy, "*", "access_as_external"), 400, "InvalidActionForType")
    rbac = share(admin, policy, demo.project_id).json()["rbac_policy"]
    refused_as(share(admin, policy, demo.project_id), 409, "DuplicateRbacPolicy")
    refused_as(share(demo, policy, "other"), 403, "PolicyNotAuthorized")
    assert [(one["id"], one["shared"]) for one in demo.get(f"{QOS}?shared=true").json()["policies"]] == [(policy, True)]
    assert admin.get(f"{RBAC}?object_type=qos_policy&sort_key=object_type&sort_dir=asc").json()["rbac_policies"] == [
        rbac
    ]
    assert rbac not in admin.get(f"{RBAC}?object_type=network").json()["rbac_policies"]
    network, path = make_network(demo, qos_policy_id=policy), f"{RBAC}/{rbac['id']}"
    refused_as(admin.delete(path), 409, "RbacPolicyInUse")
    refused_as(admin.put(path, {"rbac_policy": {"target_tenant": "other"}}), 409, "RbacPolicyInUse")
    assert admin.put(path, {"rbac_policy": {"target_tenant": "*"}}).ok
    assert admin.get(f"{QOS}/{policy}").json()["policy"]["shared"]
    assert demo.delete(f"{V2}/networks/{network['id']}").ok and admin.delete(path).ok
    assert demo.get(f"{QOS}/{policy}").status_code == 404


def test_the_shared_flag_is_an_rbac_policy_that_goes_with_the_qos_policy(cloud):
    policy = cloud.admin.post(QOS, {"policy": {"shared": True}}).json()["policy"]["id"]

    def targets():
        return [one["target_tenant"] for one in cloud.admin.get(f"{RBAC}?object_id={policy}").json()["rbac_policies"]]

    assert targets() == ["*"]
    assert cloud.admin.delete(f"{QOS}/{policy}").ok and targets() == []
