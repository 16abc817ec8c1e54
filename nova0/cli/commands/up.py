"""Start the cloud: the controller and this machine's agents.

The first run creates the cluster keys, an image (tiny), a network on a free private range (private), a key pair (nova0)
and security group rules for SSH and ping. It adds the entries nova0 and nova0-admin to your clouds.yaml, and prints the
API address, a join command for a second machine and the startup time. Later runs, including after a reboot, resume this
machine's role: a joined host starts only its agents.

A new cloud also allows the well-known registries (`nova0 registry list`), lets OCI containers share the CPUs (`nova0
host app-cpus`), and gives the project demo quotas for 100 servers (`nova0 quota`).

In the foreground, Ctrl-C stops the agents, and guests keep running. The API listens on loopback until you use --public.

--fake --ephemeral starts a temporary cloud for testing API clients. It uses a free port and a separate clouds.yaml, so
it does not affect your files or other clouds. It supports resets and fault injection. It is removed when this command
or its parent process exits or, with --daemon, when the daemon is terminated. Its credentials are random, unless you set
NOVA0_EPHEMERAL_DEMO_PASSWORD, NOVA0_EPHEMERAL_ADMIN_PASSWORD, or NOVA0_EPHEMERAL_ACCESS_KEY and
NOVA0_EPHEMERAL_SECRET_KEY.

Example:
    $ sudo nova0 up --daemon
    the KVM test timed out; emulating
    nova0 is up after 9.1 s: http://127.0.0.1:8774
    second host: nova0 join - <<< lQGsYzc4...
    $ nova0 up --fake --port 18774     # no root, no libvirt: simulated servers
    $ nova0 up --fake --ephemeral --port 0 --json
"""

import argparse
import os

from nova0.cli import machine_status, number
from nova0.cli.failure import Failure
from nova0.cli.output import Result


def _host_count(text: str) -> int:
    from nova0.testing.cloud import MAX_HOSTS

    return number.whole(1, MAX_HOSTS)(text)


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--daemon", action="store_true", help="run in the background, and return when ready")
    parser.add_argument("--fake", action="store_true", help="simulate servers; needs neither root nor libvirt")
    parser.add_argument(
        "--driver", metavar="NAME", help="virt driver: auto (libvirt), fake, a plugin's name, or package.module:Class"
    )
    parser.add_argument("--public", metavar="ADDR", help="serve the API on this address, with TLS")
    parser.add_argument(
        "--vip", metavar="ADDRESS", help="serve the API on this virtual IP, which follows the leading controller"
    )
    parser.add_argument(
        "--ephemeral", action="store_true", help="with --fake: start a temporary test cloud that is removed on exit"
    )
    parser.add_argument(
        "--hosts",
        type=_host_count,
        metavar="N",
        help="with --ephemeral: number of simulated hosts (default: 1)",
    )
    parser.add_argument(
        "--external-network",
        action=argparse.BooleanOptionalAction,
        help="with --ephemeral: create the external network `public` and a router (default: yes)",
    )
    parser.add_argument(
        "--listen",
        metavar="ADDR",
        help="with --ephemeral: serve plain HTTP on this IPv4 address, under any host name (default: loopback only)",
    )
    parser.add_argument("--json", action="store_true", help="with --daemon or --ephemeral: print JSON")
    parser.add_argument(
        "--port",
        type=number.whole(0, 65535),
        metavar="N",
        help="API port (default: 8774); with --ephemeral, 0 selects a free port",
    )
    parser.add_argument("--host", metavar="NAME", help="name of this machine in the cluster")
    parser.add_argument(
        "--join",
        action="append",
        metavar="HOST[:PORT]",
        help="address of a peer that multicast discovery cannot find (repeatable)",
    )
    parser.add_argument("--no-host", action="store_true", help="run only the controller here")
    parser.add_argument(
        "--new-store",
        action="store_true",
        help="if the database is lost, set aside what remains and start with an empty one (guests are not affected)",
    )
    parser.add_argument(
        "--this-store",
        action="store_true",
        help="use the existing database even if it is not the one this cloud last used; then run `nova0 store accept`",
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument(
        "--no-seed",
        action="store_true",
        help="do not create the default image, network, key pair, security group rules and settings",
    )


def run(args: argparse.Namespace) -> Result | int:
    if args.ephemeral:
        from nova0.cli.ephemeral import up

        return up.up(args)
    if args.external_network is not None:
        raise Failure("--external-network and --no-external-network require --ephemeral", code=2)
    if args.json and not args.daemon:
        raise Failure("--json requires --ephemeral or --daemon", code=2)
    if args.port == 0 or args.hosts:
        raise Failure(f"{'--hosts' if args.hosts else '--port 0'} requires --ephemeral", code=2)
    if args.listen is not None:
        raise Failure("--listen requires --ephemeral: use --public for a lasting cloud", code=2)
    from nova0.testing import credentials

    if chosen := [name for name in credentials.VARIABLES if name in os.environ]:
        raise Failure(
            f"only a test cloud accepts chosen credentials: unset {', '.join(chosen)}, or add --fake --ephemeral",
            code=2,
        )
    from nova0.cli.cluster import bring_up

    return machine_status.as_json(bring_up.up)(args)
