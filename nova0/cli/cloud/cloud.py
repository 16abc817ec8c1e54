"""An ordinary client of the cloud's HTTP API: signs in from clouds.yaml, finds services in the catalogue.

Only what the commands need; of this machine's own nova0 it uses nothing but the place where tokens are kept.
"""

from __future__ import annotations

import argparse
import copy
import errno
import http.client
import json
import os
import socket
import ssl
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from nova0.cli.cloud import hints
from nova0.cli.cloud.http_client import READ_WITHIN_S, Answer, HttpClient
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.machine import kept_token
from nova0.cli.nouns import APIS

COMPUTE_MICROVERSION = "2.37"
VOLUME_MICROVERSION = "3.66"
LOGIN_KEY = "nova0_login"  # An entry that `nova0 login` has written has the cloud's URL under this key.
UPLOADED_WITHIN_S = 600.0  # the last byte may wait for a slow disk, and for a look into the image
_LOST_ROUTE = (errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH, errno.ENETDOWN)  # on an open connection


class NotFound(Failure):
    """The API has no such thing."""


class CredentialRefused(Failure):
    """The cloud no longer accepts an application credential."""


class Refused(Exception):
    """Which request was refused, and how: shown by --debug."""


class Cloud:
    """One signed-in session. Paths are relative to a service's endpoint: `get("compute", "/servers")`."""

    def __init__(self, entry: dict[str, Any], name: str = "nova0") -> None:
        self.name = name
        self.entry = entry
        self.client = HttpClient(entry.get("cacert") or entry.get("verify", True))
        self.token = ""
        self.project_id = self.user_id = self.project_name = self.user_name = ""
        self.is_admin = False
        self._endpoints: dict[str, str] = {}
        self._cell_endpoints: dict[str, str] = {}
        self.state_path: Path | None = None  # where the token is kept for the next command
        self._kept: dict[str, Any] = {}

    @classmethod
    def of(cls, args: argparse.Namespace, name: str | None = None) -> Cloud:
        """For a command that needs no other options: `named`, without the time it takes to read them all."""
        from nova0.cli.machine import settings

        return cls.named(name, settings.folder(args))

    @classmethod
    def named(cls, name: str | None = None, state_path: Path | None = None) -> Cloud:
        """The cloud called `name`, or $OS_CLOUD, or `nova0`; signed in. `state_path`: by default as the options say."""
        if state_path is None:
            from nova0.config import CONF
            from nova0.system.paths import state_home

            try:
                state_path = Path(CONF.state_path)
            except Exception:  # noqa: BLE001 - no configuration was read: the usual place
                state_path = state_home()
        cloud = cls.found(name or os.environ.get("OS_CLOUD") or "nova0", state_path)
        cloud.enter()
        return cloud

    @classmethod
    def found(cls, name: str, state_path: Path) -> Cloud:
        """The cloud called `name`, not yet signed in. Raises Failure where there is no such entry."""
        kept = kept_token.read(state_path, name)
        cloud = cls(kept.get("entry") or _entry(name, state_path), name)
        cloud.state_path, cloud._kept = state_path, kept
        return cloud

    def enter(self) -> None:
        """With the token that an earlier command kept in this machine's state, else with the password."""
        try:
            self._take(self._kept["token"], self._kept["body"])
        except (KeyError, TypeError, AttributeError):  # none, or none that we wrote
            self.sign_in()

    def configured_password(self) -> str | None:
        """Return the password from clouds.yaml. The entry that is cached with a token has none."""
        entry = _entry(self.name, self.state_path) if self.state_path is not None else self.entry
        password: str | None = entry["auth"].get("password")
        return password

    def sign_in(self) -> None:
        if self._kept and self.state_path is not None:  # the password was not kept
            self.entry, self._kept = _entry(self.name, self.state_path), {}
        auth = self.entry.get("auth") or {}
        url = str(auth.get("auth_url", "")).rstrip("/")
        answer = self._send("POST", f"{url}/auth/tokens", json={"auth": self._credentials(auth)})
        if answer.status_code == 401 and "application_credential_id" in auth:
            again = f"run `nova0 login {self.entry.get(LOGIN_KEY)} --name {self.name}`"
            advice = again if LOGIN_KEY in self.entry else "create a new one"
            raise CredentialRefused(f"{self.name}: the application credential has expired or lost its access: {advice}")
        if answer.status_code == 401 and "expired" not in reason(answer.content):
            raise Failure(
                f"{self.name}: {url} does not accept the password in clouds.yaml: `nova0 up` on the controller "
                "writes the right one"
            )
        self._check(answer, f"POST {url}/auth/tokens")
        token, details = answer.headers["X-Subject-Token"], answer.json()["token"]
        self._take(token, details)
        if self.state_path is not None:
            kept_token.write(self.state_path, self.name, self.entry, token, details)

    def _credentials(self, auth: dict[str, Any]) -> dict[str, Any]:
        if "application_credential_id" in auth:
            credential = {key: auth.get(f"application_credential_{key}") for key in ("id", "secret")}
            return {"identity": {"methods": ["application_credential"], "application_credential": credential}}
        domain = {"id": auth.get("project_domain_id", "default")}
        user = {
            "name": auth.get("username"),
            "password": auth.get("password") or asked_password(self.name, auth.get("username")),
            "domain": {"id": auth.get("user_domain_id", "default")},
        }
        return {
            "identity": {"methods": ["password"], "password": {"user": user}},
            "scope": {"project": {"name": auth.get("project_name"), "domain": domain}},
        }

    def _take(self, token: str, details: dict[str, Any]) -> None:
        """`details`: what the identity service says of the token."""
        self.project_id, self.user_id = details["project"]["id"], details["user"]["id"]
        self.project_name, self.user_name = details["project"].get("name", ""), details["user"].get("name", "")
        self.is_admin = any(role["name"] == "admin" for role in details.get("roles", []))
        self._endpoints = {}
        for service in details.get("catalog", []):
            for endpoint in service["endpoints"]:
                if endpoint["interface"] == "public":
                    self._endpoints.setdefault(service["type"], endpoint["url"].rstrip("/"))
        self.token = token

    @property
    def openstack(self) -> str:
        """Return the start of an `openstack` command line that uses this session's credentials."""
        return hints.client(self.name)

    def qualify_hints(self, text: str) -> str:
        """Add `--os-cloud` to the `openstack` commands that a message from the API suggests.

        The commands that raise a limit get the administrator's OS_CLOUD if that variable selects somebody else.
        """
        if os.environ.get("OS_CLOUD") and not self.is_admin:
            text = hints.as_administrator(text)
        return hints.qualify(text, self.name, self.name if self.is_admin else f"{self.name}-admin")

    def endpoint(self, service: str) -> str:
        """Base URL of `service` ("compute", "image", "network", "identity"), as the catalogue has it; "nova0" is
        what nova0 offers beside them."""
        if service == "nova0":
            compute = urlsplit(self.endpoint("compute"))
            return f"{compute.scheme}://{compute.netloc}/nova0/v1"
        try:
            url = self._cell_endpoints.get(service) or self._endpoints[service]
        except KeyError:
            raise Failure(f"{self.name} offers no {service} service: see `{self.openstack} catalog list`") from None
        version = APIS[service].version_path if service in APIS else ""
        return url if not version or url.endswith(version) else url + version

    def in_region(self, cell: str) -> Cloud:
        """Return a session whose requests go to a cell, for each API that declares a `cell_path`."""
        root = self.endpoint("nova0").removesuffix("/nova0/v1") + "".join(f"/cells/{one}" for one in cell.split("/"))
        regional = copy.copy(self)
        regional._cell_endpoints = {service: root + api.cell_path for service, api in APIS.items() if api.cell_path}
        return regional

    def catalog_url(self, service: str) -> str | None:
        """Return the public URL of a service type, or None if the catalog does not have it."""
        return self._endpoints.get(service)

    def get(self, service: str, path: str, **query: Any) -> Any:
        return self.ask("GET", service, path, params=query).json()

    def post(self, service: str, path: str, body: Any) -> Any:
        answer = self.ask("POST", service, path, json=body)
        return answer.json() if answer.content else None

    def put_bytes(self, path: str, data: Any) -> None:
        """Upload an image's bytes."""
        headers = {"Content-Type": "application/octet-stream"}
        self.ask("PUT", "image", path, data=data, headers=headers, within_s=UPLOADED_WITHIN_S)

    def delete(self, service: str, path: str) -> None:
        self.ask("DELETE", service, path)

    def ask(self, method: str, service: str, path: str, **more: Any) -> Answer:
        """`params`, `json`, `data`, `headers` as HttpClient.request takes them."""
        answer = self._ask(method, service, path, more)
        if answer.status_code == 401 and "data" not in more:  # the token has ended; what was read cannot be sent again
            self.sign_in()
            answer = self._ask(method, service, path, more)
        self._check(answer, f"{method} {self.endpoint(service)}{path}")
        return answer

    def _ask(self, method: str, service: str, path: str, more: dict[str, Any]) -> Answer:
        headers = {"X-Auth-Token": self.token, "Accept": "application/json", **more.get("headers", {})}
        if service == "compute":
            headers.setdefault("OpenStack-API-Version", f"compute {COMPUTE_MICROVERSION}")
        elif service == "block-storage":
            headers.setdefault("OpenStack-API-Version", f"volume {VOLUME_MICROVERSION}")
        return self._send(method, self.endpoint(service) + path, **{**more, "headers": headers})

    def pages(self, service: str, path: str, key: str, **query: Any) -> Iterator[dict[str, Any]]:
        """Every item of a list, page after page."""
        marker: str | None = None
        while True:
            items = self.get(service, path, **query, **({"marker": marker} if marker else {}))
            yield from items[key]
            links = items.get(f"{key}_links") or ([{"rel": "next"}] if items.get("next") else [])
            if not items[key] or not any(link.get("rel") == "next" for link in links):
                return
            marker = items[key][-1]["id"]

    def _send(self, method: str, url: str, **more: Any) -> Answer:
        try:
            return self.client.request(method, url, **more)
        except ssl.SSLCertVerificationError as error:
            why = error.verify_message or error.reason
            raise Failure(f"{url}: the certificate is not trusted (check cacert in clouds.yaml): {why}") from error
        except (ConnectionError, ssl.SSLEOFError) as error:
            raise self._absent(url, error) from error
        except ssl.SSLError as error:
            raise Failure(
                f"{url}: the TLS connection failed ({error.reason}): check auth_url of {self.name}"
            ) from error
        except TimeoutError as error:
            timeout_s = more.get("within_s", READ_WITHIN_S)
            raise NoCloud(f"{url} did not answer within {timeout_s:.0f} s: see the controller's log") from error
        except (OSError, ValueError, http.client.HTTPException) as error:
            if getattr(error, "errno", None) in _LOST_ROUTE:
                raise self._absent(url, error) from error
            raise Failure(f"{url}: {error}: check auth_url of {self.name} in clouds.yaml") from error

    def _absent(self, url: str, error: Exception) -> NoCloud:
        where = urlsplit(url)
        advice = "is the controller up? `nova0 up` starts it"
        if isinstance(error.__cause__, socket.gaierror):
            advice = f"its name cannot be resolved: check the DNS server, and auth_url of {self.name} in clouds.yaml"
        return NoCloud(f"cannot connect to {where.scheme}://{where.netloc}: {advice}")

    def _check(self, answer: Answer, what: str) -> None:
        if answer.status_code < 400:
            return
        kind = NotFound if answer.status_code == 404 else Failure
        asked = f"{answer.status_code} to {what}"
        message = reason(answer.content) or f"{answer.text.strip()[:200] or answer.reason} ({asked})"
        if answer.status_code == 403 and message.startswith("Policy doesn't allow"):
            message = f"{message.rstrip('.')}. To act as an administrator, set OS_CLOUD=nova0-admin on the controller"
        raise kind(self.qualify_hints(message)) from Refused(asked)


