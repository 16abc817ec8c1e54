"""What this service offers: its resources, and the extensions that clients look for before they ask for more."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.network.resources import Resource, declared
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route

RESOURCE = Resource(
    name="extension",
    path="extensions",
    title="Extension",
    extensions={  # what holds for every resource
        "empty-string-filtering": ("Empty String Filtering", "An empty filter value matches empty attributes."),
        "filter-validation": ("Filter parameters validation", "Unknown filters are rejected."),
        "pagination": ("Pagination support", "Lists can be paginated."),
        "project-id": ("project_id field enabled", "Resources have both project_id and tenant_id."),
        "revision-if-match": ("If-Match by revision_number", "PUT and DELETE can be conditional on a revision."),
        "sort-key-validation": ("Sort keys validation", "Unknown sort keys are rejected."),
        "sorting": ("Sorting support", "Lists sorted by attributes."),
        "standard-attr-description": ("standard-attr-description", "Descriptions."),
        "standard-attr-revisions": ("Resource revision numbers", "revision_number grows with each change."),
        "standard-attr-tag": ("Tag support for resources with standard attribute", "Tags."),
        "standard-attr-timestamp": ("Resource timestamps", "created_at and updated_at."),
        "tag": ("Tag support", "Network tags, for older clients."),
        "tag-ext": ("Tag support for more resources", "Subnet, port, router and pool tags, for older clients."),
        "tag-creation": ("Tag creation extension", "Several tags are added by one POST."),
    },
)
_RESOURCES_RESPONSE = {"resources": [{"name": object, "collection": object, "links": list}]}


def _views() -> dict[str, dict[str, Any]]:
    return {
        alias: {
            "alias": alias,
            "name": name,
            "description": description,
            "updated": "2016-01-01T00:00:00-00:00",
            "links": [],
        }
        for one in declared()
        for alias, (name, description) in one.extensions.items()
    }


@route("GET", "/", needs="any", returns=_RESOURCES_RESPONSE)
def resources(request: Request) -> dict[str, Any]:
    return {
        "resources": [
            {
                "name": one.name,
                "collection": one.plural,
                "links": [{"rel": "self", "href": f"{request.prefix}/{one.path}"}],
            }
            for one in declared()
        ]
    }


@route("GET", "/extensions", needs="any", returns={"extensions": object})
def index(request: Request) -> dict[str, Any]:
    return {"extensions": list(_views().values())}


@route("GET", "/extensions/<alias>", needs="any", returns={"extension": object})
def show(request: Request, alias: str) -> dict[str, Any]:
    found = _views().get(alias)
    if found is None:
        raise errors.ApiError(404, f"Extension with alias {alias} does not exist", kind="ExtensionNotFound")
    return {"extension": found}
