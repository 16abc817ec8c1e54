"""Reads the settings file of an iSCSI pool, and passes its login to QEMU. No error message quotes the file."""

from __future__ import annotations

import codecs
import os
import re
from typing import Any

import msgspec

from nova0.objects.errors import VolumeError
from nova0.objects.volume import IscsiLogin, IscsiTarget

MAX_FILE_BYTES = 16384
DEFAULT_PORT = 3260
SECRET_ID = "chap"  # noqa: S105 - This is the ID of QEMU's secret object.
_FORMS = {
    "portal": "HOST[:PORT] or [IPV6_ADDRESS][:PORT]",
    "initiator": "a name that starts with iqn.",
    "user": "at most 255 characters",
    "secret": "at most 255 characters",
}


def read(path: str) -> IscsiLogin:
    """Return the settings in a file of `KEY = VALUE` lines. Raise VolumeError."""
    values: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, _text(path).splitlines()), 1):
        if line and not line.startswith(("#", ";")):
            key, equals, value = map(str.strip, line.partition("="))
            if not equals or (key := key.lower()) not in _FORMS or key in values:
                raise VolumeError(f"line {number} of {path} is invalid: set each of {', '.join(_FORMS)} at most once")
            quoted = re.fullmatch(r"""(["'])(.*)\1""", value)
            if not quoted and re.search(r"\s[#;]", value):
                raise VolumeError(f"line {number} of {path} ends with a comment: remove it, or quote the value")
            values[key] = quoted[2] if quoted else value
    if not re.search(r":\d+\Z", portal := values.get("portal", "")):
        values["portal"] = f"{portal}:{DEFAULT_PORT}"
    if bool(values.get("user")) != bool(values.get("secret")):
        raise VolumeError(f"the CHAP login in {path} is incomplete: set both user and secret")
    try:
        login = msgspec.convert(values, IscsiLogin)
    except msgspec.ValidationError as error:
        key = next(key for key in _FORMS if str(error).endswith(f"{key}`"))
        raise VolumeError(f"the {key} in {path} is missing or invalid: use {_FORMS[key]}") from None
    if address(login)[1] > 65535:
        raise VolumeError(f"the portal in {path} is invalid: use a port up to 65535")
    return login


def address(login: IscsiLogin) -> tuple[str, int]:
    """Return the host and the port of the portal."""
    host, _, port = login.portal.rpartition(":")
    return host.strip("[]"), int(port)


def block_node(target: IscsiTarget) -> dict[str, Any]:
    """Return QEMU's block node for a LUN. The caller creates the secret object `SECRET_ID`."""
    name, _, number = target.lun.partition("/")
    return {
        "driver": "iscsi",
        "transport": "tcp",
        "portal": target.login.portal,
        "target": name,
        "lun": int(number),
        "initiator-name": target.login.initiator,
        "cache": {"direct": True},  # QEMU would otherwise remember holes that another host has filled since.
        **({"user": target.login.user, "password-secret": SECRET_ID} if target.login.user else {}),
    }


def _text(path: str) -> str:
    try:
        with open(path, "rb") as file:
            if os.fstat(file.fileno()).st_mode & 0o077:
                raise VolumeError(f"other users have access to {path}: run `chmod 600 {path}`")
            data = file.read(MAX_FILE_BYTES + 1)
        if len(data) > MAX_FILE_BYTES:
            raise VolumeError(f"{path} has more than {MAX_FILE_BYTES} bytes: name the pool's settings file")
        return data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except OSError as error:
        raise VolumeError(f"{path} cannot be read ({error.strerror}): create it, or fix volume_backends") from None
    except UnicodeError:
        raise VolumeError(f"the encoding of {path} is unknown: save it as UTF-8") from None
