"""Pulls an OCI image with skopeo, for the command line and for the controller."""

from __future__ import annotations

import base64
import json
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from nova0 import oci_layout
from nova0.objects.fields import one_line
from nova0.system import atomic_file
from nova0.system.packages import install_hint

SCHEME = "docker://"
SOURCE_PROPERTY = "img_oci_source"
POLL_INTERVAL_S = 0.1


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
        self._platform = oci_layout.platform_of(architecture)

    def download(
        self, credentials: str | None, watch: Callable[[int], None], prefix: Sequence[str] = (), **options: Any
    ) -> None:
        """Run skopeo after `prefix`, and call `watch` with the size so far. `options` are those of Popen.

        `credentials` is USER:PASSWORD, or empty for none. With None, skopeo uses the logins of the current user.
        """
        command = [*prefix, "skopeo", "--override-os=linux", f"--override-arch={self._platform}", "copy", "--quiet"]
        if credentials is not None:
            logins = {self._reference.registry: {"auth": base64.b64encode(credentials.encode()).decode()}}
            atomic_file.write(self._directory / "auth.json", json.dumps({"auths": logins}), sync=False)
            command.append("--authfile=auth.json" if credentials else "--src-no-creds")
        # umoci before version 0.5 cannot read layers that are compressed with zstd.
        command += ["--remove-signatures", "--dest-compress-format=gzip", self._reference.url, "oci:image:latest"]
        with tempfile.TemporaryFile(dir=self._directory) as errors:
            with subprocess.Popen(
                command, cwd=self._directory, stdin=subprocess.DEVNULL, stdout=errors, stderr=errors, **options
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
                errors.seek(0)
                why = errors.read(65536).decode(errors="replace").rpartition("msg=")[2].replace('\\"', "").strip('"\n')
                raise PullFailed(one_line(why)[:400])

    def properties(self) -> dict[str, str]:
        """Return the image properties that describe the downloaded image."""
        try:
            found = oci_layout.properties(self._directory / "image", self._reference.name, self._architecture)
        except oci_layout.InvalidImage as error:
            raise PullFailed(str(error)) from None
        return found | {SOURCE_PROPERTY: self._reference.url}

    def archive(self) -> Path:
        """Pack the image as an OCI archive. This blocks."""
        path = self._directory / "image.tar"
        with atomic_file.writing(path, sync=False) as file, tarfile.open(fileobj=file, mode="w") as archive:
            archive.add(self._directory / "image", ".")
        shutil.rmtree(self._directory / "image")
        return path
