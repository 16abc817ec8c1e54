"""Declares the key manager."""

from nova0.controller.specs.model import ServiceSpec

SPEC = ServiceSpec(
    name="secrets",
    layer=65,
    loaded_for=("secret", "secret_container"),
    tables=("secrets.tables",),
    sealed=("secret",),
)
