"""Add an OpenID Connect provider, or change its settings.

The controller checks the provider's discovery document, keys and clock, and the client's credentials. For a new issuer
or client ID, the command reads the client secret from a prompt or standard input. Omitted settings keep their values.

Example:
    $ nova0 sso add school --issuer https://id.example.org/realms/school --client-id nova0
    Client secret:
    saved the provider school
    register this redirect address: https://cloud.example.org:8774/identity/v3/NOVA0-SSO/oidc/school/callback
    give its users access with `nova0 sso-rule add`
    some providers keep confirming removed users: run `nova0 sso set school --max-session-age 30d`
"""

import argparse
import sys

from nova0.cli.output import Result

JSON = True
_SETTINGS = (
    "issuer",
    "client_id",
    "scopes",
    "groups_claim",
    "name_claim",
    "audiences",
    "label",
    "auth_method",
    "device_auth_method",
)
_AUTH_METHODS = ("auto", "client_secret_basic", "client_secret_post")


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the provider, and of the domain for its users")
    parser.add_argument("--issuer", metavar="URL", help="issuer, exactly as the provider states it")
    parser.add_argument("--client-id", metavar="ID", help="ID of this cloud's client at the provider")
    secret = parser.add_mutually_exclusive_group()
    secret.add_argument("--secret-file", metavar="FILE", help="file with the client secret; - prompts or reads stdin")
    secret.add_argument("--public-client", action="store_true", help="use a client that has no secret")
    parser.add_argument("--ca-file", metavar="FILE", help="CA of the provider; '' selects the system's CAs")
    parser.add_argument(
        "--scopes",
        type=_words,
        metavar="LIST",
        help="comma-separated scopes to request (default: profile, email, groups and offline_access, if offered)",
    )
    parser.add_argument(
        "--groups-claim", metavar="CLAIM", help="claim with the groups, such as realm_access.roles (default: groups)"
    )
    parser.add_argument("--name-claim", metavar="CLAIM", help="claim with the user name (default: preferred_username)")
    parser.add_argument(
        "--audience",
        dest="audiences",
        type=_words,
        action="extend",
        metavar="LIST",
        help="other client IDs or audiences whose tokens the v3oidc methods may send; '' removes them",
    )
    parser.add_argument("--label", metavar="TEXT", help="name on the web UI's sign-in button (default: NAME)")
    parser.add_argument(
        "--auth-method",
        choices=_AUTH_METHODS,
        metavar="METHOD",
        help="how to send the secret: client_secret_basic, client_secret_post or auto (default: auto)",
    )
    parser.add_argument(
        "--device-auth-method",
        choices=(*_AUTH_METHODS, "none"),
        metavar="METHOD",
        help="like --auth-method, but for `nova0 login URL`; none omits the secret (default: auto)",
    )
    parser.add_argument("--verify-client", choices=("yes", "no"), help="test the client ID and secret (default: yes)")


def run(args: argparse.Namespace) -> Result:
    from urllib.parse import quote

    from nova0.cli import credential_files
    from nova0.cli.cloud import providers
    from nova0.cli.failure import Failure

    admin = providers.administrator(args)
    existing = admin.get("identity", providers.PROVIDERS)["providers"]
    old: dict[str, object] = next((one | one["settings"] for one in existing if one["id"] == args.name), {})
    wanted = {name: getattr(args, name) for name in _SETTINGS if getattr(args, name) is not None}
    client = {name: (old | wanted).get(name) for name in ("issuer", "client_id")}
    if not all(client.values()):
        raise Failure("a new provider needs --issuer and --client-id", code=2)
    if args.verify_client:
        wanted["verify_client"] = args.verify_client == "yes"
    if args.ca_file is not None:
        wanted["ca"] = args.ca_file and credential_files.certificates(args.ca_file)
    if args.public_client or args.secret_file or old | client != old:
        secret = "" if args.public_client else credential_files.secret(args.secret_file, "Client secret").strip()
        if not (secret or args.public_client):
            raise Failure("the client secret is empty: use --secret-file, or --public-client if there is none", code=2)
        wanted["client_secret"] = secret
    else:
        print("keeping the stored client secret; --secret-file replaces it", file=sys.stderr)
    path = f"/NOVA0-SSO/oidc/{quote(args.name, safe='')}"
    saved = admin.ask("PUT", "identity", path, json={"provider": wanted}, within_s=providers.CHECK_TIMEOUT_S).json()
    for warning in saved["warnings"]:
        print(f"warning: {warning}", file=sys.stderr)

    def print_text() -> None:
        print(f"saved the provider {args.name}")
        for uri in saved["redirect_uris"]:
            print(f"register this redirect address: {uri}")
        if not old:
            print("give its users access with `nova0 sso-rule add GROUP --project PROJECT`")
            print(
                f"some providers keep confirming removed users: run `nova0 sso set {args.name} --max-session-age 30d`"
            )

    return Result(saved, print_text)


def _words(text: str) -> list[str]:
    return text.replace(",", " ").split()
