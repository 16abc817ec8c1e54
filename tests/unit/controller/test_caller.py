"""Service functions check the same policy as the routes that call them."""

from types import SimpleNamespace

import pytest

from nova0.controller.api import application
from nova0.controller.auth.policy import Policy, call_name
from nova0.controller.caller import REQUIRED_ROLES, Caller, service_call
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError, NotFound
from nova0.controller.specs import registry
from nova0.system import plugins


@service_call("network POST /routers", needs="member", resource="router")
def inner(caller, error=None):
    if error:
        raise error
    return caller.context.is_admin


@service_call("network POST /networks", needs="member", resource="network")
def outer(caller):
    return inner(caller)


def caller_with(*roles, policy=None):
    context = RequestContext(request_id="req-1", roles=frozenset(roles))
    return Caller(context=context, services=SimpleNamespace(policy=policy))


def test_every_service_function_names_an_api_call_with_the_same_role():
    for spec in registry.specs():
        if spec.loaded_for:
            list(plugins.modules(f"nova0.controller.{spec.name}"))
    routes = {
        (call_name(name, route.method, route.path, route.action), route.needs)
        for name, api in registry.apis().items()
        for mount in api.mounts
        for route in application.routes_at(mount)
    }
    assert sorted(REQUIRED_ROLES - routes) == []


@pytest.mark.parametrize(
    ("role", "error", "expected"),
    [
        ("reader", None, (403, "PolicyNotAuthorized", "router")),
        ("member", NotFound("No such router."), (404, "NotFound", "router")),
        ("member", NotFound.of("Subnet", "x"), (404, "SubnetNotFound", "subnet")),
    ],
)
def test_an_error_has_a_code_and_a_resource_kind(role, error, expected):
    with pytest.raises(ApiError) as raised:
        inner(caller_with(role), error)
    assert (raised.value.code, raised.value.error_code, raised.value.resource) == expected


def test_the_policy_file_applies_only_to_the_outermost_call(tmp_path):
    (tmp_path / "roles").write_text('[netops]\ncalls = ["network POST /routers"]\neverywhere = true\n')
    policy = Policy(tmp_path / "roles", application.calls())
    assert inner(caller_with("netops", policy=policy)) is True
    assert outer(caller_with("netops", "member", policy=policy)) is False
