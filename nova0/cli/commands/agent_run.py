"""Run the controller, the host process or a custom agent in the foreground.

`controller` (database, conductor, API) and `host` (this machine's agents) are the two processes that `nova0 up` starts
and supervises. A Python file must define a class with a `Surface` (an RPC interface), which is served on the mesh while
the command runs. SIGTERM and Ctrl-C shut it down cleanly.

Example:
    $ nova0 agent run controller --config-file /etc/nova0/nova0.conf
    $ nova0 agent run ./mine.py
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("what", metavar="controller|host|FILE.py", help="which agents to run")
    parser.add_argument("--host", help="name of this machine in the cluster")


def run(args: argparse.Namespace) -> int:
    from nova0.system import monkey

    monkey.patch_all()  # before anything that opens a socket: this process is the agents'

    from nova0.cli.cluster import host_names
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings

    conf = settings.load(args, {"host": args.host})
    host_names.refuse_bad(args.host, conf)
    if args.what.endswith(".py"):
        from nova0.cli.cluster.own_agent import run_file

        return run_file(args.what, args)
    if args.what not in ("controller", "host"):
        raise Failure(f"there is no agent {args.what!r}: specify controller, host, or a file ending in .py", code=2)
    from nova0.processes import lifecycle

    return lifecycle.run(args.what)
