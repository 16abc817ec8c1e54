"""A command prints the reason for a refusal, whichever API has given it."""

import json

import pytest

from nova0.cli.cloud.cloud import reason
from nova0.controller.api import error_bodies
from nova0.controller.errors import ApiError
from nova0.controller.specs import registry

pytestmark = pytest.mark.quick


@pytest.mark.parametrize("api", registry.apis())
def test_the_message_is_found_in_the_error_body_of_each_api(api):
    bodies = [error_bodies.shape_of(api)(ApiError(code, "Choose another name.")) for code in (400, 401, 403, 409)]
    assert {reason(json.dumps(body)) for body in bodies} == {"Choose another name."}
