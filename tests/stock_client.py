"""Finds the stock OpenStack clients, and provides an `openstack` program that starts quickly."""

import atexit
import os
import subprocess
import tempfile
from functools import cache
from pathlib import Path

import pytest


def clients_bin() -> Path:
    """Return the directory of the clients' programs: NOVA0_TEST_CLIENTS, or the one that scripts/test has created."""
    directory = Path(os.environ.get("NOVA0_TEST_CLIENTS") or Path(__file__).parents[1] / ".venv-clients/bin")
    if not (directory / "openstack").exists():
        pytest.skip("no openstack client: set NOVA0_TEST_CLIENTS to the bin directory of an environment that has it")
    return directory


@cache
def forked_openstack() -> Path:
    """Return a program that runs `openstack` in a fork. Its directory contains no other program."""
    directory = tempfile.TemporaryDirectory(prefix="nova0-client-")
    atexit.register(directory.cleanup)
    program, script = Path(directory.name, "openstack"), Path(__file__).parent / "api/forking_client.py"
    words = [clients_bin() / "python", "-P", script, clients_bin() / "openstack", program]
    server = subprocess.Popen(words, env={"HOME": "/dev/null"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(server.communicate)
    assert server.stdout.readline(), "the openstack client could not be imported"
    return program
