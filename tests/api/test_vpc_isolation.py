"""Tests which restrictions the hosts get for a VPC. tests/vm/test_private_subnets.py shows their effect on packets."""

from functools import partial
from uuid import uuid4

import pytest
from test_ec2_launch import Ec2

from nova0.config import CONF
from nova0.controller.caller import Caller
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.network_tables import SubnetRow
from nova0.controller.ec2 import isolation, kinds
from nova0.controller.ec2.actions import nat_gateways
from nova0.controller.errors import ApiError
from nova0.controller.network.routing import views
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.service import floating_ips, packet_traces, port_removal, routers
from nova0.objects.host import SERVICE_VERSION
from nova0.objects.network.route_tables import route_between
from tests.aws.vpcs import Vpc

PUBLIC, PRIVATE, OUTSIDE = "10.0.1.9", "10.0.2.9", "192.0.2.1"


class Client(Ec2):
    def __getattr__(self, name):
        return partial(self, name.title().replace("_", ""))

    @property
    def caller(self):
        return Caller(context=self.context, services=self.compute.cloud.services)

    def row(self, table, column, value):
        return self.store.read(lambda: table.where(f"project_id = ? AND {column} = ?", self.context.project_id, value))[
            0
        ]


@pytest.fixture
def ec2(compute):
    yield Client(compute, uuid4().hex)
    CONF.clear_override("enforce_route_tables", "aws")
    compute.rest()


def access(vpc, inside=PRIVATE, outside=OUTSIDE):
    """Return the NAT address or the access between two addresses, or None if the router does not restrict it."""
    view = vpc.ec2.store.read(lambda: views.view(RouterRow.known("name", vpc.id).id))
    route = route_between(view.route_tables, inside, outside)
    return route and (route.source or route.access)


def state(ec2, nat):
    return ec2.describe_nat_gateways(NatGatewayIds=[nat])["NatGateways"][0]["State"]


def test_routes_are_enforced_only_while_the_option_is_set(ec2):
    vpc = Vpc(ec2)
    assert access(vpc) is None
    CONF.set_override("enforce_route_tables", True, "aws")
    vpc.subnet(3)  # This subnet uses the main table.
    assert (access(vpc), access(vpc, PUBLIC), access(vpc, "10.0.3.9")) == ("none", "both", "none")
    CONF.clear_override("enforce_route_tables", "aws")
    assert access(vpc) is None


def test_the_deletion_of_the_last_nat_gateway_opens_nothing(ec2):
    vpc = Vpc(ec2)
    nat, address = vpc.nat_gateway()
    assert access(vpc) == "none"
    vpc.route("192.0.2.0/24", NatGatewayId=nat)
    assert (access(vpc), access(vpc, outside="192.0.3.1")) == (address, "none")
    ec2.delete_nat_gateway(NatGatewayId=nat)
    assert access(vpc) == "none"
    vpc.reset_private_table()
    assert (access(vpc), access(vpc, PUBLIC)) == ("none", "both")


def test_a_nat_gateway_works_only_with_a_public_address_in_a_public_subnet(ec2):
    vpc = Vpc(ec2)
    nat, address = vpc.nat_gateway()
    private = ec2.create_nat_gateway(SubnetId=vpc.public, ConnectivityType="private")["NatGateway"]
    vpc.route("0.0.0.0/0", NatGatewayId=nat)
    vpc.route("192.0.3.0/24", NatGatewayId=private["NatGatewayId"])
    assert (access(vpc), access(vpc, outside="192.0.3.1")) == (address, "none")
    ec2.replace_route(RouteTableId=vpc.public_table, DestinationCidrBlock="0.0.0.0/0", NatGatewayId=nat)
    assert access(vpc) == access(vpc, PUBLIC) == "none"


