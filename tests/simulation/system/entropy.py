"""Derives all random numbers and keys from the seed."""

import os
import random

import argon2
import zmq
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, x25519
from zmq.utils import z85

from tests.simulation.system.kernel import KERNEL

_source = random.Random(0)


def seed(number):
    for name, generator in {"kernel": KERNEL.rng, "entropy": _source, "random": random}.items():
        generator.seed(f"{name} {number}")


def _curve_keypair():
    secret = z85.encode(os.urandom(32))
    return zmq.curve_public(secret), secret


def _sign_deterministically(builder):
    sign = builder.sign

    def signed(self, private_key, *more, **named):
        is_ecdsa = isinstance(private_key, ec.EllipticCurvePrivateKey)
        return sign(self, private_key, *more, **named | {"ecdsa_deterministic": True} if is_ecdsa else named)

    builder.sign = signed


def install():
    os.urandom = random._urandom = _source.randbytes
    reseed = random.Random.seed
    random.Random.seed = lambda self, a=None, version=2: reseed(self, os.urandom(16) if a is None else a, version)
    zmq.curve_keypair = _curve_keypair
    for kind in (ed25519.Ed25519PrivateKey, x25519.X25519PrivateKey):
        kind.generate = classmethod(lambda cls: cls.from_private_bytes(os.urandom(32)))
    ec.generate_private_key = lambda curve: ec.derive_private_key(_source.getrandbits(250) + 1, curve)
    for builder in (x509.CertificateBuilder, x509.CertificateRevocationListBuilder):
        _sign_deterministically(builder)
    # A password's hash would take more CPU time than a simulated minute.
    argon2.PasswordHasher = lambda hasher=argon2.PasswordHasher, **_: hasher(time_cost=1, memory_cost=8, parallelism=1)
