"""List the hosts with their measured CPU and memory use, and their free disk space.

The command measures the hosts for one second. With --json, it also prints their allocations and volume pools. It
requires the admin role.

With --pci, it lists the candidates for PCI passthrough instead: GPUs, accelerators, devices that are bound to vfio-pci
or that match `[pci] device_spec`, and the other members of their IOMMU groups.

Example:
    $ nova0 hosts
    HOST  STATE  CPU          MEMORY           FREE DISK       SERVERS  VOLUMES  ADDRESS
    lab1  up     12 % of 8    5.1 of 15.6 GiB  180 of 234 GiB  3        1        192.168.1.11
    $ nova0 hosts --pci
    HOST  ADDRESS       ID         GROUP  ALIAS  STATUS
    lab1  0000:01:00.0  10de:2204  14     gpu    free
    lab1  0000:01:00.1  10de:1aef  14     gpu    free
"""

import argparse
from typing import Any

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--pci", action="store_true", help="list the candidates for PCI passthrough")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.operations import moving

    hosts = moving.administrator(args).get("nova0", "/hosts", measure="false" if args.pci else "true")["hosts"]
    if args.pci:
        return _pci_devices(hosts)
    rows = []
    for host in hosts:
        is_measured = host["cpu_percent"] is not None
        cpu = f"{host['cpu_percent']:.0f} %" if is_measured else "?"
        memory = f"{host['memory_used_mb'] / 1024:.1f}" if is_measured else "?"
        rows.append(
            [
                host["name"],
                host["state"] + (", disabled" if host["status"] == "disabled" else ""),
                f"{cpu} of {host['cpus']}",
                f"{memory} of {host['memory_mb'] / 1024:.1f} GiB",
                f"{host['disk_free_gb']} of {host['disk_gb']} GiB",
                host["servers"],
                sum(pool["volumes"] for pool in host["pools"]),
                host["address"],
            ]
        )
    columns = ["HOST", "STATE", "CPU", "MEMORY", "FREE DISK", "SERVERS", "VOLUMES", "ADDRESS"]
    empty = "no hosts: add one with `nova0 token`"
    return Result(hosts, Rows(columns, rows, empty=empty, least=["ADDRESS", "VOLUMES"]))


def _pci_devices(hosts: list[dict[str, Any]]) -> Result:
    devices = [{"host": host["name"]} | one for host in hosts for one in host.get("pci_devices", ())]
    rows = [
        [
            one["host"],
            one["address"],
            f"{one['vendor_id']}:{one['product_id']}",
            one["iommu_group"],
            one["alias"],
            "; ".join(filter(None, [one["server"] and f"used by {one['server']}", one["problem"]])) or "free",
        ]
        for one in devices
    ]
    columns = ["HOST", "ADDRESS", "ID", "GROUP", "ALIAS", "STATUS"]
    return Result(devices, Rows(columns, rows, empty="no host reports a candidate for PCI passthrough", below="STATUS"))
