"""One security group rule is made three times, in other words each time."""

BEFORE = "201 each time"
NEEDS = ()


def attack(world):
    cloud = world.cloud()
    url = f"{cloud.url}/network/v2.0"
    group = cloud.session.post(f"{url}/security-groups", json={"security_group": {"name": "g"}}).json()
    rule = {"security_group_id": group["security_group"]["id"], "direction": "ingress", "protocol": "tcp"}
    codes = [
        cloud.session.post(f"{url}/security-group-rules", json={"security_group_rule": rule | other}).status_code
        for other in ({}, {"protocol": "6"}, {"remote_ip_prefix": "0.0.0.0/0"})
    ]
    return codes == [201, 409, 409], codes
