"""Builds the command that confines Heat, and the settings that Heat receives."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

from nova0.controller.heat import accounts, installation
from nova0.controller.heat.runner.database import BLOCK_BYTES, MAX_BLOCKS
from nova0.controller.identity.access import STACK_DOMAIN_ID
from nova0.controller.services import Services

UID = 65531  # Debian reserves this ID, so no account has it.
MAX_MEMORY_BYTES = 3 << 30  # This includes the reserved stacks of all threads.
MAX_STACKS_PER_PROJECT = 100
API_SOCKET, CLOUD_SOCKET = "run/heat.sock", "run/heat-cloud.sock"


def command(state_dir: Path) -> list[str]:
    """Return a command that starts the runner without a network, privileges or the files of the cloud."""
    words = ["bwrap", "--die-with-parent", "--new-session", "--hostname", "heat", "--cap-drop", "ALL"]
    words += [f"--unshare-{kind}" for kind in ("pid", "ipc", "net", "uts")]
    words += ["--dev", "/dev", "--proc", "/proc"]
    words += ["--size", str(3 * BLOCK_BYTES * MAX_BLOCKS), "--perms", "1777", "--tmpfs", "/scratch"]
    for path in ("/usr", "/bin", "/lib", "/lib64"):
        words += ["--symlink", os.readlink(path), path] if os.path.islink(path) else ["--ro-bind-try", path, path]
    environment = installation.directory(state_dir)
    python = Path(sys.executable).resolve()
    mounts = {
        Path(sys.base_prefix).resolve(): Path(sys.base_prefix).resolve(),
        Path("/addon/env"): environment,
        Path("/addon/runner"): Path(__file__).with_name("runner"),
        Path("/addon/cloud.sock"): state_dir / CLOUD_SOCKET,
        Path("/etc/heat"): environment / "etc/heat",
    }
    for inside, outside in mounts.items():
        words += ["--dir", str(inside.parent), "--ro-bind", str(outside), str(inside)]
    packages = f"/addon/env/lib/python3.{sys.version_info.minor}/site-packages"
    words += ["--remount-ro", "/", "--chdir", "/scratch", "--clearenv"]
    variables = {"PATH": os.defpath, "HOME": "/scratch", "TMPDIR": "/scratch", "PYTHONPATH": f"/addon:{packages}"}
    for name, value in (variables | {"MALLOC_ARENA_MAX": "2"}).items():
        words += ["--setenv", name, value]
    if os.geteuid() == 0:
        words += ["--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"]
        words += ["setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", "--inh-caps=-all"]
    words += ["prlimit", f"--data={MAX_MEMORY_BYTES}", "--core=0", "choom", "-n", "800", "--"]
    return [*words, str(python), "-S", "-c", "from runner.main import main; main()"]


def settings(services: Services, password: str, key: str) -> dict[str, Any]:
    """Return the sections of heat.conf, and the path on the shared port for each base URL of the cloud."""
    identity = services.url("/identity/v3")
    user = {"auth_type": "v3password", "auth_url": identity, "user_id": accounts.USER_ID, "password": password}
    sections = {
        "DEFAULT": {
            "transport_url": "fake://",
            "auth_encryption_key": key,
            "region_name_for_services": services.region,
            "stack_user_domain_id": STACK_DOMAIN_ID,
            "stack_domain_admin": accounts.NAME,
            "stack_domain_admin_password": password,
            "trusts_delegated_roles": accounts.DELEGATED_ROLE,
            "max_stacks_per_tenant": MAX_STACKS_PER_PROJECT,
            # Heat's own defaults for these three options need the CloudFormation API.
            "default_user_data_format": "RAW",
            "default_software_config_transport": "POLL_SERVER_HEAT",
            "default_deployment_signal_transport": "HEAT_SIGNAL",
            "use_stderr": True,
        },
        "oslo_middleware": {"enable_proxy_headers_parsing": True},
        "paste_deploy": {"api_paste_config": "/etc/heat/api-paste.ini"},
        "trustee": user,
        "keystone_authtoken": {
            **user,
            "project_id": accounts.PROJECT_ID,
            "www_authenticate_uri": identity,
            "region_name": services.region,
            "service_type": "orchestration",
            "token_cache_time": -1,  # Without a cache, a revocation applies to the next request.
        },
    }
    paths = {url: f"/{api}" for api, url in services.own_urls.items()} | {services.public_url.rstrip("/"): ""}
    return {"sections": sections, "paths": paths}
