"""A page costs what it shows, however many rows there are: counted, not timed."""

from __future__ import annotations

from contextlib import closing
from unittest.mock import patch
from urllib.parse import urlencode

import msgspec
import pytest
from pageable_lists import LISTINGS, NOT_MEASURED, PAGE, Listing, Lists
from served import login
from test_budget import crowd_of

from nova0.controller.api.application import routes_at
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.specs import registry
from tests import stores

_ROWS_READ = (  # by this connection, since it last reported
    "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'public'::regnamespace"
)
_WITH_TOTAL = ("/dns/", "/key-manager/")  # Each page of these APIs reports the length of the whole list.


def count_work(store, work, totals):
    """Add the work of each read to `work`: hundreds of SQLite's instructions, or rows that PostgreSQL looked at.

    The work of statements that only count rows goes to `totals` instead.
    """
    read = store.read

    def counted(closure):
        connection = DATABASE.current()
        execute = connection.execute_sql

        def execute_sql(sql, params=None):
            tally = totals if sql.upper().startswith("SELECT COUNT(") else work
            if connection.dialect == "sqlite":
                connection.connection().set_progress_handler(lambda: tally.append(1), 100)
                return execute(sql, params)
            before, found = execute(_ROWS_READ).fetchone()[0], execute(sql, params)
            tally.append(execute(_ROWS_READ).fetchone()[0] - before)
            return found

        with patch.object(connection, "execute_sql", execute_sql):
            return closure()

    store.read = store.read_short = lambda closure: read(lambda: counted(closure))


def test_many_filters_by_property_cost_as_many_rows_as_match(tmp_path):
    crowd, work = crowd_of(tmp_path, 100, 1, 1, images=100), []
    properties = {f"k{number}": "v" for number in range(32)}
    with closing(crowd.store):
        crowd.ask("POST", "/identity/v3/auth/tokens", login("demo", "demo"))
        crowd.store.write(ImageRow.update(properties=properties).execute)
        crowd.store.maintain(lambda: DATABASE.execute_sql("ANALYZE image_properties"))
        count_work(crowd.store, work, work)
        status, answer = crowd.ask("GET", f"/image/v2/images?{urlencode(properties)}")
    assert (status, len(msgspec.json.decode(answer)["images"])) == (200, 100) and sum(work) < 30_000


def test_a_page_of_many_rows_reads_no_more_than_one_of_few(tmp_path):
    costs = {}
    for count in (300, 3000):
        lists, work, totals, pages = Lists(tmp_path / str(count), count), [], [], []
        with closing(lists.crowd.store):
            for listing in LISTINGS:
                listed = lists.first_markers(listing, count // 5)
                pages.append((listing, "", listed[:PAGE]))
                if listing.has_marker:  # The database has to read the rows that an offset skips.
                    pages.append((listing, listing.after(listed[:-PAGE]), listed[-PAGE:]))
            count_work(lists.crowd.store, work, totals)
            for listing, start, expected in pages:
                work.clear()
                totals.clear()
                assert lists.markers(listing, start) == expected, listing.name
                if listing.grows:
                    continue
                cost = sum(work) + (0 if listing.path.startswith(_WITH_TOTAL) else sum(totals))
                costs.setdefault(f"{listing.name}, {'later' if start else 'first'} page", []).append(cost)
    slack = 20 if stores.kind() == "sqlite" else 500  # its planner looks at rows, too
    grown = [f"{name}: {few}, then {many}" for name, (few, many) in costs.items() if not 0 < many <= 1.3 * few + slack]
    assert not grown, "\n".join(grown)


@pytest.mark.postgresql
def test_a_filter_in_python_finds_matches_beyond_the_rows_that_it_reads_first(tmp_path):
    lists = Lists(tmp_path, 100)
    balancers = Listing("/load-balancer/v2/lbaas/loadbalancers", "loadbalancers.id")
    with closing(lists.crowd.store):
        some = lists.markers(balancers, limit=100)[10::15]
        for listing, expected in (
            (balancers._replace(query="&".join(f"id={id}" for id in some)), some),
            (Listing("/identity/v3/groups", "groups.id", "name__startswith=a", "admin"), None),
            (Listing("/volume/v3/volumes", "volumes.id", "metadata={'rack':'3'}"), None),
        ):
            expected = expected or lists.markers(listing, limit=100)
            found = []
            while len(found) <= len(expected) and (page := lists.markers(listing, listing.after(found), limit=2)):
                found += page
            assert found == expected and 2 < len(found) < 20, listing.name


@pytest.mark.postgresql
def test_messages_are_filtered_by_the_values_that_they_show(tmp_path):
    lists = Lists(tmp_path, 3)
    messages = Listing("/volume/v3/messages", "messages.id")
    with closing(lists.crowd.store):
        shown = msgspec.json.decode(lists.get(messages))["messages"][0]
        for name in ("resource_uuid", "resource_type", "event_id", "request_id", "message_level"):
            assert shown["id"] in lists.markers(messages._replace(query=f"{name}={shown[name]}")), name
            assert lists.markers(messages._replace(query=f"{name}=other")) == [], name


def test_each_pageable_list_is_measured_or_has_a_reason():
    handlers = {
        mount.path + route.path: route.function
        for api in registry.apis().values()
        for mount in api.mounts
        for route in routes_at(mount)
        if route.method == "GET"
        and (
            route.query_open
            or any({"limit", "marker", "offset"} & set(one["properties"]) for one in route.query.values())
        )
    }
    measured, exempt = {one.path for one in LISTINGS}, {path for paths in NOT_MEASURED.values() for path in paths}
    assert (measured | exempt) - handlers.keys() == set(), "These paths are not pageable routes."
    assert measured & exempt == set()
    known = {handlers[path] for path in measured | exempt}  # One handler can serve several paths.
    missing = sorted(path for path, handler in handlers.items() if handler not in known)
    assert missing == [], "Add each of these lists to LISTINGS or NOT_MEASURED in pageable_lists.py."
