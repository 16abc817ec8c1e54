"""Revoke the credential that `nova0 login` has created, and remove its entry from clouds.yaml.

Your session at the identity provider continues.

Example:
    $ nova0 logout
    signed out of nova0
"""

import argparse
import os

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--name", metavar="NAME", help="entry in clouds.yaml (default: $OS_CLOUD, or nova0)")
    parser.add_argument("--force", action="store_true", help="remove the entry even if the cloud is unreachable")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import clouds
    from nova0.cli.cloud.cloud import LOGIN_KEY, Cloud, CredentialRefused
    from nova0.cli.failure import Failure
    from nova0.cli.machine import kept_token, settings
    from nova0.cli.machine.person import caller
    from nova0.deprecation import warn_user

    name, state_path = args.name or os.environ.get("OS_CLOUD") or "nova0", settings.state_path(args)
    path, is_revoked = clouds.path_of(caller(), state_path), False
    entry = clouds.entries_of(path).get(name)
    if not (isinstance(entry, dict) and LOGIN_KEY in entry and (id := entry["auth"].get("application_credential_id"))):
        raise Failure(f"{path} has no entry {name} from `nova0 login URL`: select another with --name")
    try:
        (cloud := Cloud(entry, name)).sign_in()
        cloud.delete("identity", f"/users/{cloud.user_id}/application_credentials/{id}")
        is_revoked = True
    except CredentialRefused:
        warn_user("the credential was not revoked, because it has expired or lost its access")
    except Failure as failure:
        if not args.force:
            raise Failure(f"{failure.message.rstrip('.')}. To remove only the local entry, use --force") from failure
        warn_user(f"the credential stays valid until it expires: {failure.message}")
    clouds.merge(path, {name: None}, caller())
    kept_token.forget(state_path)
    return Result({"removed": [name], "credential_revoked": is_revoked}, f"signed out of {name}")
