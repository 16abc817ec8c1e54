"""Fails a transaction in which a front end writes a table that belongs to a service."""

import re
import sys
from functools import lru_cache

OWN_TABLES = {"api": set(), "cells": {"cell", "cell_copy", "parent_request", "fact"}, "ec2": {"ec2_record"}}
_WRITE = re.compile(r'\s*(?:INSERT(?: OR [A-Z]+)? INTO|UPDATE(?: OR [A-Z]+)?|DELETE FROM)\s+"?([a-z0-9_]+)')
_PLUMBING = ("peewee", "nova0.controller.db.", __name__)


@lru_cache(4096)
def _written_table(sql):
    return (found := _WRITE.match(sql)) and found[1]


def forbid(store):
    connection = store._connections[0]
    execute = connection.execute_sql

    def execute_sql(sql, params=None):
        if table := _written_table(sql):
            frame = sys._getframe()
            while frame.f_globals["__name__"].startswith(_PLUMBING):
                frame = frame.f_back
            module = frame.f_globals["__name__"]
            own = OWN_TABLES.get(module.removeprefix("nova0.controller.").partition(".")[0])
            assert own is None or table in own, f"{module} writes the table {table}. Call its service instead."
        return execute(sql, params)

    connection.execute_sql = execute_sql
