"""Checks that a machine may act as one of several controllers. All functions block."""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from pathlib import Path

from nova0.config import CONF
from nova0.controller import tls
from nova0.controller.auth import tokens
from nova0.controller.db import witness
from nova0.controller.db.migrations import runner
from nova0.controller.db.witness import StoreRefused
from nova0.controller.failover.registry import Lease, Registry
from nova0.controller.identity import credentials
from nova0.controller.volume.encryption import keys, wrapping

MAX_SKEW_S = 30.0
_COMPARED_FILES = (tokens.KEY_FILE, credentials.KEY_FILE)
_CA_CERTIFICATE, _CA_KEY = "tls/ca.pem", "tls/ca.key"


def clock_problem(lease: Lease) -> str:
    """Return why this machine's clock is unfit for a controller, or ""."""
    if lease.skew_s <= MAX_SKEW_S:
        return ""
    return f"this machine's clock differs from the database's by {lease.skew_s:.0f} s: synchronize both with NTP"


def check_database(registry: Registry, cluster: str, *, must_exist: bool) -> None:
    """Raise StoreRefused, StoreTooNew or StoreUnavailable unless the database belongs to the cluster and is usable."""
    connection = registry.connection
    with connection.snapshot():
        found = witness.found_in(connection)
        if found and found.cluster not in ("", cluster):
            raise StoreRefused(
                f"{connection.shown} belongs to another cluster: use a separate database for each cluster"
            )
        runner.pending(connection)
    is_enabled = registry.exists()
    if must_exist and not is_enabled:
        raise StoreRefused(
            f"{connection.shown} is not the database of this cloud's controllers: correct the option store"
        )
    if is_enabled and (problem := clock_problem(registry.read())):
        raise StoreRefused(problem)


def check_keys(registry: Registry, state_dir: Path) -> None:
    """Raise StoreRefused if a key is missing here, or differs from that of the other controllers.

    The first controller creates the keys that a single controller creates on demand, and records their fingerprints."""
    connection = registry.connection
    with connection.snapshot():
        wrapped = keys.some_wrapped(connection, connection.table_names())
    with registry.setting("key_fingerprints") as text:
        expected = json.loads(text[0])
        if not expected:
            tokens.read_key(state_dir)
            credentials.Vault(state_dir).sealed("")
            tls.ensure_authority(state_dir / "tls")
        actual = {name: _digest(state_dir / name) for name in _COMPARED_FILES if (state_dir / name).exists()}
        if CONF.volume.key_encryption_key_command:  # A key store that is down must not keep the cloud down.
            actual[wrapping.FILE] = expected.get(wrapping.FILE)
        with suppress(wrapping.Locked):
            actual[wrapping.FILE] = wrapping.fingerprint(state_dir, may_make=not expected and not wrapped)
        # Earlier releases compare the CA's certificate and refuse unknown entries. Each controller signs that
        # certificate again for itself, so the entry stays as it is, and the key has a separate setting.
        actual[_CA_CERTIFICATE] = expected.get(_CA_CERTIFICATE)
        text[0] = _agreed(expected, actual, state_dir)
    with registry.setting("ca_fingerprint") as text:
        path = state_dir / _CA_KEY
        text[0] = _agreed(json.loads(text[0]), {_CA_KEY: _digest(path)} if path.exists() else {}, state_dir)


def _agreed(expected: dict[str, str], actual: dict[str, str], state_dir: Path) -> str:
    """Return the fingerprints to store. Raise StoreRefused if one differs from the stored one."""
    if wrong := [name for name, digest in expected.items() if actual.get(name) != digest]:
        raise StoreRefused(
            f"{', '.join(wrong)} in {state_dir} is missing or differs from the key of the other controllers: copy "
            "it from one of them, or use the same key_encryption_key_command"
        )
    return json.dumps({name: digest for name, digest in actual.items() if digest}, sort_keys=True)


def _digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes().strip()).hexdigest()
