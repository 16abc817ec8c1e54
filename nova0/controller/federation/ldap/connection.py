"""Connects to one LDAP server through ldap3, and turns each failure into a ProviderError that names its cause."""

from __future__ import annotations

import socket
import ssl
import stringprep
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import gevent
import ldap3
from ldap3.core.exceptions import LDAPException

from nova0.controller.federation.backend import MAX_ACCOUNTS, ProviderError, printable
from nova0.controller.federation.ldap.settings import Settings
from nova0.controller.federation.trust import tls_context
from nova0.system.threads import let_others

TCP_TIMEOUT_S = 3.0  # It applies to each address of a host.
CONNECT_TIMEOUT_S = 5.0  # It includes the name resolution, TLS and the bind of the service account.
ANSWER_TIMEOUT_S = 30.0
MAX_ANSWER_BYTES = 32 << 20
PAGE_SIZE = 200
_START_TLS, _PAGED_RESULTS = "1.3.6.1.4.1.1466.20037", "1.2.840.113556.1.4.319"
# Servers refuse a wrong password, or a locked or disabled account, with one of these results.
_REFUSALS = (
    "invalidCredentials",
    "inappropriateAuthentication",
    "insufficientAccessRights",
    "constraintViolation",
    "unwillingToPerform",
    "noSuchObject",
)
_HINTS = {
    "invalidCredentials": "Check the bind DN and its password",
    "noSuchObject": "Check the base DN, and that the bind DN may read it",
    "referral": "nova0 follows no referrals, so use a server that stores this base DN",
    **dict.fromkeys(("sizeLimitExceeded", "adminLimitExceeded"), "Raise the server's search limits for the bind DN"),
    **dict.fromkeys(("confidentialityRequired", "strongerAuthRequired"), "The server requires TLS"),
    **dict.fromkeys(("operationsError", "insufficientAccessRights"), "Use a bind DN that may search the directory"),
}


class Entry(NamedTuple):
    dn: str
    attributes: dict[str, list[bytes]]  # The names are in lower case.

    def values(self, attribute: str) -> list[bytes]:
        return self.attributes.get(attribute.lower(), [])

    def text(self, attribute: str) -> str:
        """Return the first value of an attribute, or an empty string."""
        return next(iter(self.values(attribute)), b"").decode(errors="replace")


class Connection:
    def __init__(self, url: str, settings: Settings, secret: str) -> None:
        self.settings, self._secret, self._url = settings, secret, urlsplit(url)
        port = self._url.port or (636 if self._url.scheme == "ldaps" else 389)
        self._ldap = ldap3.Connection(
            ldap3.Server(self._url.hostname, port, get_info=ldap3.NONE, connect_timeout=TCP_TIMEOUT_S),
            read_only=True,
            auto_referrals=False,  # A referral would send the password to any server.
            auto_range=False,  # ldap3 would ignore a failed request for a range, and return only some members.
            auto_escape=False,
            check_names=False,
            return_empty_attributes=False,
        )
        decode = self._ldap.strategy.decode_response_fast

        def decode_and_yield(message: Any) -> Any:
            let_others()
            return decode(message)

        self._ldap.strategy.decode_response_fast = decode_and_yield
        self._ldap.strategy.socket_size = 1 << 16

    def open(self) -> None:
        self._ldap.open(read_server_info=False)
        plain = self._ldap.socket
        plain.settimeout(ANSWER_TIMEOUT_S)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._ldap.socket = _LimitedSocket(plain)
        if not self.settings.plain_text:
            if self._url.scheme == "ldap" and self._call("extended", _START_TLS) != "success":
                raise ProviderError("The server refuses StartTLS. Give it a certificate, or use an ldaps:// URL.")
            # ldap3's own TLS code matches host names itself, and fails for IP addresses from Python 3.12.
            context = tls_context(self.settings.ca_certificate)
            self._ldap.socket = _LimitedSocket(context.wrap_socket(plain, server_hostname=self._url.hostname))
        if self.settings.bind_dn:
            self._bind_for_searches()

    def close(self) -> None:
        if stream := self._ldap.socket:
            with suppress(LDAPException, OSError):
                stream.settimeout(0)
                self._ldap.unbind()
            stream.close()

    def verify(self, dn: str, password: str) -> bool:
        """Return whether a user's password is right. Only then can the connection search again."""
        if not dn or not is_password(password) or self._bind(dn, password) in _REFUSALS:
            return False
        self._require_success(f"The bind as {printable(dn)}")
        self._bind_for_searches()
        return True

    def read(self, dn: str, attributes: Sequence[str]) -> Entry:
        """Return one entry. It has no attributes if the server does not show it."""
        self._call("search", dn, "(objectClass=*)", ldap3.BASE, ldap3.DEREF_NEVER, attributes)
        return next(iter(self._entries()), Entry(dn, {}))

    def search(self, base: str, query: str, attributes: Sequence[str], page_size: int = 0) -> Iterator[Entry]:
        """Yield all matching entries with all their values, or raise ProviderError."""
        cookie, count, arguments = None, 0, (base, query, ldap3.SUBTREE, ldap3.DEREF_NEVER, sorted(set(attributes)))
        while cookie != b"":
            self._call("search", *arguments, paged_size=page_size or PAGE_SIZE, paged_cookie=cookie)
            self._require_success(f"The search in {base}")
            control = (self._ldap.result.get("controls") or {}).get(_PAGED_RESULTS)
            cookie, page = control["value"]["cookie"] if control else b"", self._entries()
            if (count := count + len(page)) > MAX_ACCOUNTS:
                raise ProviderError(f"{base} has more than {MAX_ACCOUNTS} users or groups. Narrow it with a filter.")
            for entry in page:
                let_others()
                self._complete_ranges(entry)
                yield entry

    def _complete_ranges(self, entry: Entry) -> None:
        """Fetch the rest of each attribute that Active Directory returns in parts, such as member;range=0-1499."""
        for key in [key for key in entry.attributes if ";range=" in key]:
            name = key.partition(";")[0]
            values = entry.attributes[name] = entry.attributes.pop(key)
            while not key.endswith("-*"):
                start = f"{name};range={len(values)}-"
                more = self.read(entry.dn, [f"{start}*"]).attributes
                key = next((one for one in more if one.startswith(start) and more[one]), "")
                if not key or len(values) > 2 * MAX_ACCOUNTS:
                    raise ProviderError(f"Only {len(values)} values of {name} in {printable(entry.dn)} could be read.")
                values += more[key]

    def _entries(self) -> list[Entry]:
        """Return the entries of the last answer, without the references to other servers."""
        return [
            Entry(one["dn"], {name.lower(): values or [] for name, values in one["raw_attributes"].items()})
            for one in self._ldap.response
            if one["type"] == "searchResEntry"
        ]

    def _bind_for_searches(self) -> None:
        self._bind(self.settings.bind_dn, self._secret)
        self._require_success(f"The bind as {self.settings.bind_dn or 'an anonymous user'}")

    def _bind(self, dn: str, password: str) -> str:
        # ldap3 sends bytes unchanged. It would apply SASLprep to text, which can alter a password or make it empty.
        self._ldap.user, self._ldap.password = dn, password.encode(errors="surrogatepass")
        self._ldap.authentication = ldap3.SIMPLE if dn else ldap3.ANONYMOUS
        return self._call("bind", read_server_info=False)

    def _call(self, operation: str, *arguments: Any, **options: Any) -> str:
        """Run an operation, and return the name of its result."""
        self._ldap.socket.remaining = MAX_ANSWER_BYTES
        try:
            getattr(self._ldap, operation)(*arguments, **options)
        except (LookupError, TypeError, ValueError) as error:  # ldap3's decoder does not validate its input.
            raise ProviderError("The answer is not valid LDAP. Check the URL's scheme and port.") from error
        return str(self._ldap.result["description"])

    def _require_success(self, what: str) -> None:
        name, detail = self._ldap.result["description"], printable(self._ldap.result["message"] or "")
        if name != "success":
            hint = _HINTS.get(name, "See the server's log")
            raise ProviderError(f"{what} failed with {name}{detail and f' ({detail})'}. {hint}.")


