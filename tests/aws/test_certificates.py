"""The certificate authority of a project, as openssl sees it."""

import subprocess

import pytest

from nova0.cli.failure import Failure


def verify(folder, name):
    command = ["openssl", "verify", "-purpose", "sslclient", "-CAfile", "ca", "-crl_check", "-CRLfile", "crl", name]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    return done.stdout + done.stderr


@pytest.mark.postgresql
@pytest.mark.covers("S011", "S101", "S228")
def test_openssl_accepts_a_certificate_until_it_is_revoked(cloud, account, tmp_path):
    nova0 = cloud.machine
    serial = nova0.json("cert", "issue", str(tmp_path / "first"))["serial"]
    nova0.run("cert", "issue", str(tmp_path / "second"))
    assert "exists" in nova0.run("cert", "issue", str(tmp_path / "second"), code=1).stderr
    assert (tmp_path / "first").stat().st_mode & 0o077 == 0
    (tmp_path / "foreign").write_text(account.openstack.post("compute", "/os-certificates", {})["certificate"]["data"])
    (tmp_path / "ca").write_text(nova0.run("cert", "root").stdout)
    (tmp_path / "crl").write_text(nova0.run("cert", "crl").stdout)
    assert verify(tmp_path, "first") == "first: OK\n"
    assert "unable to get local issuer" in verify(tmp_path, "foreign")

    with pytest.raises(Failure, match="could not be found"):
        account.openstack.delete("nova0", f"/certificates/{serial}")
    nova0.run("cert", "revoke", serial.upper())
    (tmp_path / "crl").write_text(nova0.run("cert", "crl").stdout)
    assert "certificate revoked" in verify(tmp_path, "first")
    assert verify(tmp_path, "second") == "second: OK\n"
