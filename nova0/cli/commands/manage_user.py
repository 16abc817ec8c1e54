"""List, create, reset or delete users directly in the database, whether or not the controller is running.

`create` and `reset` print a new password, which is shown only once. Use `reset` to recover access: it enables the user
and clears any lockout, expiry time and multi-factor rules. The users admin and demo are reset to the passwords that
`nova0 up` saved.

Example:
    $ sudo nova0 manage user create alice --project class
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("list", "create", "reset", "delete"), help="action to perform")
    parser.add_argument("name", nargs="?", metavar="NAME", help="user name or ID")
    parser.add_argument("--project", metavar="PROJECT", help="with create: make the user a member of this project")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    import secrets
    from pathlib import Path

    from nova0.cli.asking import confirm
    from nova0.cli.cloud import clouds
    from nova0.cli.store import offline
    from nova0.config import CONF
    from nova0.controller.auth.expiry import EXPIRES_AT

    every, password = "/identity/v3/users", secrets.token_urlsafe(18)
    with offline.api(args) as api:
        if args.action == "list":
            return offline.table(api.listed(every), "id", "name", "domain_id", "enabled")
        if args.action == "create":
            project = api.named("/identity/v3/projects", args.project, "project")["id"] if args.project else None
            made = {"name": offline.needed(args.name, "NAME"), "password": password, "default_project_id": project}
            user = api.ask("POST", every, {"user": made})["user"]
            if project:
                [role] = api.listed("/identity/v3/roles?name=member")
                api.ask("PUT", f"/identity/v3/projects/{project}/users/{user['id']}/roles/{role['id']}")
            return offline.table([user | {"password": password}], "id", "name", "password")
        user = api.named(every, args.name, "user")
        if args.action == "delete":
            confirm(f"Delete the user {user['name']} with its key pairs and credentials?", args.yes)
            api.ask("DELETE", f"{every}/{user['id']}")
            return offline.table([user], "id", "name")
        options, is_ours = {"multi_factor_auth_rules": None}, user["domain_id"] == "default"
        kept = clouds.passwords(Path(CONF.state_path)).get(user["name"]) if is_ours else None
        spared = dict.fromkeys(("ignore_password_expiry",) if kept else (), True)  # no person could change it
        changed = {"password": kept or password, "enabled": True, "options": options | spared}
        changed |= {EXPIRES_AT: None} if user.get(EXPIRES_AT) else {}
        user = api.ask("PATCH", f"{every}/{user['id']}", {"user": changed})["user"]
        return offline.table([user | {"password": None if kept else password}], "id", "name", "password")
