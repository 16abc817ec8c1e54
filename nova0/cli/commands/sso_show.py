"""Show the settings and the state of an identity provider.

Example:
    $ nova0 sso show school
"""

import argparse

from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import providers

    found = providers.administrator(args).get("identity", providers.path(args.name))["provider"]
    fields = {
        "name": found["id"],
        "type": found["kind"],
        "domain": found["domain"],
        "status": providers.status(found),
        "error": found["error"],
        "users": f"{found['active_users']} active of {found['users']}",
        "last check": found["checked_at"],
        "check interval": f"{found['check_interval']} s",
        "authorization TTL": f"{found['authorization_ttl']} min",
        "max session age": (age := found.get("max_session_age")) and f"{age} s",
        "issuer": found["kind"] == "oidc" and found["issuer"],
    }
    for key, value in found["settings"].items():
        text = " ".join(map(str, value)) if isinstance(value, list) else value
        fields[key.replace("_", " ")] = "(PEM; see --json)" if "-----BEGIN" in str(text) else text
    return Result(found, Fields(fields.items()))
