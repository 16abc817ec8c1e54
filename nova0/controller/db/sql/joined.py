"""Lists and mappings by which rows are found: tags, metadata, a port's security groups, a group's members."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import peewee

from nova0.controller.db.base_table import JsonField
from nova0.controller.db.sql.pages import any_of


class JoinedField(JsonField):
    """A list of texts or a mapping with a join table, TABLE_COLUMN (`owner`, `key`, `value`), in which SQL searches.

    The row keeps the whole value, in its order, so showing it costs no join. Triggers keep the two equal whoever writes
    (`migrations.dialects`). `owner`: the unique column by which the join table names the row."""

    def __init__(self, *, default: type, owner: str = "id") -> None:
        super().__init__(default=default)
        self.owner = owner

    def has(self, key: str, value: str | None = None) -> Any:
        """SQL: the list has that item; the mapping has that key, and that value under it if one is given."""
        table, owners = self._owners([key])
        return self._among(owners if value is None else owners.where(table.value == value))

    def has_between(self, key: str, least: str, most: str) -> Any:
        """SQL: the mapping has under that key a value from `least` to `most`, as texts sort."""
        table, owners = self._owners([key])
        return self._among(owners.where(table.value.between(least, most)))

    def has_any(self, keys: Collection[str]) -> Any:
        return self._among(self._owners(keys)[1])

    def has_all(self, keys: Collection[str]) -> Any:
        table, owners = self._owners(keys)
        return self._among(owners.group_by(table.owner).having(peewee.fn.COUNT(table.key) == len(set(keys))))

    def has_items(self, items: dict[str, str]) -> Any:
        """In one join however many they are: PostgreSQL takes seconds over a dozen."""
        table, owners = self._owners(items)
        owners = owners.where(any_of((table.key == key) & (table.value == value) for key, value in items.items()))
        return self._among(owners.group_by(table.owner).having(peewee.fn.COUNT(table.key) == len(items)))

    def tag_filter(self, name: str, tags: Collection[str]) -> Any:
        """SQL for one of TAG_FILTERS."""
        found = self.has_any(tags) if name.endswith("-any") else self.has_all(tags)
        return ~found if name.startswith("not-") else found

    def _owners(self, keys: Collection[str]) -> tuple[Any, Any]:
        table: Any = peewee.Table(f"{self.model._meta.table_name}_{self.column_name}", ("owner", "key", "value"))
        return table, table.select(table.owner).where(table.key.in_(list(keys)))

    def _among(self, owners: Any) -> Any:
        owner = getattr(self.model, self.owner)
        return (owner.cast("TEXT") if isinstance(owner, peewee.AutoField) else owner).in_(owners)


TAG_FILTERS = ("tags", "tags-any", "not-tags", "not-tags-any")  # as all of OpenStack's APIs call them
