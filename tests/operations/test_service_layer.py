"""Uses the services without HTTP, as a second front end does."""

import pytest

from nova0.controller.auth.assignments import implied
from nova0.controller.caller import Caller
from nova0.controller.compute.create import Wanted
from nova0.controller.compute.service import server_actions, server_volumes, servers
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError
from nova0.controller.identity.service import projects
from nova0.controller.network.service import floating_ips, networks, ports, routers, security_groups, subnets
from nova0.controller.volume.service import volumes
from nova0.controller.workflows import service as workflows


def caller(world, role, project_id=None):
    context = RequestContext(
        request_id="req-1", user_id="u", project_id=project_id or world.project, roles=frozenset(implied([role]))
    )
    return Caller(context=context, services=world.services)


def populate(world, project_id):
    """Create a server with a network, a router, a security group, a volume and a floating IP."""
    admin, member = caller(world, "admin"), caller(world, "member", project_id)
    [public] = networks.create(admin, networks.NetworkSpec(external=True))
    subnets.create(admin, subnets.SubnetSpec(network_id=public.row.id, cidr=f"198.18.{next(world.names)[1:]}.0/24"))
    [network] = networks.create(member, networks.NetworkSpec())
    [subnet] = subnets.create(member, subnets.SubnetSpec(network_id=network.row.id, cidr="10.1.0.0/24"))
    [router] = routers.create(member, routers.RouterSpec(gateway=routers.Gateway(network_id=public.row.id)))
    routers.add_interface(member, router.row.id, subnet_id=subnet.id)
    [group] = security_groups.create(member, security_groups.SecurityGroupSpec(name="web"))
    wanted = Wanted(
        name="web",
        flavor_id="42",
        image_id=world.image,
        networks=[{"uuid": network.row.id}],
        security_groups=(group.row.id,),
    )
    [server], volume = servers.create(member, wanted), volumes.create(member, size_gb=1)
    world.wait_idle()
    server_volumes.attach(member, server.uuid, volume.id)
    world.wait_idle()
    port = world.store.read(ports.visible(member).filter(device_id=server.uuid).get)
    address = floating_ips.create(
        member, floating_ips.FloatingIpSpec(floating_network_id=public.row.id, port_id=port.id)
    )
    return server.uuid, volume.id, address.row


def test_a_complete_server_is_created_without_http(world, monkeypatch):
    admin = caller(world, "admin")
    project = projects.create(admin, projects.ProjectAttributes(name="direct"))
    member = caller(world, "member", project.id)
    with monkeypatch.context() as patch:
        patch.setattr(world, "session", None)
        server_id, volume_id, address = populate(world, project.id)
    server = servers.get(member, server_id)
    assert server.vm_state == "active" and server_id in world.guests(server.host)
    assert volumes.get(member, volume_id).status == "in-use"
    assert address.fixed_ip == "10.1.0.2"
    assert world.show(server_id)["security_groups"] == [{"name": "web"}]
    workflows.purge(admin, project_id=project.id)


@pytest.mark.parametrize(
    ("role", "project_id", "status", "code"),
    [("reader", None, 403, "PolicyNotAuthorized"), ("member", "x", 404, "NotFound")],
)
def test_errors_have_a_code_and_a_resource_kind(world, role, project_id, status, code):
    server = world.boot()
    with pytest.raises(ApiError) as raised:
        server_actions.stop(caller(world, role, project_id), server)
    assert (raised.value.code, raised.value.error_code, raised.value.resource) == (status, code, "server")
