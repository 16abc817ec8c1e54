"""Certificates for listeners are verified, normalized and sealed with the master key."""

import base64
import codecs
from datetime import UTC, datetime

import pytest
from cell_tree import ok
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, pkcs7, pkcs12
from secret_requests import BINARY, V1, container, issued, store

from nova0.config import CONF
from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.secrets import sealing, tls
from nova0.controller.secrets.tls_formats import Unusable, normalize
from nova0.controller.volume.encryption import keys, wrapping

ROOT = issued("root")
MIDDLE = issued("middle", ROOT)
LEAF = issued("leaf", MIDDLE)
CHAIN = LEAF.pem + MIDDLE.pem + ROOT.pem
NORMAL = CHAIN + LEAF.key_pem
LEGACY = PrivateFormat.PKCS12.encryption_builder().key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC)


def read(cloud, http, reference, kind="certificate", role="member"):
    context = RequestContext(request_id="", user_id=http.user_id, project_id=http.project_id, roles=frozenset([role]))
    return tls.read(Caller(context=context, services=cloud.services), reference, kind)


def unsealed(cloud, sealed):
    wrapping.preload(cloud.services.state_dir)
    return cloud.store.read(lambda: tls.unseal(cloud.services.state_dir, sealed)).encode()


def test_all_usual_forms_give_the_same_pem():
    for data in (
        LEAF.key_pem + ROOT.pem + b"subject=leaf\n" + LEAF.pem + MIDDLE.pem + LEAF.pem,
        codecs.BOM_UTF8 + NORMAL.replace(b"\n", b"\r\n"),
        NORMAL.decode().encode("utf-16"),
        NORMAL.replace(b"\n", b" "),
        LEAF.bundle(ROOT, MIDDLE),
        base64.encodebytes(LEAF.bundle(MIDDLE, ROOT)),
        LEAF.bundle(MIDDLE, ROOT, encryption=LEGACY.hmac_hash(hashes.SHA1()).build(b"word")),
        CHAIN
        + LEAF.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, BestAvailableEncryption(b"word")),
    ):
        assert normalize("certificate", {"certificate": data, "private_key_passphrase": b"word\n"}) == NORMAL
    assert normalize("ca", {"certificate": NORMAL}) == CHAIN
    now = datetime.now(UTC)
    builder = x509.CertificateRevocationListBuilder().issuer_name(ROOT.certificate.subject)
    crl = builder.last_update(now).next_update(now).sign(ROOT.key, hashes.SHA256())
    assert normalize("crl", {"certificate": crl.public_bytes(Encoding.DER)}) == crl.public_bytes(Encoding.PEM)


def test_unusable_content_is_refused_with_its_cause():
    for cause, data in {
        "no private keys": CHAIN,
        "2 private keys": NORMAL + ROOT.key_pem,
        "no certificate": LEAF.key_pem,
        "does not match": LEAF.pem + ROOT.key_pem,
        "END line": NORMAL + ROOT.pem[:99],
        "is encrypted": LEAF.bundle(encryption=BestAvailableEncryption(b"word")),
        "2048 bits": issued("weak", key=rsa.generate_private_key(65537, 1024)).bundle(),
        "limit is 16": LEAF.bundle(*(issued("other") for _ in range(16))),
    }.items():
        with pytest.raises(Unusable, match=cause):
            normalize("certificate", {"certificate": data})