class _LimitedSocket:
    """A socket that limits the size of an answer, and lets deadlines expire while data keeps arriving."""

    def __init__(self, inner: socket.socket) -> None:
        self._inner, self.remaining = inner, 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def recv(self, size: int) -> bytes:
        let_others()
        data = self._inner.recv(size)
        self.remaining -= len(data)
        if self.remaining < 0:
            raise ProviderError(f"An answer exceeds {MAX_ANSWER_BYTES >> 20} MiB. Narrow the groups with a filter.")
        return data


@contextmanager
def connected(url: str, settings: Settings, secret: str, within_s: float) -> Iterator[Connection]:
    """Provide a connection that is ready to search. The deadline covers the caller's block too."""
    connection = None
    try:
        with gevent.Timeout(within_s, _Deadline(within_s)):
            connection = Connection(url, settings, secret)
            with gevent.Timeout(CONNECT_TIMEOUT_S, _Deadline(CONNECT_TIMEOUT_S)):
                connection.open()
            yield connection
    except (ProviderError, _Deadline, LDAPException, OSError) as error:
        raise ProviderError(f"{url}: {_explain(error)}") from error
    finally:
        if connection:
            connection.close()


class _Deadline(BaseException):
    """The server took too long. ldap3 would catch an ordinary exception."""


def _explain(error: BaseException) -> str:
    if isinstance(error, ProviderError):
        return error.message
    if isinstance(error, _Deadline):
        return f"The server did not answer within {error.args[0]:.0f} seconds."
    if isinstance(error, ssl.SSLCertVerificationError):
        cause = error.verify_message.rstrip(".")
        if "mismatch" in cause:
            return f"The certificate is for another host name ({cause}). Use that name in the URL."
        if "expired" in cause or "not yet valid" in cause:
            return f"The {cause}. Renew it, or correct the controller's clock."
        return f"The certificate is from an unknown CA ({cause}). Give the CA's certificate with --ca-file."
    cause = printable(str(error)).replace("invalid server address", "the host name cannot be resolved")
    return f"The connection failed ({cause}). Check the server, and the URL's scheme and port."


def is_password(text: str) -> bool:
    """Return False for text that a server may reduce to nothing, because it would then accept an anonymous bind."""
    return "\0" not in text and not all(map(stringprep.in_table_b1, text))
