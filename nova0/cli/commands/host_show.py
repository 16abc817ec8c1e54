"""Show a host's state, drivers, use, allocations and volume pools. It requires the admin role.

Example:
    $ nova0 host show lab1
"""

import argparse

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", metavar="HOST", help="host name")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import near
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving

    hosts = {one["name"]: one for one in moving.administrator(args).get("nova0", "/hosts", measure="true")["hosts"]}
    if not (host := hosts.get(args.host)):
        raise Failure(f"no host {args.host!r}: {near.instead(args.host, list(hosts))}")
    keys = ("name", "address", "state", "status", "disabled_reason", "virt_type")
    fields = [(key.replace("_", " "), host[key]) for key in keys]
    if host.get("drivers"):
        fields.append(("drivers", ", ".join(host["drivers"])))
    if host["cpu_percent"] is not None:
        fields.append(("CPU use", "{cpu_percent:.0f} % of {cpus}".format(**host)))
        fields.append(("memory use", "{memory_used_mb} of {memory_mb} MiB".format(**host)))
    fields += [("free disk", "{disk_free_gb} of {disk_gb} GiB".format(**host)), ("servers", str(host["servers"]))]
    for key in ("allocated", "allocatable"):
        fields.append((key, "{vcpus} vCPUs, {memory_mb} MiB of memory, {disk_gb} GiB of disk".format(**host[key])))
    fields += [("pool", "{name}: {free_gb} of {total_gb} GiB free".format(**one)) for one in host["pools"]]
    return Result(host, Fields(fields))
