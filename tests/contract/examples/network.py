import itertools

from nova0.controller.ec2 import kinds
from tests.contract.example import Rest, unique

V2 = "/network/v2.0"
_numbers = itertools.count()


def subnet(tenant):
    high, low = divmod(next(_numbers), 256)
    return {"network_id": tenant.need("networks"), "cidr": f"10.{high}.{low}.0/24", "ip_version": 4}


def on_network(tenant):
    tenant.need("subnets")
    return {"network_id": tenant.need("networks")}


def sharing(tenant):
    return {
        "object_type": "network",
        "object_id": tenant.need("networks"),
        "action": "access_as_shared",
        "target_tenant": unique(),
    }


EXAMPLES = {
    "networks": Rest(f"{V2}/networks", "network"),
    "subnets": Rest(f"{V2}/subnets", "subnet", subnet),
    "ports": Rest(
        f"{V2}/ports",
        "port",
        on_network,
        dry_run=lambda ec2, id: ec2.delete_network_interface(NetworkInterfaceId=kinds.INTERFACE.id_of(id), DryRun=True),
    ),
    "routers": Rest(f"{V2}/routers", "router"),
    "floating IPs": Rest(
        f"{V2}/floatingips",
        "floatingip",
        lambda tenant: {"floating_network_id": tenant.lab.external_network},
        change=("description", "changed"),
        in_cells=False,
    ),
    "subnet pools": Rest(
        f"{V2}/subnetpools", "subnetpool", lambda tenant: {"name": "p", "prefixes": ["172.16.0.0/16"]}
    ),
    "security groups": Rest(
        f"{V2}/security-groups",
        "security_group",
        dry_run=lambda ec2, id: ec2.delete_security_group(GroupId=kinds.GROUP.id_of(id), DryRun=True),
    ),
    "address groups": Rest(f"{V2}/address-groups", "address_group"),
    "QoS policies": Rest(
        f"{V2}/qos/policies", "policy", lambda tenant: {"project_id": tenant.project_id}, by_admin=True, in_cells=False
    ),
    "RBAC policies": Rest(f"{V2}/rbac-policies", "rbac_policy", sharing, change=("target_tenant", "changed")),
    # A simulated host has no WireGuard, which it reports as an error of the VPN.
    "VPNs": Rest("/nova0/v1/vpns", "vpn", on_network, ready="ERROR", change=None, in_cells=False),
}
