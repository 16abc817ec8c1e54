"""Finds zones and record sets for the `nova0 dns` commands, and waits until the name servers have a change."""

from __future__ import annotations

import os
import re
import time
from typing import Any

from nova0.cli import near
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.deprecation import wants_release, warn_user
from nova0.system import dns_text

Item = dict[str, Any]
TIMEOUT_S, POLL_INTERVAL_S = 30.0, 0.05
MAX_TXT_BYTES = 255


def qualified(name: str) -> str:
    return name.lower().removesuffix(".") + "."


def listed(cloud: Cloud, path: str, **query: str) -> list[Item]:
    """Return the items of all pages."""
    page, key = cloud.get("dns", path, **query), path.rpartition("/")[2]
    items: list[Item] = page[key]
    while "next" in page["links"]:
        page = cloud.get("dns", path, **query, marker=items[-1]["id"])
        items += page[key]
    return items


def find(cloud: Cloud, name: str) -> Item:
    zones = listed(cloud, "/zones")
    for zone in zones:
        if zone["id"] == name or zone["name"].lower() == qualified(name):
            return zone
    raise Failure(f"no zone {name!r}: {near.instead(name, [one['name'][:-1] for one in zones])}")


def locate(cloud: Cloud, name: str, type: str) -> tuple[Item, Item | None]:
    """Return the most specific zone of a full name, and the name's record set of this type if it exists."""
    name = qualified(name)
    if not (zones := [one for one in listed(cloud, "/zones") if f".{name}".endswith(f".{one['name']}".lower())]):
        raise Failure(f"{name[:-1]} is in none of your zones: give the full name, or run `nova0 dns create ZONE`")
    zone = max(zones, key=lambda one: len(one["name"]))
    found = listed(cloud, f"/zones/{zone['id']}/recordsets", name=name, type=type)
    return zone, next((one for one in found if (one["name"].lower(), one["type"]) == (name, type)), None)


def records(zone: str, type: str, values: list[str]) -> list[str]:
    """Convert the values of a command line to the syntax of a zone file, with a warning for each doubtful one."""
    is_text, joined = type in ("TXT", "SPF"), " ".join(values)
    is_split_text = dns_text.with_plain_quotes(values[0])[:1] != dns_text.with_plain_quotes(joined)[:1]
    if is_split_text or (values[0].isdecimal() and not is_text):  # The shell has split one record into words.
        values = [joined]
    found = []
    for value in values:
        plain = dns_text.with_plain_quotes(value)
        if plain != value and (not is_text or plain[0] == plain[-1] == '"'):
            warn_user(dns_text.QUOTES_WARNING)
            found.append(_quoted(plain[1:-1]) if is_text and plain.count('"') == 2 else plain)
        else:
            found.append(_quoted(value) if is_text and not value.startswith('"') else value)
    return [_with_full_target(zone, type, one) for one in found] if type in dns_text.TARGET_INDEX else found


def _with_full_target(zone: str, type: str, value: str) -> str:
    words, index = list(re.finditer(r"\S+", value)), dns_text.TARGET_INDEX[type]
    if len(words) <= max(index, 0) or words[0][0] == "\\#":
        return value
    written = words[index][0]
    target = zone if written == "@" else written.removesuffix(".") + "."
    is_one_label = re.fullmatch(r"[^.:@]+", written) and dns_text.doubt(target)
    if is_one_label and type != "PTR" and not wants_release("0.3"):
        target += zone
        warn_user(f"The target {written} was read as {target}")
    elif doubt := dns_text.doubt(target):
        warn_user(doubt)
    return value[: words[index].start()] + target + value[words[index].end() :]


def _quoted(value: str) -> str:
    escaped = [chr(byte) if 32 <= byte < 127 and byte not in b'"\\' else f"\\{byte:03}" for byte in os.fsencode(value)]
    parts = ("".join(escaped[start : start + MAX_TXT_BYTES]) for start in range(0, len(escaped) or 1, MAX_TXT_BYTES))
    return " ".join(f'"{part}"' for part in parts)


def wait(cloud: Cloud, zone_id: str, recordset_id: str = "") -> Item:
    """Return a zone or a record set once it is active. Raise Failure if the name servers do not apply it."""
    zone_path, deadline = f"/zones/{zone_id}", time.monotonic() + TIMEOUT_S
    while True:
        item: Item = cloud.get("dns", f"{zone_path}/recordsets/{recordset_id}" if recordset_id else zone_path)
        if item["status"] == "ACTIVE":
            return item
        if item["status"] == "ERROR" or time.monotonic() > deadline:
            cause = cloud.get("dns", zone_path).get("fault") or "ask an administrator to run `nova0 doctor`"
            raise Failure(f"the change is saved, but the name servers do not answer with it yet: {cause}")
        time.sleep(POLL_INTERVAL_S)


def with_addresses(cloud: Cloud, zone: Item) -> Item:
    return zone | {"addresses": cloud.get("dns", f"/zones/{zone['id']}/nameservers").get("addresses", [])}


def summary(zone: Item) -> str:
    """Describe the result of `with_addresses` for an active zone."""
    return f"{zone['name'][:-1]} is active" + (f" on {', '.join(zone['addresses'])}" if zone["addresses"] else "")
