"""Calls the API of identity providers for the commands `sso`, `sso-rule` and `ldap`."""

from __future__ import annotations

import argparse
from typing import Any
from urllib.parse import quote

from nova0.cli import nouns
from nova0.cli.classes import members
from nova0.cli.cloud.cloud import Cloud

PROVIDERS, RULES = "/NOVA0-SSO/providers", "/NOVA0-SSO/rules"
CHECK_TIMEOUT_S = 600  # A check can wait for another one.


def administrator(args: argparse.Namespace) -> Cloud:
    return members.administrator(args, "identity providers")


def path(name: str) -> str:
    return f"{PROVIDERS}/{quote(name, safe='')}"


def status(provider: dict[str, Any]) -> str:
    if not provider["enabled"]:
        return "disabled"
    return "failing" if provider["error"] else "ok" if provider["issuer"] else "not configured"


def project_id(admin: Cloud, name: str) -> str:
    return str(nouns.PROJECT.find(admin, name)["id"])
