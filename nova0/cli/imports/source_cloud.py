"""A session with another OpenStack cloud. openstacksdk interprets its clouds.yaml entry, logs in and renews tokens."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from getpass import getpass
from typing import Any
from urllib.parse import urljoin, urlsplit

import requests

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud, NotFound, reason
from nova0.cli.failure import Failure, NoClient
from nova0.cli.imports.journal import Origin

TIMEOUT_S = 120
RETRIES = 3
MAX_REDIRECTS = 5
_VERSIONS = {"image_api_version": "2", "block_storage_api_version": "3", "volume_api_version": "3"}


class SourceCloud(Cloud):
    """A logged-in session. The OS_* variables describe the destination, so they do not apply to it."""

    def __init__(self, name: str, region: str | None = None) -> None:
        try:
            from openstack.config import OpenStackConfig
            from openstack.connection import Connection
        except ImportError:
            raise Failure(f"--from-cloud needs a library: run `{sys.executable} -m pip install openstacksdk`") from None
        try:
            super().__init__(clouds.find(name), name)
        except NoClient:
            raise Failure(f"no cloud {name!r} in any clouds.yaml: add it to ~/.config/openstack/clouds.yaml") from None
        if not isinstance(self.entry.get("auth", {}), dict):
            raise Failure(f"{name}: `auth` in clouds.yaml must be a mapping: indent the lines below it")
        if region:
            self.entry["region_name"] = region
        loader = OpenStackConfig(config_files=[], secure_files=[], load_envvars=False, pw_func=self._ask_secret)
        loader.cloud_config = {"clouds": {name: {"api_timeout": TIMEOUT_S, **self.entry, **_VERSIONS}}}
        with self._translated("cannot log in with clouds.yaml: ", TypeError, ValueError, AttributeError, LookupError):
            self._connection = Connection(config=loader.get_one(name, region_name=region))
            self._session = self._connection.session
            self._session.session.hooks["response"].append(_refuse_leaking_redirect)
            self.project_id, self.user_id = self._session.get_project_id() or "", self._session.get_user_id() or ""
        self.origin = Origin(name, self._connection.config.region_name or None, self.project_id)

    def _ask_secret(self, prompt: str | None = None) -> str:
        if not sys.stdin.isatty():
            raise Failure(f"{self.name}: clouds.yaml has no password: add it there, or to a secure.yaml beside it")
        return getpass(f"{self.name}: {prompt or 'Password: '}")

    @contextmanager
    def _translated(self, context: str = "", *more: type[Exception]) -> Iterator[None]:
        from keystoneauth1.exceptions import ClientException
        from openstack.exceptions import SDKException

        kinds = (ClientException, SDKException, OSError, *more)
        try:
            yield
        except kinds as error:
            raise Failure(f"{self.name}: {context}{' '.join(str(error).split())[:500]}") from None

    def max_compute_version(self) -> tuple[int, ...]:
        with self._translated():
            endpoint = self._connection.compute.get_endpoint_data()
        return tuple(getattr(endpoint, "max_microversion", None) or (2, 0))

    def ask(self, method: str, service: str, path: str, **more: Any) -> Any:
        """Send a request, and raise Failure unless it succeeds. Only a request that creates nothing is retried."""
        retries = 0 if method == "POST" else RETRIES
        more |= {"connect_retries": retries, "status_code_retries": retries, "retriable_status_codes": [429, 502, 503]}
        with self._translated():
            proxy = getattr(self._connection, service.replace("-", "_"))
            answer = proxy.request(path, method, raise_exc=False, log=False, **more)
        if answer.status_code >= 400:
            kind = NotFound if answer.status_code == 404 else Failure
            why = " ".join((reason(answer.content) or answer.reason).replace("<br />", " ").split())[:500]
            raise kind(f"{self.name}: {why} ({answer.status_code} to {method} {path})")
        return answer

    def open_data(self, path: str, offset: int) -> requests.Response:
        """Start to download image data from an offset. A redirect is followed without the token."""
        headers = {"Accept-Encoding": "identity"} | ({"Range": f"bytes={offset}-"} if offset else {})
        answer = self.ask("GET", "image", path, headers=dict(headers), stream=True, redirect=False)
        verify: Any = self._session.verify
        for _ in range(MAX_REDIRECTS):
            if not answer.is_redirect:
                break
            answer.close()
            url = urljoin(answer.url, answer.headers["Location"])
            if urlsplit(url).scheme not in ("https", urlsplit(answer.url).scheme):
                raise Failure(f"{self.name} redirects the download to an insecure URL")
            answer = requests.get(
                url, headers=headers, stream=True, allow_redirects=False, verify=verify, timeout=TIMEOUT_S
            )
        if answer.status_code not in (200, 206):
            answer.close()
            raise Failure(f"{self.name}: the download of {path} ended with status {answer.status_code}")
        return answer


def _refuse_leaking_redirect(answer: requests.Response, *, stream: bool = False, **_: Any) -> None:
    """Stop a redirect that would take a token or a password to another origin. `open_data` handles downloads."""
    if answer.is_redirect and not stream and (answer.request.body or "X-Auth-Token" in answer.request.headers):
        target = urlsplit(urljoin(answer.url, answer.headers["Location"]))
        if target[:2] != urlsplit(answer.url)[:2]:
            raise requests.RequestException(f"credentials are not sent to {target.hostname}, to which it redirects")
