"""Images whose bytes stay at a URL, and the controller's cache of them."""

import gevent
import pytest
from gevent.event import Event
from nova0.agents.images import ImagesAgent
from test_image import V2, make, show
from test_image_import import DATA, OK, ended, endless
from test_image_import import options as options
from test_image_import import web as web

from nova0.controller.image import cache, storage
from nova0.objects.errors import ImageUnusable
from nova0.rpcapi.images import ImagesAPI
from tests.waiting import wait_until

WHOLE = OK + b"\r\n" + DATA


def located(http, url, **more):
    image = make(http, **more)
    answer = http.post(f"{V2}/images/{image['id']}/locations", {"url": url})
    assert answer.status_code == 202, answer.text
    ended(http, image)
    return image


def cached(state_dir):
    return sorted(storage.folder(state_dir).glob("*.cached"))


def fetched(cloud, image):
    """The answer to a download that the cache does not have."""
    for file in cached(cloud.services.state_dir):
        file.unlink()
    return cloud.demo.get(f"{V2}/images/{image['id']}/file")


@pytest.fixture(autouse=True)
def _enabled(options):
    options(http_store=True)


def test_the_bytes_stay_at_the_location_and_are_looked_into(cloud, web):
    demo, url = cloud.demo, web.url()
    image = located(demo, url)
    path = f"{V2}/images/{image['id']}"
    assert (show(demo, image)["stores"], show(demo, image)["size"]) == ("http", len(DATA))
    assert cloud.admin.get(f"{path}/locations").json() == [{"url": url, "metadata": {"store": "http"}}]
    assert url not in demo.get(path).text
    assert not storage.path(cloud.services.state_dir, image["id"]).exists()
    assert fetched(cloud, image).content == DATA
    assert demo.get(f"{path}/file", headers={"Range": "bytes=5-9"}).content == DATA[5:10]
    assert len(web.requests) == 2
    assert demo.get(f"{V2}/info/stores").json()["stores"][1].items() >= {"id": "http", "read-only": "true"}.items()
    to_http = {"Content-Type": "application/octet-stream", "X-Image-Meta-Store": "http"}
    assert demo("PUT", f"{V2}/images/{make(demo)['id']}/file", data=b"x", headers=to_http).status_code == 400
    assert "declared qcow2" in ended(demo, located(demo, url, disk_format="qcow2"))["message"]
    assert demo.delete(path).ok and not cached(cloud.services.state_dir)


def test_each_fetch_is_under_the_rules_and_other_bytes_never_pass(cloud, web, options):
    image = located(cloud.demo, web.url(WHOLE))

    def refused(words):
        answer = fetched(cloud, image)
        assert (answer.status_code, "store http" in answer.text, words in answer.text) == (503, True, True), answer.text
        assert not list(storage.folder(cloud.services.state_dir).glob(f"{image['id']}*"))

    for web.answers[0], words in (
        (OK + b"\r\n" + DATA[::-1], "does not match image"),
        (WHOLE[:-1], "does not match image"),
        (endless(WHOLE, DATA), "does not match image"),
        (b"HTTP/1.1 302 Found\r\nLocation: http://169.254.169.254/\r\n\r\n", "no public address"),
    ):
        refused(words)
    web.answers[0] = WHOLE
    assert fetched(cloud, image).content == DATA
    options(download_networks=[])
    refused("no public address")
    options(http_store=False)
    refused("not enabled")


def test_a_slow_location_holds_no_call_of_a_host(cloud, web):
    """The controller has room for so many calls, of all hosts together."""
    image, agent, go_on = located(cloud.demo, web.url()), ImagesAgent(cloud.controller), Event()

    def slowly():
        go_on.wait(20)
        yield OK + b"Content-Length: 100000\r\n\r\n" + DATA

    web.answers[0] = slowly()
    for file in cached(cloud.services.state_dir):
        file.unlink()
    agent._allowed.add(("lab9", image["id"]))
    cloud.controller.bus.serve(agent)
    host = cloud.net.bus("lab9")
    host.start()
    for _ in range(2):
        with gevent.Timeout(10), pytest.raises(ImageUnusable) as raised:
            host.stub(ImagesAPI).holders(image["id"])
        assert raised.value.data["coming"]
    go_on.set()
    wait_until(lambda: cached(cloud.services.state_dir), "it has come")
    assert host.stub(ImagesAPI).holders(image["id"]).size == len(DATA) and len(web.requests) == 2
    host.stop()


def test_many_who_ask_share_one_fetch_and_the_longest_unused_leave_the_cache(cloud, web, options, monkeypatch):
    state_dir, answer = cloud.services.state_dir, OK + b"\r\n" + DATA * 4
    first = located(cloud.demo, web.url(answer))
    for file in cached(state_dir):
        file.unlink()
    asking = [gevent.spawn(cloud.demo.get, f"{V2}/images/{first['id']}/file") for _ in range(4)]
    assert {one.get().content for one in asking} == {DATA * 4} and len(web.requests) == 2
    options(cache_mb=1)
    monkeypatch.setattr(cache, "IN_USE_S", 0)
    located(cloud.demo, web.url(answer))
    assert cloud.demo.get(f"{V2}/images/{first['id']}/file").ok
    third = located(cloud.demo, web.url(answer))
    wait_until(
        lambda: [one.name[:36] for one in cached(state_dir)] == sorted([first["id"], third["id"]]), "two are left"
    )
