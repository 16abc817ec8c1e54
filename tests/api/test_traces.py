"""The path of a request: who sees what of it, how many are kept, and what a host may say."""

from __future__ import annotations

from xml.etree import ElementTree

import msgspec
import pytest
from gevent.event import Event

from nova0.host.compute import spans as host_spans
from nova0.objects.errors import DriverError
from nova0.trace import spans
from tests.waiting import wait_until

SERVERS, SECRET = "/v2.1/servers", "s3cr3t-of-a-user"
SENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def url(answer):
    return f"/nova0/v1/traces/{answer.headers['X-Openstack-Request-Id']}"


def finished(http, answer):
    wait_until(lambda: http.get(url(answer)).json()["trace"]["finished"])
    return http.get(url(answer)).json()["trace"]


def named(trace, lane, name):
    return next(span for span in trace["spans"] if (span["to"], span["name"]) == (lane, name))


def boot(cloud, compute, **more):
    answer = cloud.demo.post(SERVERS, compute.body(SECRET, adminPass=SECRET, **more), version="2.37")
    assert answer.status_code == 202, answer.text
    return answer


@pytest.fixture(scope="module")
def booted(cloud, compute):
    answer = cloud.demo.post(SERVERS, compute.body(SECRET), version="2.37", headers={"traceparent": SENT})
    finished(cloud.demo, answer)
    return answer


@pytest.mark.covers("S362")
def test_its_project_sees_it_without_hosts_an_administrator_with_them_and_nobody_else(cloud, compute, booted):
    trace = finished(cloud.reader, booted)
    assert set(trace) == {"request_id", "trace_id", "started_at", "finished", "missing", "spans"}
    assert set(trace["spans"][0]) == {"from", "to", "name", "host", "start_ms", "duration_ms", "error"}
    assert trace["trace_id"] == SENT.split("-")[1]
    assert {span["to"] for span in trace["spans"]} == set(spans.LANES[1:])
    for path in (url(booted), url(booted) + "/diagram"):
        assert compute.host.host not in cloud.reader.get(path).text
        assert compute.host.host in cloud.admin.get(path).text and SECRET not in cloud.admin.get(path).text
        refused = cloud.stranger.get(path)
        assert refused.status_code == 404 and "until it is restarted" in refused.text


def test_the_diagram_is_a_picture_and_nothing_else(cloud, booted):
    answer = cloud.demo.post(f"{SERVERS}/{booted.json()['server']['id']}/action", {"os-start": None})
    assert finished(cloud.demo, answer)["spans"][0]["error"] == "409 Conflict"
    for one, words in ((answer, "/servers/<server_id>/action os-start"), (booted, "compute.prepare")):
        drawn = cloud.demo.get(url(one) + "/diagram")
        assert drawn.headers["Content-Type"] == "image/svg+xml"
        assert drawn.headers["Content-Security-Policy"] == "default-src 'none'"
        assert drawn.headers["X-Content-Type-Options"] == "nosniff"
        root = ElementTree.fromstring(drawn.content)
        assert root.get("viewBox") == f"0 0 {root.get('width')} {root.get('height')}"
        tags = {element.tag.partition("}")[2] for element in root.iter()}
        assert tags <= {"svg", "title", "rect", "path", "polyline", "text", "tspan"} and "style=" not in drawn.text
        assert all(text in "".join(root.itertext()) for text in (words, *spans.LANES))


def test_what_is_under_way_has_no_duration_and_of_an_error_only_its_class_is_kept(cloud, compute, monkeypatch):
    reached, released = Event(), Event()

    @spans.recorded("hypervisor")
    def define(*args):
        reached.set()
        released.wait(30)
        raise DriverError(f"{compute.host.host}: {SECRET}")

    monkeypatch.setattr(compute.host.driver, "define", define)
    answer = boot(cloud, compute)
    assert reached.wait(30)
    trace = cloud.demo.get(url(answer)).json()["trace"]
    assert "in progress" in cloud.demo.get(url(answer) + "/diagram").text
    released.set()
    running = [span["name"] for span in trace["spans"] if span["duration_ms"] is None]
    assert not trace["finished"] and running == ["boot", "prepare", "compute.prepare", "prepare", "define"]
    trace = finished(cloud.demo, answer)
    assert named(trace, "hypervisor", "define")["error"] == "DriverError"
    assert named(trace, "conductor", "boot")["error"] == "failed" and SECRET not in str(trace)


def test_neither_reads_nor_another_project_s_flood_push_it_out(cloud, booted, monkeypatch):
    monkeypatch.setattr(spans, "MOST_TRACES", 20)
    server = f"{SERVERS}/{booted.json()['server']['id']}"
    for _ in range(21):
        reads = [cloud.demo.get(server), cloud.demo.post(f"{server}/action", {"os-getConsoleOutput": {}})]
    assert [cloud.demo.get(url(answer)).status_code for answer in reads] == [404, 404]
    flood = [cloud.stranger.delete(server) for _ in range(40)]
    assert [cloud.stranger.get(url(answer)).status_code for answer in (flood[0], flood[-1])] == [404, 200]
    assert cloud.demo.get(url(booted)).status_code == 200


def test_a_request_has_only_so_many_spans_and_says_so(cloud, compute, monkeypatch):
    monkeypatch.setattr(spans, "MOST_SPANS", 5)
    trace = finished(cloud.demo, boot(cloud, compute))
    assert len(trace["spans"]) == 5 and "Activity on the controller after" in trace["missing"][0]


@pytest.mark.parametrize(
    "lie",
    [{"name": "<script>"}, {"lane": "client"}, {"start_s": float("nan")}, {"duration_s": -1.0}, {"error": "a\nb"}],
)
def test_a_host_that_says_what_does_not_fit_is_missing(cloud, compute, booted, monkeypatch, lie):
    lying(monkeypatch, lie)
    trace = finished(cloud.demo, booted)
    assert trace["missing"] == ["Activity on a host: the host is unreachable; retry later."]
    assert "agent" not in {span["to"] for span in trace["spans"]}


def test_whatever_its_clock_and_its_parents_a_host_s_spans_stay_inside_their_calls(cloud, booted, monkeypatch):
    last = named(finished(cloud.demo, booted), "conductor", "finish")["start_ms"]
    lying(monkeypatch, {"start_s": 3600.0, "duration_s": 3600.0})
    theirs = [span for span in finished(cloud.demo, booted)["spans"] if span["from"] in ("mesh", "agent")]
    assert theirs and all(span["start_ms"] + span["duration_ms"] <= last for span in theirs)
    lying(monkeypatch, {"parent": 1})
    assert "agent" not in {span["to"] for span in finished(cloud.demo, booted)["spans"]}


def lying(monkeypatch, lie):
    honest = host_spans.of_request

    def of_request(request_id):
        found = honest(request_id)
        return msgspec.structs.replace(found, spans=[msgspec.structs.replace(one, **lie) for one in found.spans])

    monkeypatch.setattr(host_spans, "of_request", of_request)
