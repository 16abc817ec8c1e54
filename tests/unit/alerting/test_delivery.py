"""Messages reach a real webhook listener and a real SMTP server, and no error shows a part of a URL."""

import base64
import json
import time

import msgspec
import pytest

from nova0.alerting import alerter, tracker, transport
from nova0.alerting.alerter import Alerter, Destination, State
from nova0.alerting.message import Item, Message
from tests import alert_receivers
from tests.ports import free_port
from tests.waiting import wait_until

pytestmark = pytest.mark.once
NAME = "<!channel> @everyone [bank](http://evil.example) <b>&lt;x\r\nBcc: a@example.org"


def item(id, what="it is broken"):
    return Item(id=id, check="hosts", host="lab2", what=what, remedy="fix it", since=1e9)


@pytest.fixture
def webhook(tmp_path):
    with alert_receivers.webhook(tmp_path / "webhook") as made:
        yield made


@pytest.fixture
def start(monkeypatch):
    """Return a function that starts an Alerter, which announces each change at once."""
    for module, name in ((tracker, "SETTLE_S"), (tracker, "MAX_WAIT_S"), (alerter, "FIRST_RETRY_S")):
        monkeypatch.setattr(module, name, 0.0 if module is tracker else 0.02)
    monkeypatch.setattr(alerter, "MAX_RETRY_S", 0.05)
    started = []

    def start(state=None, save=lambda state: True):
        started.append(Alerter("lab1", state or State(), save))
        return started[-1]

    yield start
    for one in started:
        one.stop()


def changes(messages):
    return [([one["id"] for one in each["began"]], [one["id"] for one in each["ended"]]) for each in messages]


def test_a_webhook_gets_the_documented_json_and_the_credentials_of_its_url(webhook):
    message = Message(began=(item("a", "größe"),), time=1e9 + 60)
    assert transport.send(f"http://ann:p%40ss@{webhook.address}/hö?k=v", "lab1", message) == ""
    [request] = webhook.requests()
    assert (request["method"], request["path"]) == ("POST", "/h%C3%B6?k=v")
    assert request["headers"]["Authorization"] == "Basic " + base64.b64encode(b"ann:p@ss").decode()
    issue = {"id": "a", "check": "hosts", "host": "lab2", "server": "", "what": "größe", "remedy": "fix it"}
    assert json.loads(request["body"]) == {
        "id": message.id,
        "time": "2001-09-09T01:47:40Z",
        "sender": "lab1",
        "status": "firing",
        "title": "nova0 on lab1: lab2: größe",
        "text": "New issues:\n- lab2: größe\n  Since 2001-09-09 01:46 UTC. What to do: fix it",
        "began": [issue | {"since": "2001-09-09T01:46:40Z", "until": None, "flapping": False}],
        "ended": [],
    }


def test_a_redirect_is_a_failure_because_it_would_lose_the_message(webhook):
    webhook.answer(302)
    assert "302 (redirects are not followed)" in transport.send(webhook.url, "lab1", Message())
    assert len(webhook.requests()) == 1


def test_a_tenants_name_stays_text_in_an_email_and_in_a_chat(webhook, tmp_path):
    message = Message(began=(item("a", f"server {NAME}: it is broken"),))
    with alert_receivers.smtp(tmp_path / "smtp") as server:
        assert transport.send(server.url, "lab1", message) == ""
        [mail] = server.messages()
    assert (mail["X-RcptTo"], mail["Bcc"]) == ("owner@example.org", None)
    assert transport.send(f"mmost://{webhook.address}/s3cret", "lab1", message) == ""
    for text in (mail["Subject"], mail.get_body().get_content(), webhook.messages()[0]["text"]):
        assert "everyone" in text
        assert [markup for markup in ("<!channel", "@everyone", "](", "<b>") if markup in text] == []


@pytest.mark.parametrize(
    "form", ["http://{}/s3cret", "mailto://ann:s3cret@{}?from=a@example.org", "gotify://{}/s3cret"]
)
def test_an_error_names_its_cause_and_no_part_of_the_url(form):
    port = free_port()
    error = transport.send(form.format(f"127.0.0.1:{port}"), "lab1", Message())
    assert "refused" in error
    assert [part for part in ("s3cret", str(port), "127") if part in error] == []


