"""Sign in to a cloud with single sign-on, and add it to your clouds.yaml.

With an OpenID Connect provider, you confirm a code in a browser on any device. With an LDAP directory, you enter your
password. The entry contains an application credential for one project, which the next login replaces. It stops working
when it expires, or when the provider no longer confirms you.

Example:
    $ nova0 login https://cloud.example.org:8774
    open https://id.example.org/device and enter or confirm the code WDJB-MJHT
    signed in as ada to the project lab until 2027-01-31
    added the cloud nova0 to /home/ada/.config/openstack/clouds.yaml: try `OS_CLOUD=nova0 nova0 ps`
"""

import argparse

from nova0.cli.number import whole
from nova0.cli.output import Result, reserved_for_json

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", metavar="URL", help="address of the cloud's web UI")
    parser.add_argument("--provider", metavar="NAME", help="identity provider (default: ask if there are several)")
    parser.add_argument("--project", metavar="PROJECT", help="project's name or ID (default: ask if there are several)")
    parser.add_argument("--user", metavar="NAME", help="your name in an LDAP directory (default: ask)")
    parser.add_argument(
        "--name", default="nova0", metavar="NAME", help="name of the clouds.yaml entry (default: nova0)"
    )
    parser.add_argument("--ca-file", metavar="FILE", help="CA of the cloud, if this machine does not trust it")
    parser.add_argument("--days", type=whole(1, 365), default=30, metavar="N", help="lifetime in days (default: 30)")


def run(args: argparse.Namespace) -> Result:
    import shlex

    from nova0.cli.cloud.login import Login
    from nova0.cli.machine import settings

    login = Login(args.url, args.name, args.ca_file, settings.state_path(args))
    with reserved_for_json(args):
        login.authenticate(args.provider, args.user)
        login.choose_project(args.project)
        until = login.save(args.days)
    entry = {"cloud": args.name, "file": login.path, "expires_at": f"{until:%Y-%m-%dT%H:%M:%SZ}"}

    def print_text() -> None:
        print(f"signed in as {login.user_name} to the project {login.project_name} until {until:%Y-%m-%d}")
        print(f"added the cloud {args.name} to {login.path}: try `OS_CLOUD={shlex.quote(args.name)} nova0 ps`")

    return Result(entry | {"user": login.user_name, "project": login.project_name}, print_text)
