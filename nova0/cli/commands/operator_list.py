"""List the operators created on this controller.

Example:
    $ sudo nova0 operator list
    NAME  STATE    KEY
    ann   active   8ff9da0fb22c
    bob   revoked  0c64b6a3e1d2
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import authority
    from nova0.mesh.trust import operators
    from nova0.mesh.trust.tombstones import Tombstones

    me = authority.controller(args)
    out = Tombstones(me)
    rows = [
        {"name": c.host, "state": "revoked" if out.is_out(c.key) else "may act", "key": c.key.hex()}
        for c in operators.known(me)
    ]
    cells = [[row["name"], "revoked" if row["state"] == "revoked" else "active", row["key"][:12]] for row in rows]
    empty = "no operators: create one with `nova0 operator create NAME`"
    return Result(rows, Rows(["NAME", "STATE", "KEY"], cells, empty=empty))
