"""Permanently revoke a machine's cluster key, or list evicted machines.

Reachable nodes disconnect the machine within seconds. An offline node applies the eviction before it serves that
machine again. HOST/user-NAME evicts only one user agent. To rejoin with a new key, run `nova0 token` on the controller,
then `nova0 down` and `nova0 join -` on the machine.

Run the command as root on a controller to use its signing key. With an operator key (`nova0 operator create`), it works
on any cluster member, even while no controller is up.

Eviction does not fence the machine: its servers show UNKNOWN and may still be running. Power it off, then run
`nova0 fence HOST` to unblock the operations that wait for it.

Example:
    $ sudo nova0 evict lab2 --reason stolen
    Permanently evict lab2 from the cluster? [y/N] y
    lab2 is evicted. Its servers may still be running: power it off, then run `nova0 fence lab2`
    $ nova0 evict --list
    NAME  BY    WHEN  REASON  KEY
    lab2  lab1  5 s   stolen  1a241773a9ce
"""

import argparse

from nova0.cli.output import Result, Rows, age

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "host", nargs="?", metavar="HOST", help="host name as shown by `nova0 agents`, or HOST/user-NAME"
    )
    parser.add_argument("--list", action="store_true", help="list evictions")
    parser.add_argument(
        "--reason", default="", metavar="TEXT", help="reason, visible on all machines including the evicted one"
    )
    parser.add_argument("--key", metavar="FILE", help="use this operator key instead of the controller's signing key")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--force", action="store_true", help="allow evicting the only running controller")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.asking import confirm
    from nova0.cli.cluster import authority
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door

    if args.list:
        import time

        with mesh_door.local_node(args) as node:
            rows = node.ask("tombstones")
        table = Rows(
            ["NAME", "BY", "WHEN", "REASON", "KEY"],
            [[r["name"], r["by"], age(max(0.0, time.time() - r["at"])), r["reason"], r["key"][:12]] for r in rows],
            empty="no evicted hosts",
            least=["KEY", "BY"],
            below="REASON",
        )
        return Result(rows, table)
    if not args.host:
        raise Failure("specify a host (see `nova0 agents`) or --list", code=2)
    with mesh_door.local_node(args) as node:
        signer = authority.find(args, args.key, node)
        found = node.ask("key_of", name=args.host)
        if found["last_controller"] and not args.force:
            raise Failure(f"{args.host} is the only controller that is up: join another first, or use --force")
        confirm(f"Permanently evict {args.host} from the cluster?", args.yes)
        rows = node.ask("evict", tombstone=signer.tombstone(found, args.host, args.reason))

    def print_text() -> None:
        if not rows:
            print(f"{args.host} is already evicted")
        elif "/" in args.host:
            print(f"{args.host} is evicted")
        else:
            print(
                f"{args.host} is evicted. Its servers may still be running: power it off, then run `nova0 fence "
                f"{args.host}`"
            )

    return Result(rows, print_text)
