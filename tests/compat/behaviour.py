"""Print what commands do on an ephemeral cloud: its initial resources, and each command's exit code and effect.

The script runs under every release, so it imports only nova0's public names. Each command runs twice.
"""

import contextlib
import io
import json
import os
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from nova0.cli.main import main
from nova0.testing import EphemeralCloud

# The last lines run as the administrator.
COMMANDS = """
launch tiny only --no-wait
launch tiny web
rm web
launch tiny placed --host HOST
launch missing-image other
stop only
start only
snapshot only saved
volume create data 1
expose only 80
expose only 80 --rm
volume rm data --yes
rm only
admin: class add students.csv --name course
"""
LISTS = {
    "servers": "/v2.1/servers?all_tenants=1",
    "flavors": "/v2.1/flavors",
    "images": "/image/v2/images",
    "volumes": "/volume/v3/volumes?all_tenants=1",
    "projects": "/identity/v3/projects",
    "users": "/identity/v3/users",
    **{
        name: f"/network/v2.0/{name.replace('_', '-')}"
        for name in ("networks", "subnets", "routers", "floatingips", "security_group_rules")
    },
}


class Administrator:
    def __init__(self, cloud):
        auth, self._url = cloud.settings("nova0-admin")["auth"], cloud.url
        user = {"name": auth["username"], "domain": {"id": "default"}, "password": auth["password"]}
        scope = {"project": {"name": auth["project_name"], "domain": {"id": "default"}}}
        body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}}
        self._headers = {"Content-Type": "application/json"}
        with self._open("/identity/v3/auth/tokens", json.dumps(body).encode()) as answer:
            self._headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]

    def _open(self, path, data=None):
        return urllib.request.urlopen(urllib.request.Request(self._url + path, data, self._headers), timeout=60)

    def get(self, path):
        with self._open(path) as answer:
            return json.load(answer)

    def names(self):
        """Return the names of all resources once no server has a task."""
        servers = "/v2.1/servers/detail?all_tenants=1"
        while any(one["OS-EXT-STS:task_state"] or one["status"] == "BUILD" for one in self.get(servers)["servers"]):
            time.sleep(0.05)
        return {kind: sorted(one.get("name") or "" for one in self.get(path)[kind]) for kind, path in LISTS.items()}


def observe(cloud):
    administrator = Administrator(cloud)
    host = administrator.get("/v2.1/os-hypervisors")["hypervisors"][0]["hypervisor_hostname"]
    administrator.get("/network/v2.0/security-groups")  # The first list creates the default group of the project.
    before = administrator.names()
    found = {f"initial {kind}": names for kind, names in before.items()}
    os.environ["OS_CLIENT_CONFIG_FILE"] = cloud.environment["OS_CLIENT_CONFIG_FILE"]
    for line in COMMANDS.strip().splitlines():
        if line.startswith("admin: "):
            os.environ["OS_CLOUD"] = "nova0-admin"
        words = line.removeprefix("admin: ").replace("HOST", host).split()
        for attempt in ("first", "again") if "only --no-wait" not in line else ("first",):
            with contextlib.redirect_stdout(io.StringIO()):
                code = main(words)
            after = administrator.names()
            effect = {kind: len(after[kind]) - len(before[kind]) for kind in LISTS}
            found[f"{line} ({attempt})"] = {"exit": code} | {kind: count for kind, count in effect.items() if count}
            before = after
    return found


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, contextlib.chdir(home), EphemeralCloud() as started:
        os.environ.update(HOME=home, NOVA0_STATE_PATH=f"{home}/state")
        Path("students.csv").write_text("user,group\nstudent1,team\nstudent2,team\n")
        result = observe(started)
    lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(value)}" for name, value in result.items())
    sys.stdout.write(f"{{\n{lines}\n}}\n")
