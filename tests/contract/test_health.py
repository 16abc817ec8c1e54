"""Every declared health check appears in `nova0 doctor`, the API and the metrics, until its cause is gone."""

import json

import pytest

from tests.contract.declared import CHECKED_ELSEWHERE, CHECKS, collected
from tests.contract.lab import running
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with running(tmp_path_factory.mktemp("contract")) as made:
        yield made


def metric(lab, check):
    [family] = (one for one in lab.controller.ask("metrics") if one["name"] == "nova0_health_issues")
    return {one["labels"]["check"]: one["value"] for one in family["samples"]}[check]


@pytest.mark.parametrize("check", [name for name in CHECKS if name not in CHECKED_ELSEWHERE])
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


def test_a_host_is_an_issue_unless_it_was_shut_down_or_disabled_and_so_is_a_server_on_a_fenced_host(tmp_path):
    def issues():
        return [one["what"] for one in lab.admin.call("GET", "/nova0/v1/health-issues")["health_issues"]]

    def service(**values):
        [found] = lab.admin.call("GET", "/v2.1/os-services?host=lab2&binary=nova-compute")["services"]
        return lab.admin.call("PUT", f"/v2.1/os-services/{found['id']}", values) if values else found

    def stopped():
        return json.loads(dict(lab.sql("SELECT name, value FROM fact")).get("stopped_hosts", "[]"))

    with running(tmp_path) as lab:
        lab.tenant().need("servers")
        lab.host.run("down")
        wait_until(lambda: service()["state"] == "down" and stopped() == ["lab2"])
        assert issues() == []
        lab.host.run("up", "--daemon")
        wait_until(lambda: service()["state"] == "up" and stopped() == [])
        lab.host.kill()
        wait_until(lambda: issues() == ["the host is down, with 1 server and 0 volumes"], issues)
        assert "lab2: the host is down" in lab.controller.run("doctor", "--fake").stdout
        service(status="disabled")
        assert issues() == []
        assert "only 0 of 1 hosts have saved the fence" in lab.controller.run("fence", "lab2").stderr
        assert issues() == ["the host is fenced, but still has 1 server and 0 volumes"]
