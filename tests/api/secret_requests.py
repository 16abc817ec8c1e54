"""Stores secrets through the API, and creates certificates for them."""

import base64
from datetime import timedelta
from typing import NamedTuple

from cell_tree import ok
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import pkcs12

from nova0.controller import certificates

V1 = "/key-manager/v1"
BINARY = {"payload_content_type": "application/octet-stream", "payload_content_encoding": "base64"}


def store(http, payload=b"hunter2", root=V1, **more):
    """Return the path of a new secret."""
    body = {"payload": base64.b64encode(payload).decode(), **BINARY} if payload else {}
    return ok(http.post(f"{root}/secrets", body | more), 201)["secret_ref"].removeprefix(http.url)


def container(http, type="generic", root=V1, **secrets):
    """Return the path of a new container with the secrets at these paths."""
    body = {
        "type": type,
        "secret_refs": [{"name": name, "secret_ref": http.url + one} for name, one in secrets.items()],
    }
    return ok(http.post(f"{root}/containers", body), 201)["container_ref"].removeprefix(http.url)


class Issued(NamedTuple):
    key: certificates.PrivateKey
    certificate: x509.Certificate

    @property
    def pem(self):
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key_pem(self):
        return certificates.private_bytes(self.key)

    def bundle(self, *chain, encryption=serialization.NoEncryption()):
        return pkcs12.serialize_key_and_certificates(None, *self, [one.certificate for one in chain], encryption)


def issued(name, by=None, key=None):
    key = key or ec.generate_private_key(ec.SECP256R1())
    signer, issuer = by or (key, None)
    return Issued(key, certificates.issue(name, key.public_key(), signer, lifetime=timedelta(1), issuer=issuer))
