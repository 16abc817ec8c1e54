"""Installs OpenStack's Glance from PyPI into its own environment, and runs it on loopback."""

import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import requests

from tests.waiting import wait_until

PACKAGES = ("glance==33.0.0", "python-glanceclient>=4.10,<5", "gunicorn>=23")
CONFIG = """
[DEFAULT]
enabled_backends = local:file
[database]
connection = sqlite:///{directory}/glance.db
[glance_store]
default_backend = local
[local]
filesystem_store_datadir = {directory}/images
[os_glance_staging_store]
filesystem_store_datadir = {directory}/staging
[os_glance_tasks_store]
filesystem_store_datadir = {directory}/tasks
[paste_deploy]
flavor = keystone
config_file = {environment}/etc/glance/glance-api-paste.ini
[keystone_authtoken]
www_authenticate_uri = {auth_url}
auth_url = {auth_url}
auth_type = v3password
username = admin
password = {password}
project_name = admin
user_domain_id = default
project_domain_id = default
"""


def installed():
    """Return the directory of the environment, which later runs reuse."""
    environment = Path(sys.prefix, "glance")
    mark = environment / "mark"
    if not mark.exists() or mark.read_text() != str(PACKAGES):
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
        subprocess.run([environment / "bin/pip", "install", "-q", "--no-compile", *PACKAGES], check=True)
        mark.write_text(str(PACKAGES))
    return environment


@contextmanager
def running(directory, port, auth_url, password):
    """Yield the URL of a Glance that validates tokens at `auth_url`, where `password` is the administrator's."""
    environment, address, config = installed(), f"127.0.0.1:{port}", directory / "glance-api.conf"
    config.write_text(CONFIG.format(directory=directory, environment=environment, auth_url=auth_url, password=password))
    subprocess.run([environment / "bin/glance-manage", "--config-file", config, "db_sync"], check=True)
    command = [environment / "bin/gunicorn", "--bind", address, "--threads", "4", "glance.wsgi.api:application"]
    process = subprocess.Popen(command, env={"OS_GLANCE_CONFIG_DIR": directory, "HOME": directory}, cwd=directory)

    def answers():
        assert process.poll() is None, "Glance has exited"
        try:
            return requests.get(f"http://{address}/versions", timeout=120).ok
        except requests.ConnectionError:
            return False

    try:
        wait_until(answers, "Glance answers", 120, 0.2)
        yield f"http://{address}"
    finally:
        process.terminate()
        process.wait()
