"""Verifies that every built-in policy follows the `host` of a request."""

import pytest
from scheduler_cloud import Template


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return Template(tmp_path_factory.mktemp("policies"))


@pytest.mark.parametrize("policy", ["chance", "simple", "zone", "least_cost", "AbstractScheduler", "BaseScheduler"])
def test_a_server_goes_to_the_requested_host_or_nowhere(template, policy):
    with template.cloud(f"scheduler_driver = {policy}", ("lab1", "lab2", "lab3")) as lab:
        assert [lab.where(host="lab2") for _ in range(3)] == ["lab2"] * 3
        lab.service("lab2", "disabled")
        assert lab.where(host="lab2").startswith("No valid host was found")
