"""Signs in with an identity provider, and stores an application credential in clouds.yaml."""

from __future__ import annotations

import secrets
import socket
import ssl
import sys
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from nova0.cli import credential_files, nouns
from nova0.cli.cloud import client_entry, clouds
from nova0.cli.cloud.cloud import LOGIN_KEY, Cloud, NotFound, asked_password
from nova0.cli.cloud.http_client import Answer
from nova0.cli.failure import Failure, NoClient
from nova0.cli.machine.person import caller
from nova0.cli.output import say

SLOW_DOWN_S = 5
MAX_FAILED_POLLS = 5
MAX_BACKOFF_S = 60


class Login(Cloud):
    """A session that has no clouds.yaml entry yet. Call its methods in order. They raise Failure."""

    def __init__(self, url: str, name: str, ca_file: str | None, state_path: Path) -> None:
        url = url.partition("#")[0].rstrip("/").removesuffix("/identity/v3")
        self._url = url if "://" in url else f"https://{url}"
        self._auth_url, self.path = f"{self._url}/identity/v3", clouds.path_of(caller(), state_path)
        self._old: dict[str, Any] = {}
        with suppress(NoClient):
            self._old = clouds.find(name, state_path)
        if self._old and (self._old.get(LOGIN_KEY) != self._url or name not in clouds.entries_of(self.path)):
            raise Failure(f"clouds.yaml already has a different entry named {name}: use --name OTHER")
        if ca_file:
            ca_file = str(client_entry.store_ca(credential_files.certificates(ca_file).encode(), self.path, caller()))
        super().__init__({"cacert": ca_file or self._old.get("cacert")}, name)

    def authenticate(self, provider_name: str | None, user: str | None) -> None:
        provider = _choose(self._providers(), provider_name, "provider")
        if provider["kind"] == "ldap":
            user = user or _ask("User", "--user")
            known = {"name": user, "domain": {"name": provider["domain"]}, "password": asked_password(self.name, user)}
            auth = {"identity": {"methods": ["password"], "password": {"user": known}}}
            answer = self._call("POST", "/auth/tokens", {"auth": auth})
        elif user:
            raise Failure(f"--user is only for LDAP directories, and {provider['id']} uses OpenID Connect", code=2)
        else:
            answer = self._device_flow(f"/NOVA0-SSO/oidc/{provider['id']}/device")
        self.token = answer.headers["X-Subject-Token"]

    def choose_project(self, name: str | None) -> None:
        if not (projects := self._call("GET", "/auth/projects").json()["projects"]):
            raise Failure("you are not a member of any project: ask an administrator to add you")
        scope = {"project": {"id": _choose(projects, name, "project")["id"]}}
        auth = {"identity": {"methods": ["token"], "token": {"id": self.token}}, "scope": scope}
        answer = self._call("POST", "/auth/tokens", {"auth": auth})
        details = answer.json()["token"]
        self._take(answer.headers["X-Subject-Token"], details)
        self._region = next(one["region"] for service in details["catalog"] for one in service["endpoints"])

    def save(self, days: int) -> datetime:
        """Write the entry, delete the credential of the previous login, and return when the new one expires."""
        path, until = f"/users/{self.user_id}/application_credentials", datetime.now(UTC) + timedelta(days=days)
        wanted = {
            "name": f"nova0-login-{secrets.token_hex(4)}",
            "description": f"Created by `nova0 login` on {socket.gethostname()}",
            "expires_at": until.isoformat(),
            "unrestricted": True,  # It replaces a password, so it can create credentials for programs.
        }
        created = self._call("POST", path, {"application_credential": wanted}).json()["application_credential"]
        try:
            self._write_entry(created)
        except (Failure, OSError):
            self._call("DELETE", f"{path}/{created['id']}")
            raise
        if previous := self._old.get("auth", {}).get("application_credential_id"):
            with suppress(NotFound):
                self._call("DELETE", f"{path}/{previous}")
        return until

    def _write_entry(self, credential: dict[str, Any]) -> None:
        auth = {f"application_credential_{key}": credential[key] for key in ("id", "secret")}
        entry = {
            "auth_type": "v3applicationcredential",
            "auth": {"auth_url": self._auth_url} | auth,
            "region_name": self._region,
            LOGIN_KEY: self._url,
        }
        if ca_file := self.entry["cacert"]:
            entry["cacert"] = ca_file
        clouds.merge(self.path, {self.name: entry}, caller())

    def _providers(self) -> list[dict[str, Any]]:
        try:
            found = self._call("GET", "/auth/nova0-providers").json()["providers"]
        except (NotFound, ValueError, KeyError, TypeError):
            raise Failure(f"{self._url} is not a nova0 cloud that supports single sign-on: check the URL") from None
        except Failure as error:
            if isinstance(cause := error.__cause__, ssl.SSLCertVerificationError):
                raise Failure(f"{self._url} is not trusted ({cause.verify_message}): use --ca-file") from None
            raise
        if not found:
            raise Failure(f"{self._url} has no identity provider: ask an administrator to run `nova0 sso add NAME`")
        return [one | {"name": one["id"]} for one in found]

    def _device_flow(self, path: str) -> Answer:
        """Poll until the user has decided. The controller ends a sign-in that takes too long."""
        started = self._call("POST", path).json()
        say(f"open {started['url']} and enter or confirm the code {started['user_code']}")
        interval_s, failures, waited_s = started["interval"], 0, 0
        while True:
            # The polls become rarer, because Authelia counts each against a limit that the whole cloud shares.
            interval_s = max(interval_s, min(waited_s // 3, MAX_BACKOFF_S))
            time.sleep(interval_s)
            waited_s += interval_s
            answer = self._send("POST", f"{self._auth_url}{path}/token", json={"flow": started["flow"]})
            failures = failures + 1 if answer.status_code in (429, 503) else 0
            if answer.status_code != 202 and not 0 < failures < MAX_FAILED_POLLS:
                self._check(answer, f"POST {path}/token")
                return answer
            if failures or answer.json()["status"] == "slow_down":
                interval_s += SLOW_DOWN_S

    def _call(self, method: str, path: str, body: Any = None) -> Answer:
        answer = self._send(method, self._auth_url + path, json=body, headers={"X-Auth-Token": self.token})
        if answer.status_code == 401 and not self.token and "requires authentication" in answer.text:
            raise Failure("the name or the password is wrong, or the account is disabled")
        self._check(answer, f"{method} {path}")
        return answer


def _choose(items: list[dict[str, Any]], name: str | None, kind: str) -> dict[str, Any]:
    if not name and len(items) == 1:
        return items[0]
    names = ", ".join(sorted(one["name"] for one in items))
    return nouns.chosen(items, name or _ask(f"{kind.capitalize()} ({names})", f"--{kind} with one of {names}"), kind)


def _ask(question: str, option: str) -> str:
    with suppress(EOFError):
        if sys.stdin.isatty():
            return input(f"{question}: ").strip()
    raise Failure(f"use {option}", code=2)
