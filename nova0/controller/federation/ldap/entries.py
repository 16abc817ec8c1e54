"""Searches for users and groups, and reads their stable IDs."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator

from ldap3.utils.conv import escape_bytes

from nova0.controller.federation.backend import Profile, ProviderError, printable
from nova0.controller.federation.ldap import status
from nova0.controller.federation.ldap.connection import Connection, Entry
from nova0.controller.federation.ldap.settings import Settings


def equals(attribute: str, value: str | bytes) -> str:
    """Return a filter in which every byte of the value is escaped."""
    return f"({attribute}={escape_bytes(value.encode() if isinstance(value, str) else value)})"


def has_id(settings: Settings, id: str) -> str:
    return equals(settings.id_attribute, uuid.UUID(id).bytes_le if _has_binary_ids(settings) else id)


def users(connection: Connection, condition: str = "", page_size: int = 0) -> Iterator[Entry]:
    settings, preset = connection.settings, connection.settings.preset
    attributes = [settings.id_attribute, settings.name_attribute, settings.email_attribute, *preset.status_attributes]
    attributes += ["uid"] * preset.has_posix_groups + ["objectSid", "primaryGroupID"] * preset.has_primary_groups
    query = f"(&{condition}{preset.users}{settings.user_filter}({settings.name_attribute}=*))"
    return connection.search(settings.user_base_dn, query, attributes, page_size)


def groups(connection: Connection, condition: str = "", more_attributes: Iterable[str] = ()) -> Iterator[Entry]:
    settings = connection.settings
    query = f"(&{condition}{settings.preset.groups}{settings.group_filter})"
    return connection.search(settings.group_base_dn, query, [settings.id_attribute, *more_attributes])


def profile(settings: Settings, user: Entry, group_ids: Iterable[str], as_of: float) -> Profile:
    if settings.type == "ad":  # Every user has this attribute. If it is hidden, a disabled user would keep access.
        required(user, "userAccountControl")
    return Profile(
        subject=id_of(settings, user),
        name=required(user, settings.name_attribute),
        email=user.text(settings.email_attribute),
        groups=tuple(sorted(group_ids)),
        enabled=status.is_enabled(user, settings.preset.status_attributes, as_of),
        as_of=as_of,
    )


def id_of(settings: Settings, entry: Entry) -> str:
    required(entry, settings.id_attribute)
    try:
        [value] = entry.values(settings.id_attribute)
        return str(uuid.UUID(bytes_le=value)) if _has_binary_ids(settings) else value.decode()
    except ValueError:
        raise ProviderError(
            f"{settings.id_attribute} of {printable(entry.dn)} is not a single ID. Choose another ID attribute."
        ) from None


def required(entry: Entry, attribute: str) -> str:
    if not (text := entry.text(attribute)):
        raise ProviderError(
            f"{printable(entry.dn)} has no readable {attribute}. Check the type of the directory, its attribute "
            "settings and the permissions of the bind DN, or exclude the entry with a filter."
        )
    return text


def _has_binary_ids(settings: Settings) -> bool:
    return settings.id_attribute.lower() == "objectguid"
