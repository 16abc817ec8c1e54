"""The interface between the accounts and the code that talks to one kind of provider."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol, cast

from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError
from nova0.controller.federation.tables import ProviderRow
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.controller.specs import registry

MAX_TEXT = 255
MAX_GROUPS_PER_USER = 2000
MAX_ACCOUNTS = 100_000  # The limit applies to each provider.
MAX_CHECK_S = 240.0
PROTOCOL = "openid"  # The web UI and `nova0 login` use the mapping of this protocol.


class ProviderError(ApiError):
    """The provider is unreachable or misconfigured. This says nothing about any user, so nobody is suspended."""

    def __init__(self, message: str) -> None:
        super().__init__(503, message, kind="ProviderError")


@dataclass(frozen=True, kw_only=True)
class Profile:
    """A verified statement of a provider about one user. Creating it raises ProviderError for unusable values."""

    subject: str
    name: str
    email: str = ""
    groups: tuple[str, ...] = ()  # A directory gives stable IDs, and an OIDC provider gives the values of its claim.
    enabled: bool = True
    as_of: float = field(default_factory=time.time)  # The query began, or a bearer token was issued, at this time.
    authenticated_at: float | None = None  # A bearer token can stem from a sign-in that is earlier than `as_of`.
    claims: Mapping[str, Any] = field(default_factory=dict)  # The mapping reads these.
    protocol_id: str = ""  # A directory has no protocol and no mapping.
    refresh_token: str = field(default="", repr=False)  # It is encrypted. An empty value keeps the stored token.
    hint: str = ""  # A user who gets no role reads this sentence, for example about a missing groups claim.

    def __post_init__(self) -> None:
        if not 0 < len(self.subject) <= MAX_TEXT or not self.subject.isprintable():
            raise ProviderError(f"The provider's ID of a user must be 1 to {MAX_TEXT} printable characters.")
        if len(self.groups) > MAX_GROUPS_PER_USER:
            raise ProviderError(f"The user {printable(self.name)} is in more than {MAX_GROUPS_PER_USER} groups.")


class Backend(Protocol):
    """The functions of the module `federation.KIND.backend`. They run outside transactions."""

    def check(self, store: Store, state_dir: Path, provider: ProviderRow, is_manual: bool = False) -> None:
        """Confirm or suspend the provider's accounts within MAX_CHECK_S. Raise ProviderError if that is incomplete.

        While a provider works, only a manual check may send it a request that is meant to fail.
        """

    def authenticate(
        self, state_dir: Path, provider: ProviderRow, password: str, *, name: str = "", subject: str = ""
    ) -> Profile | None:
        """Return the user with this name or subject if the password is right. Only a directory has this function."""


def of(provider: ProviderRow) -> Backend:
    """Import the backend of a provider, and with it the protocol's libraries."""
    return cast(Backend, registry.resolve(f"federation.{provider.kind}.backend"))


def secret_of(state_dir: Path, provider: ProviderRow) -> str:
    """Return the client secret or the bind password, which may be empty."""
    secret = Vault(state_dir).opened(provider.secret) if provider.secret else ""
    if secret is None:
        raise ProviderError(
            f"The secret of {provider.id} is unreadable: restore {KEY_FILE}, or add the provider again."
        )
    return secret


def printable(text: str, limit: int = MAX_TEXT) -> str:
    """Return a provider's text as one line of limited length."""
    return "".join(filter(str.isprintable, " ".join(text[:limit].split()))).strip()
