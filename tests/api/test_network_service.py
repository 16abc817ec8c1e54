"""Calls the network service directly, as a front end other than the Network API does."""

import pytest

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.errors import ApiError
from nova0.controller.network.service import floating_ips, networks, port_removal, ports, quotas, routers, subnets
from nova0.controller.network.service.port_specs import PortSpec


def new_caller(cloud, *roles):
    context = RequestContext(request_id="req-1", project_id=new_id(), roles=frozenset({"reader", *roles}))
    return Caller(context=context, services=cloud.services)


def new_subnet(caller, cidr, **attributes):
    [network] = networks.create(caller, networks.NetworkSpec(**attributes))
    return subnets.create(caller, subnets.SubnetSpec(network_id=network.row.id, cidr=cidr))[0]


def refusal(function, *arguments):
    with pytest.raises(ApiError) as raised:
        function(*arguments)
    return raised.value.error_code, raised.value.resource


def test_an_admin_without_an_identity_removes_what_a_member_created(cloud):
    admin, member = new_caller(cloud, "member", "admin"), new_caller(cloud, "member")
    public, subnet = new_subnet(admin, "192.0.2.0/24", external=True), new_subnet(member, "10.1.0.0/24")
    [router] = routers.create(member, routers.RouterSpec(gateway=routers.Gateway(network_id=public.network_id)))
    routers.add_interface(member, router.row.id, subnet_id=subnet.id)
    [port] = ports.create(member, PortSpec(network_id=subnet.network_id))
    address = floating_ips.create(
        member, floating_ips.FloatingIpSpec(floating_network_id=public.network_id, port_id=port.row.id)
    )
    assert address.row.fixed_ip == port.fixed_ips[0].ip_address == "10.1.0.2"

    floating_ips.delete(admin, address.row.id)
    port_removal.delete(admin, port.row.id)
    routers.remove_interface(admin, router.row.id, subnet_id=subnet.id)
    routers.delete(admin, router.row.id)
    networks.delete(admin, subnet.network_id)
    assert refusal(subnets.get, member, subnet.id) == ("SubnetNotFound", "subnet")


def test_the_service_checks_role_visibility_and_quota(cloud):
    admin, member, spec = new_caller(cloud, "member", "admin"), new_caller(cloud, "member"), networks.NetworkSpec()
    assert refusal(networks.create, new_caller(cloud), spec) == ("PolicyNotAuthorized", "network")
    assert refusal(networks.get, member, networks.create(admin, spec)[0].row.id) == ("NetworkNotFound", "network")
    quotas.update(admin, member.project_id, {"network": 1})
    assert refusal(networks.create, member, spec, spec) == ("OverQuota", "network")
    assert quotas.usage(member, member.project_id)["network"].used == 0
