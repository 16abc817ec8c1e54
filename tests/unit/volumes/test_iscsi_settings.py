"""The settings file of an iSCSI pool is read as users save it, and no error quotes its secret."""

import pytest

from nova0.host.volumes.iscsi import login
from nova0.objects.errors import VolumeError
from nova0.objects.volume import IscsiLogin

pytestmark = pytest.mark.quick
CLEAN = "portal = nas.example\nuser = lab\nsecret = hid#den=\n"


@pytest.fixture
def path(tmp_path):
    (tmp_path / "nas.conf").touch(0o600)
    return tmp_path / "nas.conf"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text", [CLEAN, '# NAS\r\n\r\nPortal=nas.example:3260 \r\n\tuser = lab\r\nsecret = "hid#den="']
)
def test_a_file_is_read_however_it_was_saved(path, text, encoding):
    path.write_bytes(text.encode(encoding))
    assert login.read(path) == IscsiLogin(portal="nas.example:3260", user="lab", secret="hid#den=")
    assert "hid" not in repr(login.read(path))


def test_an_ipv6_portal_needs_no_port_and_no_chap(path):
    path.write_text("portal = [2001:db8::1]")
    assert login.address(login.read(path)) == ("2001:db8::1", 3260)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "portal in"),
        ("portal = iscsi://lab%hid#den@nas", "portal in"),
        ("portal = nas:70000", "65535"),
        ("portal = nas\nsecret = hid#den", "both user and secret"),
        (CLEAN + "hid#den", "line 4"),
        (CLEAN + "secret = hid#den", "line 4"),
        (CLEAN.strip() + " # old", "line 3 .* comment"),
        (CLEAN + "initiator = lab", "initiator in"),
        (CLEAN + "# \xe9", "UTF-8"),
        pytest.param(CLEAN.strip() + "x" * 255, "secret in", id="long"),
        pytest.param(CLEAN + "#" * login.MAX_FILE_BYTES, "more than", id="large"),
    ],
)
def test_a_bad_file_is_refused_without_its_secret(path, text, words):
    path.write_bytes(text.encode("latin-1"))
    with pytest.raises(VolumeError, match=words) as refused:
        login.read(path)
    assert "hid#" not in str(refused.value)


def test_a_file_that_others_can_read_is_refused(path):
    path.chmod(0o640)
    with pytest.raises(VolumeError, match="chmod 600"):
        login.read(path)
