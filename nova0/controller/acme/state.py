"""Stores the settings, the keys and the certificate as one encrypted value, and reports their health."""

from __future__ import annotations

import time
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from nova0.config import CONF
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.health.issues import Issue
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.controller.services import Services
from nova0.mesh.errors import MeshError
from nova0.objects.acme import AcmeSettings

FACT = "acme"
RENEW_AT, WARN_AT = 2 / 3, 3 / 4  # These are fractions of the certificate's lifetime.
FIRST_RETRY_S, MAX_RETRY_S = 300.0, 6 * 3600.0


class AcmeError(MeshError):
    """The message names the cause, and what the administrator can do."""


class State(msgspec.Struct, kw_only=True):
    """All times are seconds since the epoch. The account key remains when ACME is turned off."""

    account_key: str = ""
    settings: AcmeSettings | None = None
    pem: str = ""  # The chain is followed by its private key.
    obtained: float = 0.0
    expires: float = 0.0
    attempted: float = 0.0
    failures: int = 0
    error: str = ""
    cleanup_error: str = ""
    undelivered: dict[str, str] = {}  # Each controller that has not installed `pem` has a reason.

    def next_attempt(self) -> float:
        """Return when to renew. The delay doubles with each failure, but leaves several attempts before expiry."""
        lifetime = self.expires - self.obtained
        if not self.failures:
            return self.obtained + RENEW_AT * lifetime
        if self.attempted > time.time():  # The clock was wrong during the attempt.
            return time.time()
        return self.attempted + min(FIRST_RETRY_S * 2.0 ** min(self.failures - 1, 10), MAX_RETRY_S, lifetime / 24 + 1)


def load(services: Services) -> State:
    """Return the stored state, or an empty one. Raise AcmeError if its key is lost."""
    row = services.store.read(lambda: FactRow.one("name", FACT))
    text = Vault(services.state_dir).opened(row.value) if row else "{}"
    if text is None:
        raise AcmeError(f"the ACME settings cannot be decrypted, because {KEY_FILE} is missing or wrong")
    return msgspec.json.decode(text, type=State)


def save(services: Services, state: State) -> None:
    sealed = Vault(services.state_dir).sealed(msgspec.json.encode(state).decode())
    services.store.write(lambda: FactRow.put(name=FACT, value=sealed))


def obstacle(services: Services) -> str:
    """Return why this controller's options rule out an ACME certificate, or ""."""
    if CONF.api.external_workers:
        return "[api] external_workers is set: obtain the certificate with the web server that handles TLS"
    if not CONF.api.tls_cert_file:
        return "TLS is off: run `nova0 down`, then `nova0 up --daemon --public IP_ADDRESS`"
    if Path(CONF.api.tls_cert_file).resolve() != (services.state_dir / "tls/server.pem").resolve():
        return "[api] tls_cert_file names your own certificate: remove it, and use `nova0 up --public IP_ADDRESS`"
    return ""


def name_conflict(services: Services, names: list[str]) -> str:
    """Return an explanation if one of the names is the cloud's public address, or ""."""
    if (host := urlsplit(services.configured.public_url).hostname) not in names:
        return ""
    return (
        f"{host} is the cloud's public address, whose clients trust only the cloud's own CA: choose another name, or "
        "restart with `nova0 up --daemon --public IP_ADDRESS` and move those clients to that address"
    )


def issues(services: Services) -> list[Issue]:
    try:
        state = load(services)
    except AcmeError as error:
        return [
            Issue("controller", error.message, "restore that file, or run `nova0 tls acme` again", key="state file")
        ]
    found = [
        Issue(
            host,
            f"the ACME certificate was not updated there: {why}",
            "fix or upgrade that controller",
            key="undelivered",
        )
        for host, why in state.undelivered.items()
    ]
    if state.settings is None:
        return found
    subject, now = f"the ACME certificate for {state.settings.names[0]}", time.time()
    if why := obstacle(services) or name_conflict(services, state.settings.names):
        found.append(Issue("controller", f"{subject} is not in use", why, key="not in use"))
    if state.error or now > state.obtained + WARN_AT * (state.expires - state.obtained):
        what = f"{subject} {'expires' if now < state.expires else 'expired'} at {iso_time(state.expires)}"
        cause = f"failed: {state.error}" if state.error else "is overdue"
        found.append(
            Issue(
                "controller",
                f"{what}, and its renewal {cause}",
                "fix that, then run `nova0 tls renew`",
                key=f"renewal, expired: {now >= state.expires}",
            )
        )
    if state.cleanup_error:
        found.append(
            Issue("controller", state.cleanup_error, "delete the TXT record, fix the hook, and renew", key="cleanup")
        )
    return found


def iso_time(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
