"""List the OpenID Connect providers and LDAP directories.

Example:
    $ nova0 sso list
    NAME    TYPE  DOMAIN  ACTIVE USERS  STATUS
    school  ldap  school  412           ok
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers

    found = providers.administrator(args).get("identity", providers.PROVIDERS)["providers"]
    rows = [
        [one["id"], one["kind"], one["domain"], one["active_users"], providers.status(one), one["error"]]
        for one in found
    ]
    empty = "no identity providers: add one with `nova0 sso add NAME` or `nova0 ldap add NAME`"
    columns = ["NAME", "TYPE", "DOMAIN", "ACTIVE USERS", "STATUS", "ERROR"]
    return Result(found, Rows(columns, rows, empty, below="ERROR"))