def test_the_copy_of_a_container_needs_access_to_each_secret_and_outlives_them(cloud):
    parts = {
        "certificate": LEAF.certificate.public_bytes(Encoding.DER),
        "intermediates": pkcs7.serialize_certificates([ROOT.certificate, MIDDLE.certificate], Encoding.PEM),
        "private_key": LEAF.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, BestAvailableEncryption(b"word")),
        "private_key_passphrase": b"word",
    }
    secrets = {name: store(cloud.demo, data) for name, data in parts.items()}
    path = container(cloud.demo, "certificate", **secrets)
    for shared in (path, *secrets.values()):
        with pytest.raises(BadRequest, match="You may not use"):
            read(cloud, cloud.stranger, cloud.url + path)
        ok(cloud.demo.put(f"{shared}/acl", {"read": {"users": [cloud.stranger.user_id]}}))
    with pytest.raises(ApiError, match="role member"):
        read(cloud, cloud.demo, path, role="reader")
    sealed = read(cloud, cloud.stranger, path[-36:])
    ok(cloud.demo.delete(secrets["private_key"]))
    assert unsealed(cloud, sealed) == NORMAL
    for reference, cause in (
        (path, "not be found"),
        (store(cloud.demo, None), "no payload"),
        (store(cloud.demo), "PKCS"),
    ):
        with pytest.raises(BadRequest, match=cause):
            read(cloud, cloud.demo, reference)


@pytest.mark.long
def test_an_endless_key_derivation_is_stopped(cloud):
    bundle = LEAF.bundle(encryption=LEGACY.kdf_rounds(0x7F00).build(b"word"))
    # The file ends with the MAC's salt and its number of rounds. Two bytes of the salt make space for a larger number.
    salt = next(length for length in (8, 16) if bundle[-length - 6 : -length - 4] == bytes([4, length]))
    bundle = bundle[: -salt - 5] + bytes([salt - 2]) + bytes(salt - 2) + b"\x02\x04\x7f\xff\xff\xff"
    with pytest.raises(BadRequest, match="CPU time"):
        read(cloud, cloud.demo, store(cloud.demo, bundle))


@pytest.mark.parametrize("fault", ["lost", "foreign"])
def test_a_wrong_master_key_encrypts_nothing_and_is_not_replaced(cloud, tmp_path, fault):
    path, state_dir = store(cloud.demo), cloud.services.state_dir
    sealed, file = sealing.seal(cloud.services, NORMAL, tls.LABEL), state_dir / wrapping.FILE
    kept = file.rename(tmp_path / "kept")
    try:
        if fault == "foreign":
            file.write_text("a" * 64)
        for answer in (
            cloud.demo.get(f"{path}/payload"),
            cloud.demo.post(f"{V1}/secrets", {"payload": "YQ==", **BINARY}),
        ):
            assert wrapping.FILE in ok(answer, 503)["description"]
        with pytest.raises(ApiError, match=wrapping.FILE):
            unsealed(cloud, sealed)
        with pytest.raises(wrapping.Locked):  # The first encrypted volume does this.
            wrapping.new(state_dir, cloud.store.read(keys.some_wrapped))
        assert str(file) in cloud.admin.get("/nova0/v1/health-issues").text
        assert file.exists() == (fault == "foreign")
        CONF.set_override("key_encryption_key_command", f"cat {kept}", "volume")
        assert (unsealed(cloud, sealed), cloud.demo.get(f"{path}/payload").text) == (NORMAL, "hunter2")
    finally:
        CONF.clear_override("key_encryption_key_command", "volume")
        kept.replace(file)


def test_one_project_cannot_take_both_slots_for_checks(cloud, monkeypatch):
    own, other = (store(http, NORMAL) for http in (cloud.demo, cloud.stranger))
    with tls._slots.take(cloud.demo.project_id):
        assert unsealed(cloud, read(cloud, cloud.stranger, other)) == NORMAL
        monkeypatch.setattr(tls, "TIMEOUT_S", 0)
        monkeypatch.delattr(tls.subprocess, "run")  # The check must not start.
        with pytest.raises(ApiError, match="too busy"):
            read(cloud, cloud.demo, own)


def test_a_ciphertext_opens_only_for_its_own_secret(cloud):
    with pytest.raises(ApiError, match="damaged"):
        sealing.unseal(cloud.services.state_dir, sealing.seal(cloud.services, b"a", "one"), "other")
