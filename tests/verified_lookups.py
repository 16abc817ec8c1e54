"""Fails a transaction in which a cached look-up is stale, was modified, or depends on rows that are not watched."""

import re

import peewee

from nova0.controller.db import lookups

_TABLE = re.compile(r'(?:FROM|JOIN)\s+"?([a-z_0-9]+)')
_RECORD_KIND = re.compile(r"([a-z]+)(?:-[0-9a-f]{1,17})?")


def _plain(value):
    """Return a value whose equality covers all columns. Peewee compares only the primary keys of rows."""
    if isinstance(value, peewee.Model):
        return value.__data__
    if isinstance(value, list | tuple):
        return [_plain(one) for one in value]
    return value


def _check_statement(name, sql, values):
    tables = set(_TABLE.findall(sql))
    assert tables <= lookups.WATCHED_TABLES.keys(), f"{name} reads a table that is not watched: {sql}"
    for value in values if "ec2_record" in tables else ():
        if kind := _RECORD_KIND.fullmatch(value):
            assert kind[1] in lookups.WATCHED_RECORDS, f"{name} reads a record that is not watched: {value}"


def verify(store):
    """Repeat every look-up that the cache answers, and compare the results. This does nothing on PostgreSQL."""
    if (cache := getattr(store, "lookups", None)) is None:
        return
    connection, cached_get = store._connections[0], cache.get
    execute_sql, recordings = connection.execute_sql, []

    def record(sql, params=None):
        for statements in recordings:
            statements.append((sql, params or ()))
        return execute_sql(sql, params)

    def get(key, function, args, kwargs):
        statements, was_called = [], False

        def recorded(*args, **kwargs):
            nonlocal was_called
            was_called = True
            recordings.append(statements)
            try:
                return function(*args, **kwargs)
            finally:
                recordings.pop()

        result = cached_get(key, recorded, args, kwargs)
        if not was_called:
            assert _plain(result) == _plain(recorded(*args, **kwargs)), f"the cached {function.__name__} is wrong"
        for sql, values in statements if key in cache._results else ():
            _check_statement(function.__name__, sql, values)
        return result

    connection.execute_sql, cache.get = record, get
