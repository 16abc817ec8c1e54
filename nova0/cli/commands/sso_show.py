"""Show the settings and the state of an identity provider.

Example:
    $ nova0 sso show school
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import providers
    from nova0.cli.output import show_fields, show_json

    found = providers.administrator(args).get("identity", providers.path(args.name))["provider"]
    if args.json:
        show_json(found)
        return 0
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
    show_fields(fields.items())
    return 0
