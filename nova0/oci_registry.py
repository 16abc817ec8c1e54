"""Pulls an OCI image with skopeo, for the command line and for the controller."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from nova0 import oci_layout
from nova0.objects import oci
from nova0.objects.fields import one_line
from nova0.system import atomic_file
from nova0.system.packages import install_hint

SCHEME = "docker://"
POLL_INTERVAL_S = 0.1
DIGEST_TIMEOUT_S = 40.0


class PullFailed(Exception):
    """The message is for the user, and contains no credentials."""


class Reference(NamedTuple):
    registry: str
    repository: str
    version: str  # This is :TAG or @DIGEST.

    @classmethod
    def parse(cls, text: str) -> Reference:
        """Read docker://[REGISTRY/]NAME[:TAG][@DIGEST] with Docker's defaults. Raise PullFailed."""
        registry, slash, rest = text.removeprefix(SCHEME).partition("/")
        if not slash or not (set(registry) & set(".:") or registry == "localhost"):
            registry, rest = "docker.io", registry + slash + rest
        found = re.fullmatch(r"([a-z0-9][a-z0-9._/-]*)(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@sha256:[0-9a-f]{64})?", rest)
        if len(text) > 230 or not found or not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*(:[0-9]{1,5})?", registry):
            raise PullFailed(f"an OCI image must have the form {SCHEME}[REGISTRY/]NAME[:TAG], with NAME in lower case")
        is_official = registry == "docker.io" and "/" not in found[1]
        return cls(registry.lower(), "library/" * is_official + found[1], found[3] or found[2] or ":latest")

    @property
    def url(self) -> str:
        return f"{SCHEME}{self.registry}/{self.repository}{self.version}"

    @property
    def name(self) -> str:
        """Return the short form, such as nginx:latest."""
        return self.url.removeprefix(SCHEME).removeprefix("docker.io/library/").removeprefix("docker.io/")


class Pull:
    """Downloads an image into an empty private directory. The methods raise PullFailed."""

    def __init__(self, reference: Reference, architecture: str, directory: Path) -> None:
        if shutil.which("skopeo") is None:
            raise PullFailed(f"OCI images need skopeo: {install_hint('skopeo')}")
        self._reference, self._architecture, self._directory = reference, architecture, directory
        self._skopeo = ["skopeo", "--override-os=linux", f"--override-arch={oci_layout.platform_of(architecture)}"]
        self._digest = ""

    def digest(self, credentials: str | None, prefix: Sequence[str] = (), **options: Any) -> str:
        """Return the digest of the image's configuration, which Docker calls the image ID, without fetching a layer.

        The arguments are those of `download`.
        """
        if not (digest := self._inspect(credentials, prefix, **options)):
            raise PullFailed(f"{self._reference.name} has the obsolete manifest format 1, or is not a container image")
        return digest

    def _inspect(self, credentials: str | None, prefix: Sequence[str], **options: Any) -> str:
        """Return the digest, or nothing for a manifest without a configuration, which `download` converts."""
        deadline = time.monotonic() + DIGEST_TIMEOUT_S

        def watch(size: int) -> None:
            if time.monotonic() > deadline:
                raise PullFailed(f"the registry did not answer within {DIGEST_TIMEOUT_S:g} s")

        arguments = ["--raw", "--config", *["--no-creds"] * (credentials == ""), self._reference.url]
        config = self._run([*prefix, *self._skopeo, "inspect", *arguments], credentials, watch, **options)
        return f"sha256:{hashlib.sha256(config).hexdigest()}" if config else ""

    def download(
        self, credentials: str | None, watch: Callable[[int], None], prefix: Sequence[str] = (), **options: Any
    ) -> None:
        """Run skopeo after `prefix`, and call `watch` with the size so far. `options` are those of Popen.

        `credentials` is USER:PASSWORD, or empty for none. With None, skopeo uses the logins of the current user.
        """
        # The copy converts Docker's configuration, which changes its digest. If the tag moves between the two
        # requests, the recorded digest is the older one, so the next update merely pulls the image again.
        self._digest = self._inspect(credentials, prefix, **options)
        arguments = ["--quiet", *["--src-no-creds"] * (credentials == ""), "--remove-signatures"]
        # umoci before version 0.5 cannot read layers that are compressed with zstd.
        arguments += ["--dest-compress-format=gzip", self._reference.url, "oci:image:latest"]
        self._run([*prefix, *self._skopeo, "copy", *arguments], credentials, watch, **options)

    def _run(self, command: list[str], credentials: str | None, watch: Callable[[int], None], **options: Any) -> bytes:
        """Return the command's output. skopeo limits a configuration to 4 MiB."""
        with (
            tempfile.TemporaryFile(dir=self._directory) as output,
            tempfile.TemporaryFile(dir=self._directory) as log,
            tempfile.TemporaryFile(dir=self._directory) as login,  # It has no name, so a crash leaves no password.
        ):
            if credentials:
                logins = {self._reference.registry: {"auth": base64.b64encode(credentials.encode()).decode()}}
                os.pwrite(login.fileno(), json.dumps({"auths": logins}).encode(), 0)
                command = [*command, f"--authfile=/dev/fd/{login.fileno()}"]
                options["pass_fds"] = [*options.get("pass_fds", ()), login.fileno()]
            with subprocess.Popen(
                command, cwd=self._directory, stdin=subprocess.DEVNULL, stdout=output, stderr=log, **options
            ) as process:
                try:
                    while process.returncode is None:
                        with suppress(subprocess.TimeoutExpired):
                            process.wait(POLL_INTERVAL_S)
                        with suppress(FileNotFoundError):  # skopeo has just renamed a file.
                            watch(sum(path.stat().st_size for path in self._directory.rglob("*")))
                finally:
                    process.kill()
            if process.returncode:
                log.seek(0)
                why = log.read(65536).decode(errors="replace").rpartition("msg=")[2].replace('\\"', "").strip('"\n')
                raise PullFailed(one_line(why)[:400] + self._remedy(why))
            output.seek(0)
            return output.read()

    def _remedy(self, error: str) -> str:
        registry, page = self._reference.registry, "(docs/how-to/oci-registries.md)"
        if "HTTP response to HTTPS client" in error:
            return f". The registry uses plain HTTP: mark {registry} as insecure in registries.conf {page}"
        if "unknown authority" in error:
            return f". Trust the registry's CA: copy it to /etc/containers/certs.d/{registry}/ca.crt {page}"
        return ""

    def properties(self) -> dict[str, str]:
        """Return the image properties that describe the downloaded image."""
        try:
            found = oci_layout.properties(self._directory / "image", self._reference.name, self._architecture)
        except oci_layout.InvalidImage as error:
            raise PullFailed(str(error)) from None
        digest = self._digest or found[oci.DIGEST_PROPERTY]
        return found | {oci.SOURCE_PROPERTY: self._reference.url, oci.DIGEST_PROPERTY: digest}

    def archive(self) -> Path:
        """Pack the image as an OCI archive. This blocks."""
        path = self._directory / "image.tar"
        with atomic_file.writing(path, sync=False) as file, tarfile.open(fileobj=file, mode="w") as archive:
            archive.add(self._directory / "image", ".")
        shutil.rmtree(self._directory / "image")
        return path
