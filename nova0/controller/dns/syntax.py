"""Validates names and records. Each function raises BadRequest."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

import dns.name
import dns.rdata
import dns.tokenizer
from dns.rdtypes.svcbbase import ParamKey

from nova0.controller.errors import BadRequest

TYPES = ("A", "AAAA", "CAA", "CERT", "CNAME", "DS", "HINFO", "HTTPS", "LOC", "MX", "NAPTR", "NS", "PTR", "RP", "SPF",
         "SRV", "SSHFP", "SVCB", "TLSA", "TXT", "URI")  # fmt: skip
MAX_NAME, MAX_TTL, MAX_RECORD = 254, 2**31 - 1, 8192
# Each key is a record in hexadecimal wire format, and its value is the user's text. The key of a further spelling of
# the same record ends with # and a number.
Records = dict[str, str]
_TLSA_BYTES = {1: 32, 2: 64}


def invalid(message: str) -> BadRequest:
    return BadRequest(f"{message}.", "invalid_object")


def is_within(name: str, zone: str) -> bool:
    return f".{name}".endswith(f".{zone}")


def suffixes(name: str) -> list[str]:
    """Return a name and all names above it, without the root."""
    labels = name.split(".")
    return [".".join(labels[start:]) for start in range(len(labels) - 1)]


def name(text: str, *, allows_wildcard: bool = False) -> str:
    """Return a fully qualified name in lower case."""
    *labels, root = (text.removeprefix("*.") if allows_wildcard else text).split(".")
    if root or not labels:
        raise invalid(f"The name {text[:80]!r} must be fully qualified, with a trailing dot")
    if len(text) > MAX_NAME or not all(re.fullmatch("[A-Za-z0-9_][A-Za-z0-9_/-]{0,62}", one) for one in labels):
        raise invalid(
            f"The name {text[:80]!r} must have at most {MAX_NAME} characters, in labels of 1 to 63 ASCII letters, "
            "digits, hyphens and underscores. Write an international name in its xn-- form"
        )
    return text.lower()


def mailbox(email: str) -> str:
    """Return an email address in the form that an SOA record needs."""
    local, _, domain = email.partition("@")
    if not re.fullmatch("[A-Za-z0-9._+-]{1,63}", local) or not domain or len(email) >= MAX_NAME:
        raise invalid(f"{email[:80]!r} is not an email address")
    return ".".join([local.replace(".", "\\."), name(f"{domain}.")])


def check_owner(zone: str, owner: str, type: str) -> None:
    """Check that a user may create a record set with this name and type."""
    if type not in TYPES:
        raise invalid(f"The record type {type[:20]} is not supported. Use one of {', '.join(TYPES)}")
    if not is_within(owner, zone):
        raise BadRequest(f"{owner} is not in the zone {zone}", "invalid_recordset_location")
    if owner == zone and type in ("CNAME", "DS"):
        remedy = "Use A and AAAA records" if type == "CNAME" else "It belongs in the parent zone"
        raise BadRequest(f"The zone's own name cannot have a {type} record. {remedy}.", "invalid_recordset_location")
    if type == "NS" and owner.startswith("*"):
        raise invalid("A wildcard cannot have NS records")
    port = re.match(r"_([0-9]{1,63})\._", owner)
    if type == "TLSA" and (owner == zone or (port and int(port[1]) > 65535)):
        raise BadRequest(f"A TLSA record needs a name such as _443._tcp.{zone}")


def records(type: str, texts: list[str]) -> Records:
    """Parse records in presentation format, and drop those whose text is repeated."""
    found = []
    for text in dict.fromkeys(texts):
        try:
            if len(text) > MAX_RECORD:
                raise ValueError(f"it has more than {MAX_RECORD} characters")
            found.append((to_wire(_parse(type, text)), text))
        except dns.name.NeedAbsoluteNameOrOrigin:
            raise invalid(f"The name in the {type} record {text[:80]!r} needs a trailing dot") from None
        except Exception as error:  # noqa: BLE001 - dnspython also raises OverflowError, struct.error and others.
            raise invalid(f"{text[:80]!r} is not a valid {type} record: {str(error)[:200].rstrip('.')}") from None
    return keyed(found)


def keyed(pairs: Iterable[tuple[str, str]]) -> Records:
    """Return the records with these wire formats and texts."""
    found: Records = {}
    for wire, text in pairs:
        found[f"{wire}#{len(found)}" if wire in found else wire] = text
    return found


def to_wire(record: Any) -> str:
    """Return a parsed record in canonical wire format. Raise an exception for what the parser does not check."""
    if record.rdtype.name == "TLSA" and _TLSA_BYTES.get(record.mtype, len(record.cert)) != len(record.cert):
        raise ValueError(f"the matching type {record.mtype} needs {_TLSA_BYTES[record.mtype]} bytes")
    if (
        record.rdtype.name == "HTTPS"
        and (alpn := record.params.get(ParamKey.ALPN))
        and not all(one.startswith((b"h2", b"h3", b"http/")) for one in alpn.ids)
    ):
        raise ValueError("alpn must name versions of HTTP, such as h2")
    wire: bytes = record.to_digestable()
    dns.rdata.from_wire("IN", record.rdtype, wire, 0, len(wire))  # An export must be able to decode the record.
    return wire.hex()


def to_text(type: str, wire: str) -> str:
    return dns.rdata.from_wire("IN", type, bytes.fromhex(wire), 0, len(wire) // 2).to_text(chunksize=0)


def _parse(type: str, text: str) -> Any:
    if type in ("TXT", "SPF") and not text.startswith('"'):
        if re.search(r'[\s"\\]', text):
            raise ValueError("put a text with spaces, quotes or backslashes in double quotes")
        text = f'"{text}"'  # A semicolon would otherwise start a comment.
    tokens = dns.tokenizer.Tokenizer(text)
    record = dns.rdata.from_text("IN", type, tokens)
    if record.rdcomment is not None or not tokens.get().is_eof():
        raise ValueError("it must be one record without a comment")
    return record