@pytest.mark.parametrize(
    "url",
    ["s3cret", "http://", "https://a:s3cret/", "https://[s3cret", "http://a/s3cret\nb", "s3cret://x", "tgram://s3cret"],
)
def test_a_malformed_url_is_refused(url):
    why = transport.objection(url)
    assert why
    assert "Apprise exited" not in why


def test_a_url_cannot_send_a_private_file_of_the_controller(webhook, tmp_path):
    (private := tmp_path / "keys.json").write_text('{"text": "the key"}')
    private.chmod(0o600)
    url = f"workflows://{webhook.address}/abcdef/ghijkl?template={private}"
    assert "could not be read" in transport.send(url, "lab1", Message())


def test_messages_wait_for_a_destination_in_order_and_survive_a_restart(webhook, start):
    saved, destinations = [], [Destination("1", "webhook", webhook.url)]
    first = start(save=lambda state: saved.append(msgspec.json.encode(state)) or True)
    webhook.answer(503)
    first.update(destinations, [item("a")])
    first.update(destinations, [])
    wait_until(lambda: len(webhook.requests()) > 2)
    first.stop()
    state = msgspec.json.decode(saved[-1], type=State)
    assert state.deliveries["1"].error == "the server answered with HTTP status 503"
    webhook.answer(200)
    start(state).update(destinations, None)
    wait_until(lambda: not state.deliveries["1"].queue)
    assert changes(webhook.messages()) == [(["a"], []), ([], ["a"])]
    assert state.deliveries["1"].failing_since is None


def test_a_long_outage_keeps_a_bounded_queue_with_every_open_issue(webhook, start):
    running = start(state := State())
    webhook.answer(503)
    for count in range(1, 50):
        running.update([Destination("1", "webhook", webhook.url)], [item(str(one)) for one in range(count)])
    assert len(state.deliveries["1"].queue) == alerter.MAX_QUEUED
    webhook.answer(200)
    webhook.wait_for(alerter.MAX_QUEUED)
    assert [id for began, _ in changes(webhook.messages()) for id in began] == [str(one) for one in range(49)]


def test_a_destination_that_hangs_delays_no_other_and_a_failed_save_delays_none(webhook, start, tmp_path):
    with alert_receivers.webhook(tmp_path / "slow") as slow:
        slow.answer("hang")
        destinations = [Destination("1", "slow", slow.url), Destination("2", "fast", webhook.url)]
        start(save=lambda state: False).update(destinations, [item("a")])
        webhook.wait_for(1, timeout_s=transport.TIMEOUT_S - 1)
        assert slow.messages() == []


def test_after_muting_one_message_has_the_net_changes_and_a_new_destination_gets_the_open_issues(webhook, start):
    running, muted = start(), [Destination("1", "webhook", webhook.url, muted_until=time.time() + 3600)]
    running.update([], [item("old")])
    for found in (["old"], ["old", "brief"], ["old"], ["old", "new"]):
        running.update(muted, map(item, found))
        wait_until(lambda: not any(running._workers.values()))
    assert webhook.requests() == []
    running.update([Destination("1", "webhook", webhook.url)], map(item, ["old", "new"]))
    assert changes([webhook.wait_for(1)]) == [(["old", "new"], [])]


def test_heartbeats_stop_while_the_state_cannot_be_saved(webhook, start):
    results, destinations = [True], [Destination("1", "heartbeat", webhook.url, heartbeat_s=0.02)]
    running = start(save=lambda state: results[-1])
    running.update(destinations, [])
    wait_until(lambda: len(webhook.requests()) > 2)
    results.append(False)
    running.update(destinations, [item("a")])
    wait_until(lambda: not any(running._workers.values()), "the heartbeats have stopped")
    assert {(one["method"], one["body"]) for one in webhook.requests()} == {("GET", "")}
