"""List the rules that give the groups of identity providers access to projects.

Example:
    $ nova0 sso-rule list
    PROVIDER  GROUP     MEMBERS  ROLE     PROJECT     LIMITS
    school    staff     12       manager  lab
    school    students  400      member   os101-USER  instances=2
"""

import argparse

from nova0.cli.output import Result, Rows, age

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.classes.members import CLASSES
    from nova0.cli.cloud import providers

    admin = providers.administrator(args)
    found = admin.get("identity", providers.RULES) | admin.get("identity", CLASSES)
    entries = list(found["rules"])
    for one in found["classes"]:
        limits = one["quotas"] | {"expires": one["expires_at"], "lifetime": one["lifetime"] and age(one["lifetime"])}
        text = ", ".join(f"{key}={value}" for key, value in limits.items() if value is not None)
        entries.append(one | {"limits": text, "project": f"{one['name']}-USER"})
    keys = ("provider", "group", "member_count", "role", "project", "limits")
    rows = [[one.get(key, "") for key in keys] for one in entries]
    empty = "no rules: add one with `nova0 sso-rule add GROUP --project PROJECT`"
    return Result(found, Rows(["PROVIDER", "GROUP", "MEMBERS", "ROLE", "PROJECT", "LIMITS"], rows, empty))
