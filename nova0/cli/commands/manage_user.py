"""List, make, reset or delete users in the store, whether or not the controller runs.

create and reset print a new password, once. reset is the way back in: it enables the user, and ends its lock-out, its
expiry and its multi-factor rules. admin and demo get the password that `nova0 up` keeps for them.

Example:
    $ sudo nova0 manage user create alice --project class
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "create", "reset", "delete"), help="what is done")
    parser.add_argument("name", nargs="?", metavar="NAME", help="its name or id")
    parser.add_argument("--project", metavar="PROJECT", help="for create: it becomes a member of that")
    parser.add_argument("--yes", action="store_true", help="do not ask")


def run(args: argparse.Namespace) -> int:
    import secrets
    from pathlib import Path

    from nova0.cli.asking import confirm
    from nova0.cli.cloud import clouds
    from nova0.cli.store import offline
    from nova0.config import CONF
    from nova0.controller.expiry.times import EXPIRES_AT

    every, password = "/identity/v3/users", secrets.token_urlsafe(18)
    with offline.api(args) as api:
        if args.action == "list":
            return offline.show(args, api.listed(every), "id", "name", "domain_id", "enabled")
        if args.action == "create":
            project = api.named("/identity/v3/projects", args.project, "project")["id"] if args.project else None
            made = {"name": offline.needed(args.name, "NAME"), "password": password, "default_project_id": project}
            user = api.ask("POST", every, {"user": made})["user"]
            if project:
                [role] = api.listed("/identity/v3/roles?name=member")
                api.ask("PUT", f"/identity/v3/projects/{project}/users/{user['id']}/roles/{role['id']}")
            return offline.show(args, [user | {"password": password}], "id", "name", "password")
        user = api.named(every, args.name, "user")
        if args.action == "delete":
            confirm(f"Delete the user {user['name']} with its key pairs and credentials?", args.yes)
            api.ask("DELETE", f"{every}/{user['id']}")
            return offline.show(args, [user], "id", "name")
        options, is_ours = {"multi_factor_auth_rules": None}, user["domain_id"] == "default"
        kept = clouds.passwords(Path(CONF.state_path)).get(user["name"]) if is_ours else None
        spared = dict.fromkeys(("ignore_password_expiry",) if kept else (), True)  # no person could change it
        changed = {"password": kept or password, "enabled": True, "options": options | spared}
        changed |= {EXPIRES_AT: None} if user.get(EXPIRES_AT) else {}
        user = api.ask("PATCH", f"{every}/{user['id']}", {"user": changed})["user"]
        return offline.show(args, [user | {"password": None if kept else password}], "id", "name", "password")
