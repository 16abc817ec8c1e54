"""Stop nova0 on this machine. Guests and networks keep running.

Use `nova0 up` to resume. To remove a joined machine from its cluster, use `nova0 leave`. To destroy the whole cloud,
run `nova0 destroy` on the controller.

Replicated and other self-fenced servers lose their power unless nova0 is back within `self_fence_s`, by default 30 s.
With --suspend-evacuation they keep running, but nothing evacuates them until nova0 runs here again.

Example:
    $ sudo nova0 down
    nova0 is stopped; 3 guests are unaffected; any ports exposed on this host are closed. Run `nova0 up` to resume
"""

import argparse

from nova0.cli import machine_status

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--quiet", action="store_true", help="print nothing when there was nothing to do")
    parser.add_argument(
        "--suspend-evacuation", action="store_true", help="keep self-fenced servers running while nova0 is stopped"
    )
    parser.add_argument("--keep-guests", action="store_true", help=argparse.SUPPRESS)  # of earlier versions
    parser.add_argument("--purge", action="store_true", help=argparse.SUPPRESS)


@machine_status.as_json
def run(args: argparse.Namespace) -> int:
    if args.purge or args.keep_guests:
        from nova0.cli import compat

        return compat.down(args)
    from nova0.cli.cluster import take_down

    return take_down.down(args)
