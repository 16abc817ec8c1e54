"""List the bare-metal nodes of this machine's agent.

Example:
    $ sudo nova0 node list
    NAME      CLASS                   STATE      POWER  SERVER
    rack1-01  CUSTOM_BAREMETAL_SMALL  active     on     0d6f2a51-7c1e-4b8e-9a39-0f6c1b1f0c11
    rack1-02  CUSTOM_BAREMETAL_SMALL  available  off
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import nodes

    found = nodes.call(args, "nodes")
    rows = [
        [n["name"], n["resource_class"], n["state"], "on" if n["powered_on"] else "off", n["server"] or "", n["error"]]
        for n in found
    ]
    columns = ["NAME", "CLASS", "STATE", "POWER", "SERVER", "ERROR"]
    empty = "no nodes are enrolled: see `nova0 node add --help`"
    return Result(found, Rows(columns, rows, below="ERROR", empty=empty))
