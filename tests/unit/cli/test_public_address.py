"""`nova0 up --public` gives clients an address that they can reach."""

from pathlib import Path

from cryptography import x509

from nova0 import config
from nova0.cli.cluster import bring_up, first_start
from nova0.cli.machine.role import Role


def test_a_wildcard_listens_everywhere_and_names_the_machines_address(tmp_path):
    config.load([], {"my_ip": "198.51.100.7"})
    try:
        role = Role(runs=["controller"], environment=first_start.public("0.0.0.0", tmp_path))
        bring_up._public_url(role)
    finally:
        config.CONF.clear_override("my_ip")
    assert role.environment["NOVA0_API__OSAPI_LISTEN"] == "0.0.0.0"
    assert role.environment["NOVA0_API__PUBLIC_URL"] == "https://198.51.100.7:8774"
    certificate = x509.load_pem_x509_certificate(Path(role.environment["NOVA0_API__TLS_CERT_FILE"]).read_bytes())
    assert "198.51.100.7" in str(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName))
