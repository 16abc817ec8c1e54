"""The identity, image and placement services enforce their rules for callers that do not use HTTP."""

import pytest

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError
from nova0.controller.identity.service import domains, grants, projects, role_assignments, roles, users
from nova0.controller.image.service import images, namespaces, quotas
from nova0.controller.placement.service import providers
from tests.api.identity_requests import V3, logged_in, make, roles_of

ADMIN = ("admin", "manager", "member", "reader")


def caller_with(cloud, *names, project_id=""):
    context = RequestContext(request_id="req-1", roles=frozenset(names), project_id=project_id)
    return Caller(context=context, services=cloud.services)


def test_an_administrator_without_a_token_changes_identity_and_cached_tokens_follow(cloud):
    admin, user_id = caller_with(cloud, *ADMIN), make(cloud.admin, "user")
    project = projects.create(admin, projects.ProjectAttributes(name="without-http"))
    assert domains.get(admin, project.domain_id).id == "default"
    global_roles = roles.visible(admin)
    reader = cloud.store.read(lambda: global_roles.filter(name="reader").get())
    grant = grants.Grant(actor_id=user_id, target_id=project.id)
    grants.create(admin, grant, reader.id)
    found, _ = role_assignments.search(admin, role_assignments.Filters(target_id=project.id))
    assert [one.actor for one in found] == [("user", user_id)]

    session = logged_in(cloud, user_id, project=project.id)
    assert roles_of(session) == ["reader"]
    grants.delete(admin, grant, reader.id)
    assert roles_of(session) is None

    users.delete(admin, users.get(admin, user_id).id)
    projects.delete(admin, project.id)
    with pytest.raises(ApiError) as raised:
        projects.get(admin, project.id)
    assert (raised.value.error_code, raised.value.resource) == ("NotFound", "project")


@pytest.mark.parametrize(
    ("resource", "call"),
    [
        ("role_assignment", lambda caller: grants.create(caller, grants.Grant(actor_id="a", target_id="b"), "c")),
        ("namespace", lambda caller: namespaces.delete_parts(caller, "a", "tags")),
        ("resource_provider", lambda caller: providers.create(caller, "a")),
    ],
)
def test_a_member_is_refused_by_the_service(cloud, resource, call):
    with pytest.raises(ApiError) as raised:
        call(caller_with(cloud, "member", "reader"))
    assert (raised.value.error_code, raised.value.resource) == ("PolicyNotAuthorized", resource)


def test_an_exceeded_image_quota_is_an_api_error(cloud):
    project_id = make(cloud.admin, "project")
    quotas.update(caller_with(cloud, *ADMIN), project_id, {"image_count_total": 0})
    with pytest.raises(ApiError) as raised:
        images.create(caller_with(cloud, "member", project_id=project_id), {"name": "first"})
    assert (raised.value.code, raised.value.error_code, raised.value.resource) == (413, "OverQuota", "image")


def test_a_custom_attribute_can_be_named_extra(cloud):
    group_id = make(cloud.admin, "group", extra={"name": "kept"})
    assert cloud.admin.get(f"{V3}/groups/{group_id}").json()["group"]["extra"] == {"name": "kept"}
