"""List the hosts with their measured CPU and memory use, and their free disk space.

The command measures the hosts for one second. With --json, it also prints their allocations and volume pools. It
requires the admin role.

Example:
    $ nova0 hosts
    HOST  STATE  CPU          MEMORY           FREE DISK       SERVERS  VOLUMES  ADDRESS
    lab1  up     12 % of 8    5.1 of 15.6 GiB  180 of 234 GiB  3        1        192.168.1.11
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.operations import moving
    from nova0.cli.output import show_json, show_table

    hosts = moving.administrator(args).get("nova0", "/hosts")["hosts"]
    if args.json:
        show_json(hosts)
        return 0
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
    show_table(columns, rows, empty="no hosts: add one with `nova0 token`", least=["ADDRESS", "VOLUMES"])
    return 0
