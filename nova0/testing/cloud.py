"""Starts an ephemeral cloud, says where it is, resets it, orders faults, and ends it."""

from __future__ import annotations

import json
import os
import re
import selectors
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from nova0.deprecation import wants_release_0_1
from nova0.testing import credentials

MEMORY = "/dev/shm"  # noqa: S108 - the folder in it is made by mkdtemp
MEMORY_LEAST_BYTES = 256 << 20  # a container's has 64 MiB, which is what the store keeps free of images
READY_WITHIN_S = 60.0
ENDS_WITHIN_S = 10.0
MAX_HOSTS = 16
_QUOTAS = (
    ("/v2.1/os-quota-sets/{0}", "quota_set", "instances cores ram key_pairs"),
    ("/volume/v3/os-quota-sets/{0}", "quota_set", "volumes snapshots gigabytes"),
    ("/network/v2.0/quotas/{0}", "quota", "network subnet port router floatingip security_group security_group_rule"),
)


class CloudError(Exception):
    """The cloud did not start, is gone, or refused what was asked."""


class EphemeralCloud:
    """A cloud with pretended servers on a free port of loopback, from `start` to `stop` or within `with`.

    It ends, and its files go, also when this process is killed, unless it is `detached`: then on SIGTERM alone.
    """

    def __init__(
        self, port: int = 0, *, detached: bool = False, hosts: int = 1, external_network: bool | None = None
    ) -> None:
        """`external_network` adds the network `public` and a router. By default it does, unless NOVA0_COMPAT is 0.1."""
        if not 1 <= hosts <= MAX_HOSTS:
            raise ValueError(f"hosts must be between 1 and {MAX_HOSTS}, not {hosts}")
        self._port, self._detached, self._hosts = port, detached, hosts
        self._external_network = not wants_release_0_1() if external_network is None else external_network
        self._token = ""
        self._credentials: dict[str, str] = {}
        self._start_failure = "the ephemeral cloud did not start"
        self.process: subprocess.Popen[bytes] | None = None
        self.facts: dict[str, Any] = {}  # what `nova0 up --ephemeral --json` prints

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.stop()

    @property
    def url(self) -> str:
        return str(self.facts["url"])

    @property
    def environment(self) -> dict[str, str]:
        """The variables by which a client that is another program finds it, as the user demo."""
        return dict(self.facts["environment"])

    @property
    def aws_environment(self) -> dict[str, str]:
        """Return the variables with which an AWS client in another program uses the cloud, as the user demo."""
        return dict(self.facts["aws_environment"])

    def boto3_session(self) -> Any:
        """Return a boto3 session whose clients use this cloud. It ignores your AWS files and credentials."""
        import boto3
        import botocore.session

        variables, url = self.aws_environment, self.url

        class Session(botocore.session.Session):  # type: ignore[misc]
            def create_client(self, *args: Any, endpoint_url: str | None = None, **more: Any) -> Any:
                return super().create_client(*args, endpoint_url=endpoint_url or url, **more)

        ignored = {name: (None, None, os.devnull, None) for name in ("config_file", "credentials_file")}
        fixed = {"profile": (None, None, None, None), "defaults_mode": (None, None, "legacy", None)}
        return boto3.Session(
            aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
            region_name=variables["AWS_REGION"],
            botocore_session=Session(ignored | fixed),
        )

    def settings(self, name: str = "nova0") -> dict[str, Any]:
        """That entry of its clouds.yaml: nova0 (the user demo) or nova0-admin."""
        entry = self.facts["clouds"][name]
        return {**entry, "auth": dict(entry["auth"])}

    def connect(self, name: str = "nova0", **more: Any) -> Any:
        """A connection of openstacksdk, which must be installed. Neither your clouds.yaml nor OS_* has a say."""
        import openstack

        return openstack.connect(load_yaml_config=False, load_envvars=False, **self.settings(name) | more)

    def start(self) -> Self:
        """Returns when a server can be booted. Raises CloudError."""
        if self.process is not None:
            raise CloudError("this cloud is already running")
        self.folder = Path(tempfile.mkdtemp(prefix="nova0-ephemeral-", dir=_in_memory()))
        try:
            self.facts = self._run()
        except BaseException:
            self.stop()
            raise
        self._token = self.facts.pop("token")
        return self

    def stop(self) -> None:
        """End it and remove its files. Asked again: nothing."""
        process, self.process = self.process, None
        if process is not None:
            process.terminate()
            try:
                process.wait(ENDS_WITHIN_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        if hasattr(self, "folder"):
            shutil.rmtree(self.folder, ignore_errors=True)

    def reset(self) -> None:
        """Back to how it was after the start. Raises CloudError, as when admin's password was changed."""
        self._post("reset", None)

    def lift_quotas(self) -> None:
        """Remove the project demo's quotas for servers, volumes and networks until the next reset. Raise CloudError."""
        [project] = json.loads(self._request("GET", "/identity/v3/projects?name=demo&domain_id=default"))["projects"]
        for path, member, names in _QUOTAS:
            self._request("PUT", path.format(project["id"]), {member: dict.fromkeys(names.split(), -1)})

    def fault(self, kind: str, **more: Any) -> None:
        """For the next matching requests; `more`: count, method, path, seconds. Raises CloudError."""
        self._post("faults", {"fault": {"kind": kind, **more}})

    def last_words(self) -> str:
        """The last line of its log."""
        try:
            return (self.folder / "log").read_text(errors="replace").splitlines()[-1]
        except (OSError, IndexError):
            return "the process wrote no log"

    def _run(self) -> dict[str, Any]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("NOVA0_")}
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-P", "-m", *map(str, self._module_and_arguments())],
                env=inherited | self._credentials,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,  # what kills our whole group leaves it to clean up
            )
        assert self.process.stdout is not None
        with self.process.stdout as lines, selectors.DefaultSelector() as selector:
            selector.register(lines, selectors.EVENT_READ)
            line = lines.readline() if selector.select(READY_WITHIN_S) else b""
        facts: dict[str, Any] = json.loads(line) if line else {"error": self.last_words()}
        if "error" in facts:
            raise CloudError(f"{self._start_failure}: {facts['error']}")
        return facts

    def _module_and_arguments(self) -> list[object]:
        owner = 0 if self._detached else os.getpid()
        return ["nova0.cli.ephemeral", self.folder, self._port, owner, self._hosts, int(self._external_network)]

    def _post(self, what: str, body: Any) -> None:
        self._request("POST", f"/nova0/v1/testing/{what}", body)

    def _request(self, method: str, path: str, body: Any = None) -> str:
        status, text, _ = self._ask(path, body, method)
        if status == 401:  # a token lasts some hours
            self._log_in()
            status, text, _ = self._ask(path, body, method)
        if status >= 300:
            raise CloudError(f"{path.rpartition('/')[2]}: {status} {text}")
        return text

    def _log_in(self) -> None:
        auth = self.settings("nova0-admin")["auth"]
        user = {"name": auth["username"], "domain": {"id": "default"}, "password": auth["password"]}
        scope = {"project": {"name": auth["project_name"], "domain": {"id": "default"}}}
        body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}}
        self._token = self._ask("/identity/v3/auth/tokens", body)[2] or self._token

    def _ask(self, path: str, body: Any, method: str = "POST") -> tuple[int, str, str | None]:
        """Status, body, and the token that was given. Its header of a fault spares it those that are ordered."""
        import http.client  # it brings ssl, which a user of gevent wants to patch first

        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=READY_WITHIN_S)
        headers = {"X-Auth-Token": self._token, "Content-Type": "application/json", "X-Nova0-Fault": "slow=0"}
        try:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode(errors="replace"), answer.getheader("X-Subject-Token")
        except (OSError, http.client.HTTPException) as error:
            raise CloudError(f"{path.rpartition('/')[2]}: {self.url} is unreachable: {error}") from error
        finally:
            connection.close()


