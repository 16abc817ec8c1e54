"""List the nodes of the cluster, as seen from this machine.

A node is a nova0 process, named HOST/PROCESS. The command works on any cluster member, even while the controller is
down. `nova0 agents describe` lists the RPC methods.

Example:
    $ nova0 agents
    NODE             STATUS  TOPICS            ADDRESS          SEEN
    lab1/controller  up      conductor images  10.0.0.11:40123  0.4 s
    lab2/host        down    compute network   10.0.0.12:40551  9.2 s
        stopped (reported by lab1)
    (hidden columns: ROLES, VERSION; add `| cat` to show all)

If a node offers an RPC topic that its certificate does not allow, the DETAIL column shows the problem and the fix.
The node receives no calls for that topic.
"""

import argparse

from nova0.cli.output import Result, Rows, age

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.machine import mesh_door

    with mesh_door.local_node(args) as node:
        members = sorted(node.members(), key=lambda member: member["node"])
    rows = [
        [
            member["node"],
            member["status"],
            " ".join(member["roles"]),
            " ".join(member["topics"]),
            member["address"],
            member["version"],
            age(member["beat_age_s"]),
            member.get("detail") or "",
        ]
        for member in members
    ]
    columns = ["NODE", "STATUS", "ROLES", "TOPICS", "ADDRESS", "VERSION", "SEEN", "DETAIL"]
    return Result(members, Rows(columns, rows, least=["ROLES", "VERSION", "TOPICS", "SEEN"], below="DETAIL"))
