"""Real guests in a VPC with a public and a private subnet, on two hosts. The switch is the outside world."""

import json
from contextlib import closing

import pytest
import yaml

from nova0.cli.cloud.cloud import Cloud
from tests.aws.clouds import ISOLATED, Account
from tests.aws.vpcs import Vpc
from tests.vm.hosts import run
from tests.vm.talk import Connection, seen_as, serves
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(900)]
WORLD, WORLD6 = "10.77.0.1", "2001:db8:77::1"
SERVER = "#!/bin/sh\nnc -ll -p 80 -e cat\n"


class Guest:
    def __init__(self, site, subnet_id):
        self.site = site
        instance = site.account.run(SubnetId=subnet_id, KeyName="nova0", UserData=SERVER, InstanceType="t2.nano")
        self.id, self.ip = instance["InstanceId"], instance["PrivateIpAddress"]
        self.ipv6 = next((one["Ipv6Address"] for one in instance["NetworkInterfaces"][0]["Ipv6Addresses"]), None)
        site.account.wait(self.id, "running")
        wait_until(lambda: self.ask("127.0.0.1", check=False) == "?", "the guest serves port 80")

    def ssh(self, command, check=True):
        return self.site.lab.nova0("lab1", "ssh", self.id, f"{command}; true", check=check).strip()

    def ask(self, address, check=True):
        """Return the answer from port 80: a guest echoes the question mark, and the world names the source address."""
        return self.ssh(f"(echo '?'; sleep 1) | timeout 4 nc {address} 80", check)

    def leaves_as(self, source, to=WORLD):
        wait_until(lambda: self.ask(to) == source, f"{to} sees the guest as {source or 'nothing'}")

    def add_elastic_ip(self):
        address = self.site.account.ec2.allocate_address()
        self.site.account.ec2.associate_address(AllocationId=address["AllocationId"], InstanceId=self.id)
        return address["PublicIp"]


class Site:
    def __init__(self, lab, world):
        self.lab, self.world = lab, world
        lab.nova0("lab1", "network", "lan", "10.77.0.200-10.77.0.219")
        self.admin = Cloud(
            yaml.safe_load((lab.first.state_dir / ".config/openstack/clouds.yaml").read_text())["clouds"]["nova0-admin"]
        )
        self.admin.sign_in()
        [lan] = self.admin.get("network", "/networks", name="lan")["networks"]
        subnet = {"cidr": "2001:db8:77::/64", "ip_version": 6, "gateway_ip": WORLD6, "enable_dhcp": False}
        self.admin.post("network", "/subnets", {"subnet": subnet | {"network_id": lan["id"]}})
        keys = json.loads(lab.nova0("lab1", "aws", "env", "--json"))
        assert keys["AWS_ENDPOINT_URL"].startswith("http://127.0.0.1:")
        self.account = Account(keys["AWS_ENDPOINT_URL"], keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], None)
        ec2 = self.account.ec2
        self.vpc = Vpc(ec2, ipv6=True)
        web = {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 80, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}
        web["Ipv6Ranges"] = [{"CidrIpv6": f"{WORLD6}/128"}]
        ec2.authorize_security_group_ingress(GroupId=self.vpc.default_group()["GroupId"], IpPermissions=[web])
        self.nat, self.nat_ip = self.vpc.nat_gateway()
        self.web, self.db = Guest(self, self.vpc.public), Guest(self, self.vpc.private)
        self.web_ip, self.db_ip = self.web.add_elastic_ip(), self.db.add_elastic_ip()
        [self.router] = self.admin.get("network", "/routers", name=self.vpc.id)["routers"]

    def reaches(self, address):
        return seen_as(self.world, address, 80) == "?"


@pytest.fixture(scope="module")
def started(switch, capability_cache, tiny_image):
    lab, server = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2), serves(switch, 80)
    run("ip", "netns", "exec", switch.namespace, "sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=0")
    run("ip", "-n", switch.namespace, "addr", "add", f"{WORLD6}/64", "dev", "br0", "nodad")
    try:
        lab.start()
        with lab.first.inside(), pytest.MonkeyPatch.context() as patch:
            for name, value in ISOLATED.items():
                patch.setenv(name, value)
            yield Site(lab, switch)
    finally:
        server.kill()
        lab.end()


@pytest.fixture
def site(started):
    """Each test starts with an empty route table for the private subnet."""
    started.vpc.reset_private_table()
    started.db.leaves_as("")
    return started


