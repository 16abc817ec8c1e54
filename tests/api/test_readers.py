"""A reader changes nothing, not even in a project that has never been used."""

import re

from cell_tree import ok

from nova0.controller.api.application import mounted_apis
from nova0.controller.db.base_table import declared


def resources_of(cloud, project_id):
    tables = [table for table in declared() if "project_id" in table._meta.fields]
    return cloud.store.read(
        lambda: {
            table._meta.table_name: [row.__data__ for row in table.where("project_id = ?", project_id)]
            for table in tables
        }
    )


def test_no_read_by_a_reader_changes_the_projects_resources(cloud):
    reader = cloud.new_user("auditor", "untouched", "reader")
    before, answered = resources_of(cloud, reader.project_id), 0
    paths = [
        mount + re.sub("<[^>]*>", reader.project_id, path)
        for mount, api in mounted_apis(cloud.services)
        if mount in ("/v2.1", "/nova0/v1", "/network/v2.0", "/volume/v3", "/image/v2")
        for method, path in api.variants
        if method == "GET" and path not in ("/events", "/openapi.json")
    ]
    for path in paths:
        with reader.get(path, stream=True) as answer:
            answered += answer.ok
    assert answered > 50
    assert resources_of(cloud, reader.project_id) == before
    assert "member can create it" in reader.get("/nova0/v1/certificates/root").text
    root = ok(cloud.new_user("worker", "untouched", "member").get("/nova0/v1/certificates/root"))
    assert ok(reader.get("/nova0/v1/certificates/root")) == root
