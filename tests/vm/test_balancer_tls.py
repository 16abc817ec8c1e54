"""TLS termination, client authentication and re-encryption in real HAProxy."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime, timedelta
from typing import get_args

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from nova0.objects.network.balancers import Header, Tls
from tests.vm import test_balancers
from tests.vm.balancers import a_listener, a_monitor, a_pool, request
from tests.vm.test_balancer_policies import reject, rule

pytestmark = pytest.mark.root
lb, site = test_balancers.lb, test_balancers.site
CIPHER, SUITE = "ECDHE-ECDSA-AES128-GCM-SHA256", "TLS_CHACHA20_POLY1305_SHA256"
START, END = (datetime.now(UTC) + timedelta(days) for days in (-30, 30))


class Identity:
    """A key and its certificate. It is a certificate authority if it has no issuer."""

    def __init__(self, name: str, issuer: Identity | None = None) -> None:
        self.key, self.name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string(f"CN={name}")
        self.serial, signer = x509.random_serial_number(), issuer or self
        builder = x509.CertificateBuilder(signer.name, self.name, self.key.public_key(), self.serial, START, END)
        builder = builder.add_extension(x509.BasicConstraints(issuer is None, None), True)
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False)
        self.certificate = builder.sign(signer.key, SHA256()).public_bytes(Encoding.PEM).decode()
        self.pem = self.certificate + self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()

    def revoke(self, other: Identity) -> str:
        builder = x509.CertificateRevocationListBuilder(self.name, START, END)
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(other.serial, START).build())
        return builder.sign(self.key, SHA256()).public_bytes(Encoding.PEM).decode()


CA = Identity("ca")
FIRST, SECOND, REVOKED = (Identity(name, CA) for name in ("first.org", "second.org", "revoked.org"))
TRUST = {"ca": CA.certificate, "crl": CA.revoke(REVOKED)}


def settings(*identities: Identity, **values) -> Tls:
    defaults = {"ciphers": f"{SUITE}:{CIPHER}", "versions": ("TLSv1.2", "TLSv1.3"), "alpn": ("h2", "http/1.1")}
    return Tls(**defaults | {"certificates": tuple(one.pem for one in identities)} | values)


@pytest.fixture
def context(tmp_path):
    def make(identity: Identity | None = None, side=ssl.PROTOCOL_TLS_CLIENT) -> ssl.SSLContext:
        made = ssl.SSLContext(side)
        made.load_verify_locations(cadata=CA.certificate)
        made.verify_mode = ssl.CERT_REQUIRED
        if identity:
            (tmp_path / "identity").write_text(identity.pem)
            made.load_cert_chain(tmp_path / "identity")
        return made

    return make


def terminate(lb, tls: Tls, **values) -> None:
    lb.serve(a_pool(lb.a), protocol="TERMINATED_HTTPS", tls=tls, **values)


def connect(lb, context: ssl.SSLContext, name: str = "first.org") -> ssl.SSLSocket:
    return context.wrap_socket(lb.connect(), server_hostname=name)


def test_termination_follows_sni_versions_ciphers_alpn_and_hsts(lb, context):
    terminate(lb, settings(FIRST, SECOND), hsts_max_age=0, hsts_include_subdomains=True, hsts_preload=True)
    for name in ("first.org", "second.org"):
        with connect(lb, context(), name) as link:
            assert request(link).headers["Strict-Transport-Security"] == "max-age=0; includeSubDomains; preload"
            assert link.cipher()[0] == SUITE
    terminate(lb, settings(FIRST, versions=("TLSv1.2",)))
    (client := context()).set_alpn_protocols(["h2"])
    with connect(lb, client) as link:
        assert (link.version(), link.cipher()[0], link.selected_alpn_protocol()) == ("TLSv1.2", CIPHER, "h2")
    with_keys = [path for path in lb.slot.path.rglob("*") if path.is_file() and "PRIVATE KEY" in path.read_text()]
    assert sorted(path.stat().st_mode & 0o777 for path in with_keys) == [0o600, 0o640]


@pytest.mark.full
@pytest.mark.filterwarnings("ignore:ssl.TLSVersion")
def test_an_old_tls_version_works_if_it_is_enabled(lb, context):
    terminate(lb, settings(FIRST, versions=("TLSv1.1",), ciphers="ECDHE-ECDSA-AES128-SHA"))
    (client := context()).set_ciphers("DEFAULT:@SECLEVEL=0")
    client.minimum_version = ssl.TLSVersion.TLSv1_1
    with connect(lb, client) as link:
        assert link.version() == "TLSv1.1"


@pytest.mark.full
def test_client_certificates(lb, context):
    def get(identity):
        with connect(lb, context(identity)) as link:
            return request(link, "/", {"X-SSL-Client-CN": "forged"})

    terminate(lb, settings(FIRST, **TRUST), client_authentication="MANDATORY", headers=get_args(Header))
    seen = get(SECOND).seen
    assert (seen["x-ssl-client-cn"], seen["x-ssl-issuer"]) == ("second.org", "/CN=ca")
    assert seen["x-forwarded-proto"] == "https" and all(seen[name.lower()] for name in get_args(Header))
    for refused in (None, REVOKED, Identity("stranger")):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            get(refused)
    policy = reject(
        rule("SSL_CONN_HAS_CERT", "EQUAL_TO", "True"),
        rule("SSL_VERIFY_RESULT", "EQUAL_TO", "0"),
        rule("SSL_DN_FIELD", "STARTS_WITH", "second", "CN"),
    )
    terminate(lb, settings(FIRST, **TRUST), client_authentication="OPTIONAL", policies=(policy,))
    assert [get(one).status for one in (None, FIRST, SECOND)] == [200, 200, 403]


@pytest.mark.full
@pytest.mark.parametrize("kind", ["HTTPS", "TLS-HELLO"])
def test_reencryption_and_tls_monitors(lb, site, context, kind):
    good, revoked = (
        lb.backends(site.guest, name, tls=context(one, ssl.PROTOCOL_TLS_SERVER))[0]
        for name, one in (("g", FIRST), ("r", REVOKED))
    )
    lb.serve(a_pool(good, revoked, tls=settings(SECOND, **TRUST), monitor=a_monitor(kind)))
    lb.wait_for_health({good: True, revoked: False})
    assert lb.names() == {"g": 4}
    lb.serve(a_pool(revoked, tls=settings(SECOND)))
    assert lb.names() == {"r": 4}
    good.tls.verify_mode = ssl.CERT_NONE
    lb.serve(a_pool(good, lb.a, protocol="HTTPS", monitor=a_monitor(kind)))
    lb.wait_for_health({good: True, lb.a: False})
    with connect(lb, context()) as link:
        assert request(link).seen["name"] == "g"


@pytest.mark.full
def test_errors_name_the_setting_and_reveal_no_key_or_path(lb, caplog):
    mismatched = SECOND.pem.replace(SECOND.certificate, FIRST.certificate)
    for tls, reason in (
        (settings(certificates=(mismatched,)), "private key"),
        (settings(FIRST, ciphers="NONSENSE"), "cipher list"),
        (settings(FIRST, versions=("TLSv1.1", "TLSv1.3")), "consecutive"),
    ):
        error = lb.attempt(a_listener(None, protocol="TERMINATED_HTTPS", tls=tls)).error
        assert reason in error and "/" not in error
    assert SECOND.pem.splitlines()[-3] not in caplog.text
