"""Enrol a bare-metal machine with this machine's agent, or update its address and credentials.

The agent must run a bare-metal driver. Enrolling only reads from the machine: it changes neither its power nor its
disks. The first server that is scheduled to the node overwrites a disk. The password is asked for on the terminal, or
read from standard input.

Example:
    $ sudo nova0 node add rack1-01 https://10.0.0.21/redfish/v1/Systems/1 --class small --username admin
    Password:
    node rack1-01 is available; flavors request it with resources:CUSTOM_BAREMETAL_SMALL=1
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the node")
    parser.add_argument("url", metavar="URL", help="URL of the Redfish system or of the Ironic node")
    parser.add_argument(
        "--class", dest="node_class", metavar="CLASS", required=True, help="kind of hardware, which flavors request"
    )
    parser.add_argument("--username", default="", help="user of the BMC or of Ironic")
    trust = parser.add_mutually_exclusive_group()
    trust.add_argument("--ca-file", metavar="FILE", help="certificates with which TLS connections are verified")
    trust.add_argument("--insecure", action="store_true", help="do not verify the TLS certificate")
    parser.add_argument("--mac", help="MAC address of the NIC on the provider network (default: the only NIC)")
    parser.add_argument("--ramdisk-address", metavar="IP/LENGTH", help="address of the deploy ramdisk (default: DHCP)")
    parser.add_argument("--ramdisk-gateway", metavar="IP", help="default gateway for --ramdisk-address")


def run(args: argparse.Namespace) -> Result:
    import os
    import sys
    from getpass import getpass

    import msgspec

    from nova0.cli.cluster import nodes
    from nova0.cli.failure import Failure
    from nova0.objects.nodes import CLASS_PREFIX, Enrolment

    if args.ramdisk_gateway and not args.ramdisk_address:
        raise Failure("--ramdisk-gateway needs --ramdisk-address", code=2)
    if "@" in args.url:
        raise Failure("the URL must not contain credentials: use --username", code=2)
    if args.ca_file and not os.path.isfile(args.ca_file):
        raise Failure(f"--ca-file: {args.ca_file} is not a file", code=2)
    password = ""
    if args.username:
        password = getpass() if sys.stdin.isatty() else sys.stdin.readline().rstrip("\r\n")
    enrolment = {
        "name": args.name,
        "url": args.url,
        "resource_class": CLASS_PREFIX + args.node_class.upper().replace("-", "_").removeprefix(CLASS_PREFIX),
        "username": args.username,
        "password": password,
        "ca_file": os.path.abspath(args.ca_file) if args.ca_file else "",
        "insecure": args.insecure,
        "mac": args.mac,
        "ramdisk_address": args.ramdisk_address,
        "ramdisk_gateway": args.ramdisk_gateway,
    }
    try:
        msgspec.convert(enrolment, Enrolment)
    except msgspec.ValidationError as error:
        field = str(error).rpartition("$.")[2].strip("`").replace("_", " ")
        raise Failure(f"the {field} is not valid: see `nova0 node add --help`", code=2) from None
    node = nodes.call(args, "add_node", enrolment=enrolment)
    return Result(
        node, f"node {node['name']} is {node['state']}; flavors request it with resources:{node['resource_class']}=1"
    )