def test_without_a_route_a_guest_has_no_path_in_or_out_despite_its_elastic_ip(site):
    site.web.leaves_as(site.web_ip)
    assert (site.reaches(site.web_ip), site.reaches(site.db_ip), site.db.ask(WORLD)) == (True, False, "")
    assert site.db.ask(site.web.ip) == site.web.ask(site.db.ip) == "?"
    request = r"printf 'GET /latest/meta-data/instance-id HTTP/1.0\r\n\r\n' | nc -w 3 169.254.169.254 80"
    assert site.db.ssh(request).endswith(site.db.id)
    site.vpc.route("0.0.0.0/0", GatewayId=site.vpc.gateway)
    site.db.leaves_as(site.db_ip)
    with closing(Connection(site.world, site.db_ip, 80)) as established:
        assert established.seen_as() == "?"
        site.vpc.reset_private_table()
        wait_until(lambda: not established.seen_as(), "the connection is cut")


def test_a_guest_without_a_source_check_cannot_leave_with_an_address_of_the_public_subnet(site):
    def pings_from(guest):
        """Ping the world with the address of `web`, and return how many pings the world has received so far."""
        guest.ssh(f"ping -c 2 -W 1 -I {site.web.ip} {WORLD}")
        return int(run("ip", "netns", "exec", site.world.namespace, "nstat", "-asz", "IcmpInEchos").split()[-2])

    site.account.ec2.modify_instance_attribute(InstanceId=site.db.id, SourceDestCheck={"Value": False})
    site.db.ssh(f"ip addr add {site.web.ip}/32 dev lo")
    try:
        assert pings_from(site.web) == pings_from(site.db) > 0
    finally:
        site.db.ssh(f"ip addr del {site.web.ip}/32 dev lo")


def test_a_nat_gateway_gives_only_outbound_access_from_its_address_on_either_host(site):
    site.vpc.route("0.0.0.0/0", NatGatewayId=site.nat)
    agents = site.admin.get("network", "/agents")["agents"]
    for name, host in site.lab.hosts.items():
        for agent in agents:
            site.admin.ask(
                "PUT", "network", f"/agents/{agent['id']}", json={"agent": {"admin_state_up": agent["host"] == name}}
            )
        wait_until(lambda host=host: f"{site.nat_ip} " in host.run("ip", "neigh", "show", "proxy"), f"{name} is active")
        site.db.leaves_as(site.nat_ip)
        assert not site.reaches(site.db_ip) and not site.reaches(site.nat_ip)
        assert site.db.ask(site.web_ip) == "?"


def test_the_route_to_a_deleted_nat_gateway_is_a_blackhole(site):
    second, address = site.vpc.nat_gateway()
    site.vpc.route("0.0.0.0/0", GatewayId=site.vpc.gateway)
    site.vpc.route(f"{WORLD}/32", NatGatewayId=second)
    site.db.leaves_as(address)
    site.account.ec2.delete_nat_gateway(NatGatewayId=second)
    site.db.leaves_as("")
    assert not site.reaches(site.db_ip)


def test_ipv6_follows_the_routes(site):
    web, db, vpc = site.web, site.db, site.vpc
    fixed = site.router["external_gateway_info"]["external_fixed_ips"]
    [router] = [one["ip_address"] for one in fixed if ":" in one["ip_address"]]
    run("ip", "-n", site.world.namespace, "route", "add", str(vpc.ipv6), "via", router)
    wait_until(lambda: db.ask(web.ipv6) == "?", "the default group admits its members by IPv6")
    web.leaves_as(router, WORLD6)
    assert (site.reaches(web.ipv6), site.reaches(db.ipv6), db.ask(WORLD6)) == (True, False, "")
    vpc.route("::/0", EgressOnlyInternetGatewayId=vpc.egress_only_gateway())
    db.leaves_as(router, WORLD6)
    assert not site.reaches(db.ipv6)


def test_the_name_server_is_off_without_dns_support(site):
    for is_on in (True, False, True):
        site.account.ec2.modify_vpc_attribute(VpcId=site.vpc.id, EnableDnsSupport={"Value": is_on})
        query = f"timeout 5 nslookup {site.web.id}.demo.nova0.internal 10.0.2.1"
        wait_until(lambda query=query, is_on=is_on: (site.web.ip in site.db.ssh(query)) == is_on, f"DNS is {is_on}")


def test_a_subnet_without_a_router_is_private_too(site):
    """The subnets of the default VPC leave through their host until they need a router."""
    ec2 = site.account.ec2
    [default] = ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"]
    subnet = ec2.create_subnet(VpcId=default["VpcId"], CidrBlock="172.31.99.0/24")["Subnet"]["SubnetId"]
    table = ec2.create_route_table(VpcId=default["VpcId"])["RouteTable"]["RouteTableId"]
    ec2.associate_route_table(RouteTableId=table, SubnetId=subnet)
    guest, address = Guest(site, subnet), ec2.allocate_address()
    assert guest.ask(WORLD) in [host.address for host in site.lab.hosts.values()]
    nat = ec2.create_nat_gateway(SubnetId=default["SubnetId"], AllocationId=address["AllocationId"])["NatGateway"]
    guest.leaves_as("")
    ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", NatGatewayId=nat["NatGatewayId"])
    guest.leaves_as(address["PublicIp"])