def reason(body_text: str | bytes) -> str:
    """The API's own words in the body of an error; "" where it is none of its errors."""
    try:
        body = json.loads(body_text)
    except ValueError:
        return ""
    if not isinstance(body, dict):
        return ""
    for key in ("faultstring", "message", "description"):
        if key in body:
            return str(body[key])
    for value in body.values():
        if isinstance(value, list) and value and isinstance(value[0], dict) and value[0].get("detail"):
            return str(value[0]["detail"])
        if isinstance(value, dict) and value.get("message"):
            return str(value["message"])
        if isinstance(value, str):
            return value
    return ""


def asked_password(cloud: str, user: Any) -> str:
    """For an entry that has none, as one that was downloaded. Raises Failure where nobody can be asked."""
    if os.environ.get("OS_PASSWORD"):
        return os.environ["OS_PASSWORD"]
    if sys.stdin is None or not sys.stdin.isatty():
        raise Failure(f"{cloud}: clouds.yaml has no password for {user}: add it under auth, or set OS_PASSWORD")
    from getpass import getpass

    return getpass(f"Password for {user}: ")


def _entry(name: str, state_path: Path) -> dict[str, Any]:
    from nova0.cli.cloud import clouds

    try:
        return clouds.find(name, state_path)
    except Failure:
        _not_roots(state_path)
        raise


def _not_roots(state_path: Path) -> None:
    """Who has no cloud of their own may be beside root's. Raises Failure."""
    from nova0.cli.machine import mesh_door, processes

    if os.geteuid() != 0 and state_path != mesh_door.ROOTS_STATE and processes.holder(mesh_door.ROOTS_STATE, "up"):
        raise Failure(
            "the cloud on this machine belongs to root: use sudo, or run the command that "
            "`sudo nova0 client --local` prints"
        )
