"""Join this machine to a cluster with a token, and start its agents.

Get the token from `nova0 up` or `nova0 token` on the controller. The command reads it from standard input or prompts
for it, because command-line arguments are visible to all local users. No secret is sent until the controller's identity
has been verified against the token.

Example:
    $ sudo nova0 join - --daemon <<< lQGsYzc4...
    this host is up after 1.9 s: `nova0 agents` lists the cluster's nodes
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("token", metavar="-", nargs="?", default="-", help="read the token from standard input")
    parser.add_argument("--token-file", metavar="FILE", help="read the token from this file")
    parser.add_argument(
        "--controller",
        action="append",
        default=[],
        metavar="HOST[:PORT]",
        help="controller address, if different from the address in the token (repeatable)",
    )
    parser.add_argument("--daemon", action="store_true", help="run in the background, and return when ready")
    parser.add_argument("--host", metavar="NAME", help="name of this machine in the cluster (default: its host name)")
    parser.add_argument(
        "--driver", metavar="NAME", help="virt driver: auto (libvirt), fake, a plugin's name, or package.module:Class"
    )
    parser.add_argument("--fake", action="store_true", help="simulate servers; needs neither root nor libvirt")


def run(args: argparse.Namespace) -> int:
    import time
    from pathlib import Path

    from nova0.cli.cluster import bring_up, host_names, joining_token, leaving, membership
    from nova0.cli.failure import Failure
    from nova0.cli.machine import processes, role, settings
    from nova0.cli.machine.role import Role

    driver = "fake" if args.fake else args.driver
    conf = settings.load(args, {"host": args.host, "compute_driver": driver})
    host_names.refuse_bad(args.host, conf)
    token = joining_token.read(args.token, args.token_file)
    doors = membership.doors(token, args.controller)
    began = time.monotonic()
    state_path = Path(conf.state_path)
    if processes.holder(state_path, "up") is not None:
        raise Failure("nova0 is already running: run `nova0 down` first, or `nova0 leave` to leave the current cluster")
    role.make_state(state_path)
    leaving.refuse_if_leaving(state_path)
    environment = {
        "NOVA0_HOST": args.host,
        "NOVA0_COMPUTE_DRIVER": driver,
        "NOVA0_MESH__JOIN": ",".join(doors),
    }
    this = Role(runs=["host"], environment={name: value for name, value in environment.items() if value})
    membership.refuse_unfit(state_path, token)
    membership.join(token, doors)
    role.save(state_path, this)
    try:
        return bring_up.run(this, state_path, daemon=args.daemon, seeding=False, began=began)
    except Failure as failure:
        raise Failure(
            f"{failure.message}. This machine has joined the cluster: run `nova0 up` to start it"
        ) from failure