class ConfiguredCloud(EphemeralCloud):
    """The cloud of `nova0 up --ephemeral`, which can have chosen credentials and listen on another address."""

    def __init__(self, port: int, chosen: Mapping[str, str], listen: str | None, **options: Any) -> None:
        super().__init__(port, **options)
        self._credentials, self._listen = dict(chosen), listen

    def _module_and_arguments(self) -> list[object]:
        return [*super()._module_and_arguments(), self._listen or ""]


class AttachedCloud(EphemeralCloud):
    """A test cloud that runs elsewhere, such as in a container. `start` signs in, and `stop` leaves it running."""

    def __init__(self, url: str) -> None:
        """Read the passwords from the environment. Raise ValueError if they are missing or the URL is invalid."""
        super().__init__()
        if not re.fullmatch(r"http://[^/@?#\s]+/?", url):
            raise ValueError("the URL must have the form http://HOST:PORT")
        self._url, self._credentials = url.rstrip("/"), credentials.chosen()
        if missing := [name for name in credentials.PASSWORDS.values() if name not in self._credentials]:
            raise ValueError(f"set {' and '.join(missing)} as for the cloud at {url}")
        self._start_failure = f"cannot use {url} as a test cloud"

    def _module_and_arguments(self) -> list[object]:
        return ["nova0.cli.ephemeral.attach", self.folder, self._url]


def _in_memory() -> str | None:
    """None: the usual place of temporary files."""
    usable = os.access(MEMORY, os.W_OK | os.X_OK) and shutil.disk_usage(MEMORY).free >= MEMORY_LEAST_BYTES
    return MEMORY if usable else None
