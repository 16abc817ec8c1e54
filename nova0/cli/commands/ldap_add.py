"""Let the users of an LDAP directory or Active Directory sign in.

The command tests the settings, and imports the users and groups into the domain NAME. Run it again to change settings:
an omitted option keeps its value, and '' restores the default. `nova0 sso` manages the directory afterwards.
See docs/how-to/ldap.md.

Example:
    $ nova0 ldap add school --url ldaps://dc1.example.org --base-dn dc=example,dc=org --bind-dn nova0@example.org
    directory school (ad): 412 of 415 users are active, with 23 groups
"""

import argparse
import sys

from nova0.cli.output import Result, counted

JSON = True
TYPES = ("openldap", "ad", "freeipa", "389ds", "lldap", "authentik")
_OVERRIDES = {
    "user_base_dn": "subtree that contains the users",
    "group_base_dn": "subtree that contains the groups",
    "user_filter": "admit only the users who also match this filter",
    "group_filter": "import only the groups that also match this filter",
    "name_attribute": "name with which a user signs in",
    "id_attribute": "permanent ID of users and groups; a change creates new accounts",
    "email_attribute": "email address of a user",
    "group_name_attribute": "name of a group",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider and of its domain")
    parser.add_argument(
        "--url", action="append", help="ldaps://HOST, or ldap://HOST for StartTLS; repeat it for each replica"
    )
    parser.add_argument("--base-dn", metavar="DN", help="root of the directory, such as dc=example,dc=org")
    parser.add_argument("--bind-dn", metavar="DN", help="account that searches the directory (default: anonymous)")
    parser.add_argument(
        "--password-file", metavar="FILE", help="file with that account's password (default: a prompt, or stdin)"
    )
    security = parser.add_mutually_exclusive_group()
    security.add_argument("--ca-file", metavar="FILE", help="certificate of the servers' CA (default: system CAs)")
    security.add_argument(
        "--plain-text", action="store_true", help="send passwords without TLS; a later --url or --ca-file ends this"
    )
    parser.add_argument("--type", choices=TYPES, help="type of the server, which sets the defaults (default: detected)")
    for key, text in _OVERRIDES.items():
        parser.add_argument(f"--{key.replace('_', '-')}", metavar=key.rpartition("_")[2].upper(), help=text)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import credential_files
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    admin = providers.administrator(args)
    old = {one["id"]: one for one in admin.get("identity", providers.PROVIDERS)["providers"] if one["kind"] == "ldap"}
    wanted = old.get(args.name, {}).get("settings", {}) | _given(args)
    if not wanted.get("urls") or not wanted.get("base_dn"):
        raise Failure("a directory needs --url and --base-dn", code=2)
    if wanted.get("bind_dn") or args.password_file:
        wanted["password"] = credential_files.secret(args.password_file, f"Password of {wanted.get('bind_dn', '')}")
    path = f"{providers.path(args.name)}/ldap"
    answer = admin.ask("PUT", "identity", path, json={"ldap": wanted}, within_s=providers.CHECK_TIMEOUT_S)
    found = answer.json()["provider"]
    warnings = list(found["warnings"])
    if old.get(args.name, found)["issuer"] != found["issuer"]:
        warnings.append("The ID attribute has changed, so the earlier accounts and their rules do not apply.")
    for warning in warnings:
        print(f"warning: {warning}", file=sys.stderr)
    if found["error"]:
        Result(found).show(args.json)
        raise Failure(f"the settings of {args.name} are saved, but the import failed: {found['error']}")
    users = f"{found['active_users']} of {found['users']} users are active"
    return Result(
        found,
        f"directory {args.name} ({found['settings']['type']}): {users}, with {counted(found['groups'], 'group')}",
        f"users sign in with the domain {found['domain']} in the web UI, or OS_USER_DOMAIN_NAME={found['domain']}",
        f"give a group access with `nova0 sso-rule add GROUP --provider {args.name} --project PROJECT`",
    )


def _given(args: argparse.Namespace) -> dict[str, object]:
    from nova0.cli import credential_files

    given = {key: getattr(args, key) for key in ("base_dn", "bind_dn", "type", *_OVERRIDES)} | {"urls": args.url}
    given["ca_certificate"] = "" if args.plain_text else args.ca_file and credential_files.certificates(args.ca_file)
    if args.url or args.ca_file or args.plain_text:
        given["plain_text"] = args.plain_text
    return {key: value for key, value in given.items() if value is not None}
