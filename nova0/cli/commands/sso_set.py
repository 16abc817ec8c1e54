"""Enable or disable an identity provider, or set how soon access ends.

To change the connection settings, run `nova0 sso add` or `nova0 ldap add` again. See docs/how-to/group-roles.md.

Example:
    $ nova0 sso set school --check-interval 1m --authorization-ttl 3d
    provider school is updated
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")
    state = parser.add_mutually_exclusive_group()
    state.add_argument("--enable", action="store_true", help="allow sign-ins again")
    state.add_argument("--disable", action="store_true", help="suspend all users of the provider")
    parser.add_argument(
        "--check-interval", type=number.duration, metavar="DURATION", help="time between two checks (initially 5m)"
    )
    parser.add_argument(
        "--authorization-ttl",
        type=number.duration,
        metavar="DURATION",
        help="time for which access lasts without a confirmation by the provider (initially 8h)",
    )
    parser.add_argument(
        "--max-session-age",
        type=lambda text: 0 if text == "never" else number.duration(text),
        metavar="DURATION",
        help="time after which an OpenID Connect user must sign in again, such as 30d (initially never)",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    minutes, rest = divmod(args.authorization_ttl or 0, 60)
    if rest:
        raise Failure("--authorization-ttl must be a whole number of minutes", code=2)
    given = {"check_interval": args.check_interval, "authorization_ttl": minutes}
    wanted = {key: value for key, value in given.items() if value}
    if args.max_session_age is not None:
        wanted["max_session_age"] = args.max_session_age or None
    if args.enable or args.disable:
        wanted["enabled"] = args.enable
    if not wanted:
        raise Failure("nothing to change: see `nova0 sso set --help`", code=2)
    answer = providers.administrator(args).ask(
        "PATCH", "identity", providers.path(args.name), json={"provider": wanted}
    )
    return Result(answer.json()["provider"], f"provider {args.name} is updated")
