"""Horizon as PyPI has it, with nothing but its local_settings, on another machine than the cloud, in a browser."""

from __future__ import annotations

import json
import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import yaml

from tests.vm.hosts import Host, Switch

pytestmark = [pytest.mark.long, pytest.mark.root]

HERE = Path(__file__).parent
HORIZON, ITS_ADDRESS = "horizon>=27,<28", "127.0.0.1:8000"
ROOMY = {"MAX_ENTRIES": 100_000}  # or its styles push its sessions out of its cache


def inside(machine: Host, *words: str | Path) -> list[str]:
    return ["ip", "netns", "exec", machine.namespace, *map(str, words)]


@contextmanager
def cloud_on(machine: Host) -> Iterator[dict]:
    """Its entries of clouds.yaml."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("NOVA0_", "OS_", "XDG_"))}
    variables |= {"HOME": str(machine.state_dir), "NOVA0_STATE_PATH": str(machine.state_dir)}
    variables |= {"NOVA0_MY_IP": machine.address}
    nova0 = inside(machine, Path(sys.executable).parent / "nova0")
    try:
        subprocess.run([*nova0, "up", "--fake", "--daemon", "--public", machine.address], env=variables, check=True)
        yield yaml.safe_load((machine.state_dir / ".config/openstack/clouds.yaml").read_text())["clouds"]
    finally:
        subprocess.run([*nova0, "down"], env=variables, check=False)


@contextmanager
def horizon_on(machine: Host, programs: Path, entry: dict, folder: Path) -> Iterator[None]:
    settings = {
        "OPENSTACK_KEYSTONE_URL": entry["auth"]["auth_url"],
        "OPENSTACK_SSL_CACERT": entry["cacert"],
        # what any Horizon needs that runs without a web server and memcached
        "ALLOWED_HOSTS": ["127.0.0.1"],
        "SECRET_KEY": secrets.token_hex(32),
        "STATIC_ROOT": str(folder / "static"),
        "CACHES": {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache", "OPTIONS": ROOMY}},
    }
    (folder / "local").mkdir()
    (folder / "local/__init__.py").touch()
    (folder / "local/local_settings.py").write_text("".join(f"{name} = {one!r}\n" for name, one in settings.items()))
    variables = {"PYTHONPATH": str(folder), "DJANGO_SETTINGS_MODULE": "openstack_dashboard.settings"}
    variables |= {"PATH": os.environ["PATH"], "HOME": str(folder)}
    admin = programs / "django-admin"
    subprocess.run([admin, "collectstatic", "--noinput", "--link"], env=variables, check=True)
    words = inside(machine, admin, "runserver", "--noreload", "--insecure", ITS_ADDRESS)
    with (
        (folder / "horizon.log").open("w") as log,
        subprocess.Popen(words, env=variables, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.terminate()


@pytest.mark.timeout(1800)
@pytest.mark.covers("S029", "S035")
def test_stock_horizon_on_another_machine_launches_deletes_and_shows_all_its_panels(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(HERE.parents[1] / "scripts/conformance.d")
    import installs

    programs = installs.from_pypi("horizon", HORIZON)
    with ExitStack() as stack:
        switch = Switch(f"n0h{os.getpid()}")
        stack.callback(switch.close)
        first, second = switch.host(), switch.host()
        entries = stack.enter_context(cloud_on(first))
        stack.enter_context(horizon_on(second, programs, entries["nova0"], tmp_path))
        journey = inside(second, sys.executable, HERE / "journeys/with_horizon.py", f"http://{ITS_ADDRESS}")
        done = subprocess.run(journey, input=json.dumps(entries), text=True, check=False)
        assert done.returncode == 0, (tmp_path / "horizon.log").read_text()[-5000:]
        assert "Traceback" not in (first.state_dir / "log/controller.log").read_text()