@pytest.mark.parametrize("part", ["port", "address"])
def test_a_nat_gateway_fails_if_the_network_api_deletes_a_part(ec2, part):
    vpc = Vpc(ec2)
    nat, address = vpc.nat_gateway()
    vpc.route("0.0.0.0/0", NatGatewayId=nat)
    row = ec2.row(FloatingIpRow, "address", address)
    port_removal.delete(ec2.caller, row.port_id) if part == "port" else floating_ips.delete(ec2.caller, row.id)
    assert (state(ec2, nat), access(vpc)) == ("failed", "none")
    ec2.delete_nat_gateway(NatGatewayId=nat)
    ec2.delete_subnet(SubnetId=vpc.public)


def test_a_trace_follows_the_routes_even_after_the_subnet_leaves_its_router(ec2, compute):
    vpc = Vpc(ec2)
    nat, address = vpc.nat_gateway()
    server = ec2.row(InstanceRow, "name", ec2.run(SubnetId=vpc.private)[0]["InstanceId"])
    compute.rest()

    def trace():
        found = packet_traces.trace(ec2.caller, server_id=server.uuid, address=OUTSIDE)[1]
        return " ".join([found.verdict, *(hop.text for hop in found.hops)])

    assert "VPC route table" in trace()
    vpc.route("0.0.0.0/0", NatGatewayId=nat)
    assert trace().startswith("leaves") and address in trace()
    subnet = ec2.row(SubnetRow, "cidr", "10.0.2.0/24")
    routers.remove_interface(ec2.caller, ec2.row(RouterRow, "name", vpc.id).id, subnet_id=subnet.id)
    assert "VPC route table" in trace()


def test_ipv6_routes_are_always_enforced(ec2):
    vpc = Vpc(ec2, ipv6=True)
    ends = str(vpc.ipv6[(2 << 64) + 9]), "2001:db8::1"
    assert (access(vpc), access(vpc, *ends)) == ("both", "none")
    vpc.route("::/0", EgressOnlyInternetGatewayId=(gateway := vpc.egress_only_gateway()))
    assert access(vpc, *ends) == "outbound"
    ec2.delete_egress_only_internet_gateway(EgressOnlyInternetGatewayId=gateway)
    assert access(vpc, *ends) == "none"


def test_a_nat_gateway_waits_for_the_internet_gateway_and_is_forgotten_after_its_deletion(ec2, monkeypatch):
    vpc = Vpc(ec2)
    ec2.detach_internet_gateway(InternetGatewayId=vpc.gateway, VpcId=vpc.id)
    nat, _ = vpc.nat_gateway()
    assert state(ec2, nat) == "pending"
    with monkeypatch.context() as patch:
        patch.setattr(nat_gateways, "PENDING_S", 0)
        assert ec2.describe_nat_gateways()["NatGateways"][0]["FailureCode"] == "Gateway.NotAttached"
    ec2.attach_internet_gateway(InternetGatewayId=vpc.gateway, VpcId=vpc.id)
    assert state(ec2, nat) == "available"
    monkeypatch.setattr(nat_gateways, "MAX_GATEWAYS", 1)
    with pytest.raises(ApiError, match="at most 1 NAT"):
        vpc.nat_gateway()
    ec2.delete_nat_gateway(NatGatewayId=nat)
    monkeypatch.setattr(kinds, "TERMINATED_VISIBLE_S", 0)
    assert ec2.describe_nat_gateways()["NatGateways"] == []


def test_a_host_of_an_earlier_release_blocks_what_it_would_ignore(ec2, compute):
    vpc = Vpc(ec2)
    CONF.set_override("enforce_route_tables", True, "aws")
    assert isolation.outdated_hosts(compute.cloud.services) == []
    ec2.store.write(lambda: HostRow.update(service_version=5).execute())
    try:
        no_dns = partial(ec2.modify_vpc_attribute, VpcId=vpc.id, EnableDnsSupport={"Value": False})
        for call in (vpc.nat_gateway, partial(Vpc, ec2, ipv6=True), no_dns):
            with pytest.raises(ApiError, match="until these hosts are upgraded"):
                call()
        assert "private subnets" in isolation.outdated_hosts(compute.cloud.services)[0].what
    finally:
        ec2.store.write(lambda: HostRow.update(service_version=SERVICE_VERSION).execute())
