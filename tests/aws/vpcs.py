"""Builds the usual VPC with an EC2 client."""

from ipaddress import IPv6Network


def where(name, *values):
    return [{"Name": name, "Values": list(values)}]


class Vpc:
    """The subnet `public` is 10.0.1.0/24 and routes to the internet gateway. `private` is 10.0.2.0/24."""

    def __init__(self, ec2, ipv6=False):
        vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16", AmazonProvidedIpv6CidrBlock=ipv6)["Vpc"]
        self.ec2, self.id = ec2, vpc["VpcId"]
        self.ipv6 = IPv6Network(vpc["Ipv6CidrBlockAssociationSet"][0]["Ipv6CidrBlock"]) if ipv6 else None
        self.gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
        ec2.attach_internet_gateway(InternetGatewayId=self.gateway, VpcId=self.id)
        self.public, self.private = self.subnet(1), self.subnet(2)
        self.public_table, self.private_table = self._table(), self._table()
        ec2.associate_route_table(RouteTableId=self.public_table, SubnetId=self.public)
        self._association = ec2.associate_route_table(RouteTableId=self.private_table, SubnetId=self.private)[
            "AssociationId"
        ]
        for destination in ("0.0.0.0/0", "::/0") if ipv6 else ("0.0.0.0/0",):
            self.route(destination, self.public_table, GatewayId=self.gateway)

    def subnet(self, number):
        more = {"Ipv6CidrBlock": f"{self.ipv6[number << 64]}/64"} if self.ipv6 else {}
        id = self.ec2.create_subnet(VpcId=self.id, CidrBlock=f"10.0.{number}.0/24", **more)["Subnet"]["SubnetId"]
        self.ec2.modify_subnet_attribute(SubnetId=id, AssignIpv6AddressOnCreation={"Value": bool(more)})
        return id

    def route(self, destination, table=None, **target):
        member = "DestinationIpv6CidrBlock" if ":" in destination else "DestinationCidrBlock"
        self.ec2.create_route(RouteTableId=table or self.private_table, **{member: destination}, **target)

    def reset_private_table(self):
        self.private_table = self._table()
        result = self.ec2.replace_route_table_association(
            AssociationId=self._association, RouteTableId=self.private_table
        )
        self._association = result["NewAssociationId"]

    def nat_gateway(self):
        """Create a NAT gateway in the public subnet, and return its ID and its public address."""
        address = self.ec2.allocate_address()
        gateway = self.ec2.create_nat_gateway(SubnetId=self.public, AllocationId=address["AllocationId"])["NatGateway"]
        return gateway["NatGatewayId"], address["PublicIp"]

    def egress_only_gateway(self):
        gateway = self.ec2.create_egress_only_internet_gateway(VpcId=self.id)["EgressOnlyInternetGateway"]
        return gateway["EgressOnlyInternetGatewayId"]

    def default_group(self):
        filters = where("vpc-id", self.id) + where("group-name", "default")
        return self.ec2.describe_security_groups(Filters=filters)["SecurityGroups"][0]

    def _table(self):
        return self.ec2.create_route_table(VpcId=self.id)["RouteTable"]["RouteTableId"]
