"""Builds the container image of the test cloud from Debian's packages, without a container engine or a registry.

The archive has the format of `docker save`, which Podman and Docker both load. The OCI image format has no field for a
health check, and Podman ignores one that it finds in such an image.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import shutil
import subprocess
import tarfile
import time
from pathlib import Path

RELEASE, SUITE = "13", "trixie"
PACKAGES = "base-files,dash,coreutils,libc-bin,libstdc++6,python3"
NAME, PORT, USER_ID = "localhost/nova0-test", 8774, 10001
PYTHON = "/usr/lib/nova0/bin/python"
# The cloud answers once it is ready. The header spares the request the faults that a test has queued.
HEALTH_CHECK = (
    f"import http.client as h, sys; sys.tracebacklimit = 0; c = h.HTTPConnection('127.0.0.1', {PORT}); "
    "c.request('GET', '/identity/v3', headers={'X-Nova0-Fault': 'slow=0'}); "
    "sys.exit(c.getresponse().status != 200)"
)
SECOND = 10**9
SETTINGS = {
    "User": f"{USER_ID}:{USER_ID}",
    "Env": ["PATH=/usr/bin", "LANG=C.UTF-8", "HOME=/tmp"],
    "Entrypoint": ["nova0", "up", "--fake", "--ephemeral", "--listen", "0.0.0.0", "--port", str(PORT)],  # noqa: S104
    "ExposedPorts": {f"{PORT}/tcp": {}},
    "Healthcheck": {
        "Test": ["CMD", PYTHON, "-I", "-S", "-c", HEALTH_CHECK],
        "Interval": 2 * SECOND,
        "Timeout": 30 * SECOND,
        "StartPeriod": 60 * SECOND,
        "Retries": 3,
    },
}


def build(root: Path, archive: Path, version: str, arch: str) -> None:
    """Add Debian's Python to `root`, which contains nova0, and write the image. The parent of `root` is temporary."""
    work = root.parent
    _add_debian(root)
    (root / "etc/passwd").write_text(f"root:x:0:0::/root:/bin/sh\nnova0:x:{USER_ID}:{USER_ID}::/tmp:/bin/sh\n")
    (root / "etc/group").write_text(f"root:x:0:\nnova0:x:{USER_ID}:\n")
    _compile(root)
    with tarfile.open(work / "layer.tar", "w") as layer:
        layer.add(root, ".", filter=_owned_by_root)
    with (work / "layer.tar").open("rb") as plain, gzip.open(work / "layer.tar.gz", "wb", 6) as compressed:
        digest = hashlib.file_digest(plain, "sha256").hexdigest()
        plain.seek(0)
        shutil.copyfileobj(plain, compressed)
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    config = {
        "architecture": arch,
        "os": "linux",
        "created": created,
        "config": SETTINGS | {"Labels": {"org.opencontainers.image.version": version}},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        "history": [{"created": created, "created_by": "scripts/package"}],
    }
    manifest = [
        {"Config": "config.json", "RepoTags": [f"{NAME}:{version}", f"{NAME}:latest"], "Layers": ["layer.tar.gz"]}
    ]
    (work / "config.json").write_text(json.dumps(config))
    (work / "manifest.json").write_text(json.dumps(manifest))
    with tarfile.open(archive, "w") as image:
        for name in ("manifest.json", "config.json", "layer.tar.gz"):
            image.add(work / name, name)


def _add_debian(root: Path) -> None:
    """Unpack the packages without running their scripts. The copyright files stay, as the licenses require."""
    base = root.parent / "debian.tar"
    subprocess.run(["mmdebstrap", "--quiet", "--variant=extract", f"--include={PACKAGES}", SUITE, base], check=True)
    unused = ["./dev/*", "./etc/apt", "./etc/hostname", "./etc/resolv.conf", "./var/cache/*", "./var/lib/apt"]
    unused += [f"./usr/share/{name}" for name in ("man", "info", "locale")]
    excluded = [f"--exclude={pattern}" for pattern in unused]
    subprocess.run(["tar", "-xpf", base, "--no-same-owner", "-C", root, *excluded], check=True)


def _compile(root: Path) -> None:
    """Compile all modules with the image's own Python, because its user cannot write the bytecode at run time."""
    [loader] = root.glob("usr/lib/*-linux-gnu/ld-linux-*.so.*")
    python = [loader, "--library-path", loader.parent, root / "usr/bin/python3", "-I", "-S"]
    options = ["-q", "-f", "--invalidation-mode=unchecked-hash", "-s", root, "-p", "/"]
    directories = [root / "usr/lib/nova0/lib", *root.glob("usr/lib/python3.*")]
    subprocess.run([*python, "-m", "compileall", *options, *directories], check=True)


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = "root"
    return member
