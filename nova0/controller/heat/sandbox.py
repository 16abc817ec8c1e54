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
from nova0.system import sandbox

UID = installation.UID
MAX_MEMORY_BYTES = 3 << 30  # This includes the reserved stacks of all threads.
MAX_STACKS_PER_PROJECT = 100
API_SOCKET, CLOUD_SOCKET = "run/heat.sock", "run/heat-cloud.sock"


def command(state_dir: Path) -> list[str]:
    """Return a command that starts the runner without a network, privileges or the files of the cloud."""
    words = ["--hostname", "heat"]
    words += ["--size", str(3 * BLOCK_BYTES * MAX_BLOCKS), "--perms", "1777", "--tmpfs", "/scratch"]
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
    words += ["--remount-ro", "/", "--chdir", "/scratch"]
    program = ["env", "-i", f"PATH={os.defpath}", "HOME=/scratch", "TMPDIR=/scratch", f"PYTHONPATH=/addon:{packages}"]
    program += ["MALLOC_ARENA_MAX=2", "prlimit", f"--data={MAX_MEMORY_BYTES}", "--core=0", "choom", "-n", "800", "--"]
    return sandbox.command(UID, words, [*program, str(python), "-S", "-c", "from runner.main import main; main()"])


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
