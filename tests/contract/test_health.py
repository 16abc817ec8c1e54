"""Every declared health check appears in `nova0 doctor`, the API and the metrics, until its cause is gone."""

import json

import pytest

from tests.contract.declared import CHECKS, collected
from tests.contract.lab import running
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with running(tmp_path_factory.mktemp("contract")) as made:
        yield made


def metric(lab, check):
    [family] = (one for one in lab.controller.ask("metrics") if one["name"] == "nova0_health_issues")
    return {one["labels"]["check"]: one["value"] for one in family["samples"]}[check]


# An incompatible host needs another release, so tests/upgrade/test_running_cloud.py verifies `versions`.
@pytest.mark.parametrize("check", [name for name in CHECKS if name != "versions"])
def test_an_issue_is_reported_everywhere(lab, check):
    def issues():
        return [one["what"] for one in lab.admin.call("GET", "/nova0/v1/health-issues")["health_issues"]]

    assert metric(lab, check) == 0
    with collected("FAULTS")[check](lab) as text:
        wait_until(lambda: any(text in one for one in issues()), issues)
        findings = json.loads(lab.controller.run("doctor", "--fake", "--json", code=None).stdout)
        assert [one["level"] for one in findings if text in one["found"]] == ["warning"]
        assert metric(lab, check) == 1
        assert lab.tenant().call("GET", "/nova0/v1/health-issues") == {"health_issues": []}
    wait_until(lambda: not issues() and metric(lab, check) == 0, issues)
