"""Show or change the allocation ratios of hosts.

A ratio is the amount that servers may be given for each CPU, MiB or GiB of a host. A new ratio applies to the next
server, needs no restart, and does not affect existing servers. It overrides the configuration files and the host's
aggregates, until "default" restores the configured value.

More vCPUs than CPUs only make busy guests slower. With a ratio above 1 for memory or disk, guests are killed or stop
when they really use more than the host has. This command requires the admin role.

Example:
    $ nova0 host ratios lab1 --cpu 16
    HOST  RESOURCE  RATIO  CONFIGURED  ALLOCATED
    lab1  cpu       16     4           8 of 32 vCPUs
    lab1  memory    1      1           4096 of 15360 MiB
    lab1  disk      1      1           80 of 234 GiB
    $ nova0 host ratios lab1 --cpu default
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result, Rows

JSON = True
_UNITS = {"cpu": "vCPUs", "memory": "MiB", "disk": "GiB"}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", nargs="?", metavar="HOST", help="host name (default: show all hosts)")
    for name in _UNITS:
        text = f"{name.replace('cpu', 'CPU')} ratio, or default"
        parser.add_argument(f"--{name}", type=_ratio, default=argparse.SUPPRESS, metavar="RATIO", help=text)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving

    wanted = {name: getattr(args, name) for name in _UNITS if name in args}
    if wanted and args.host is None:
        raise Failure("name the host whose ratios you want to change: see `nova0 hosts`", code=2)
    cloud = moving.administrator(args)
    if args.host is not None:
        moving.service_of(cloud, args.host)  # It suggests a name if the host is unknown.
    if wanted:
        hosts = [cloud.ask("PUT", "nova0", f"/allocation-ratios/{args.host}", json=wanted).json()["allocation_ratios"]]
    else:
        listed = cloud.get("nova0", "/allocation-ratios")["allocation_ratios"]
        hosts = [one for one in listed if args.host in (None, one["host"])]
    rows = [
        [
            host["host"],
            name,
            f"{host[name]['ratio']:g}",
            f"{host[name]['configured']:g}",
            f"{host[name]['allocated']} of {host[name]['allocatable']} {unit}",
        ]
        for host in hosts
        for name, unit in _UNITS.items()
    ]
    empty = "no hosts: see `nova0 token`"
    return Result(hosts, Rows(["HOST", "RESOURCE", "RATIO", "CONFIGURED", "ALLOCATED"], rows, empty=empty))


def _ratio(text: str) -> float | None:
    return None if text == "default" else number.real(0.01, 1_000_000)(text)
