"""Messages reach a real webhook listener and a real SMTP server, and no error shows a part of a URL."""

import base64
import json
import time

import msgspec
import pytest
from gevent.event import Event

from nova0.alerting import alerter, outbox, tracker, transport
from nova0.alerting.alerter import Alerter, Destination, State
from nova0.alerting.message import Item, Message
from tests import alert_receivers, oci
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
    monkeypatch.setattr(alerter, "MAX_REPEAT_S", 0.1)
    started = []

    def start(state=None, save=lambda state: True):
        started.append(Alerter("lab1", state or State(), save))
        return started[-1]

    yield start
    for one in started:
        one.stop()


def send(*arguments):
    return transport.send(*arguments).error


def changes(messages):
    return [([one["id"] for one in each["began"]], [one["id"] for one in each["ended"]]) for each in messages]


def test_a_webhook_gets_the_documented_json_and_the_credentials_of_its_url(webhook):
    message = Message(began=(item("a", "größe"),), time=1e9 + 60)
    assert send(f"http://ann:p%40ss@{webhook.address}/hö?k=v", "lab1", message) == ""
    [request] = webhook.requests()
    assert (request["method"], request["path"]) == ("POST", "/h%C3%B6?k=v")
    assert request["headers"]["Authorization"] == "Basic " + base64.b64encode(b"ann:p@ss").decode()
    issue = {"id": "a", "check": "hosts", "host": "lab2", "server": "", "what": "größe", "remedy": "fix it"}
    assert json.loads(request["body"]) == {
        "id": message.id,
        "time": "2001-09-09T01:47:40Z",
        "sender": "lab1",
        "status": "firing",
        "title": "lab2: größe (nova0 on lab1)",
        "text": "New issues:\n- lab2: größe\n  Since 2001-09-09 01:46 UTC. What to do: fix it",
        "began": [issue | {"since": "2001-09-09T01:46:40Z", "until": None, "flapping": False}],
        "ended": [],
    }


def test_a_redirect_is_a_failure_because_it_would_lose_the_message(webhook):
    webhook.answer(302)
    assert "302 (redirects are not followed)" in send(webhook.url, "lab1", Message())
    assert len(webhook.requests()) == 1


def test_a_tenants_name_stays_text_in_an_email_and_in_a_chat(webhook, tmp_path):
    message = Message(began=(item("a", f"server {NAME}: it is broken"),))
    with alert_receivers.smtp(tmp_path / "smtp") as server:
        assert send(server.url, "lab1", message) == ""
        [mail] = server.messages()
    assert (mail["X-RcptTo"], mail["Bcc"]) == ("owner@example.org", None)
    assert send(f"mmost://{webhook.address}/s3cret", "lab1", message) == ""
    for text in (mail["Subject"], mail.get_body().get_content(), webhook.messages()[0]["text"]):
        assert "everyone" in text
        assert [markup for markup in ("<!channel", "@everyone", "](", "<b>") if markup in text] == []


@pytest.mark.parametrize(
    "form", ["http://{}/s3cret", "mailto://ann:s3cret@{}?from=a@example.org", "gotify://{}/s3cret"]
)
def test_an_error_names_its_cause_and_no_part_of_the_url(form):
    port = free_port()
    error = send(form.format(f"127.0.0.1:{port}"), "lab1", Message())
    assert "refused" in error
    assert [part for part in ("s3cret", str(port), "127") if part in error] == []


@pytest.mark.parametrize(
    "url",
    ["s3cret", "http://", "https://a:s3cret/", "https://[s3cret", "http://a/s3cret\nb", "s3cret://x", "tgram://s3cret"],
)
def test_a_malformed_url_is_refused(url):
    with pytest.raises(ValueError, match=r"\A(?!Apprise exited)."):
        transport.checked(url)


def test_a_url_cannot_send_a_private_file_of_the_controller(webhook, tmp_path):
    (private := tmp_path / "keys.json").write_text('{"text": "the key"}')
    private.chmod(0o600)
    url = f"workflows://{webhook.address}/abcdef/ghijkl?template={private}"
    assert "could not be read" in send(url, "lab1", Message())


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
    assert len(state.deliveries["1"].queue) == outbox.MAX_QUEUED
    webhook.answer(200)
    webhook.wait_for(outbox.MAX_QUEUED)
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


def failed_backups(count=50):
    return [item(f"s{number}", f"the backup of server s{number} failed: " + "größe " * 70) for number in range(count)]


@pytest.mark.parametrize(("form", "limit"), [("ntfy://{}/lab", 4096), ("mmost://{}/token", 4000)])
def test_a_long_message_fits_its_service_and_names_a_dead_host_first(webhook, start, form, limit):
    dead = Item(id="dead", check="liveness", host="lab3", what="the host is down", remedy="start it")
    start().update([Destination("1", "chat", form.format(webhook.address))], [*failed_backups(), dead])
    text = (sent := webhook.wait_for(1)).get("message") or sent["text"]
    assert limit / 2 < len(text.encode()) < limit and text.endswith("more: see `nova0 doctor`")
    assert text.index("the host is down") < text.index("server s0") and len(webhook.requests()) == 1


@pytest.mark.parametrize("form", ["http://{}/lab", "gotify://{}/token"])
def test_a_service_with_a_lower_limit_gets_a_brief_form(webhook, form):
    webhook.refuse("server s3 ", 413)
    assert send(form.format(webhook.address), "lab1", Message(began=tuple(failed_backups()))) == ""
    [request] = (one for one in webhook.requests() if one["status"] == 200)
    assert len(request["body"]) < 2000 and "and 49 more" in request["body"]


@pytest.mark.parametrize("form", ["http://{}/lab", "gotify://{}/token"])
def test_a_refused_message_holds_back_no_other_and_never_arrives_with_stale_news(webhook, start, form):
    def accepted():
        return [one["body"] for one in webhook.requests() if one["status"] == 200]

    running, destinations = start(state := State()), [Destination("1", "webhook", form.format(webhook.address))]
    webhook.refuse("poison", 500)
    running.update(destinations, [poison := item("a", "poison"), item("b", "brief")])
    running.update(destinations, [poison, item("c", "later")])
    wait_until(lambda: not state.deliveries["1"].queue)
    assert len(accepted()) == 1 and "later" in accepted()[0] and "500" in state.deliveries["1"].problem
    webhook.answer(200)
    wait_until(lambda: not state.deliveries["1"].waiting)
    assert len(accepted()) == 2 and "poison" in accepted()[1] and "brief" not in accepted()[1]
    assert state.deliveries["1"].failing_since is None


def test_refused_messages_are_bounded_and_expire_only_if_the_destination_works():
    delivery, refusal = outbox.Delivery(), transport.Outcome("refused", http_status=401)
    for number in range(50):
        delivery.queue.append(Message(began=(item(str(number)),), time=1.0))
        delivery.note_first(refusal)
    delivery.note_repeat(delivery.refused[-1], refusal)
    assert len(delivery.refused) == outbox.MAX_QUEUED
    assert [one.id for entry in delivery.refused for one in entry.message.began] == list(map(str, range(50)))
    delivery.queue.append(Message(began=(item("new"),)))
    delivery.note_first(transport.Outcome())
    delivery.note_repeat(delivery.refused[-1], refusal)
    assert len(delivery.refused) == outbox.MAX_QUEUED - 1


@pytest.mark.parametrize(
    "recipients", ["to=owner@example.org,gone@example.org", "to=gone@example.org&cc=owner@example.org"]
)
def test_a_bad_recipient_neither_floods_nor_silences_the_others(start, tmp_path, recipients):
    with alert_receivers.smtp(tmp_path / "smtp") as server:
        saved, destinations = [], [Destination("1", "email", server.url.replace("to=owner@example.org", recipients))]
        first = start(save=lambda state: saved.append(msgspec.json.encode(state)) or True)
        first.update(destinations, [item("a", "first")])
        wait_until(lambda: saved[1:])
        first.stop()
        start(state := msgspec.json.decode(saved[-1], type=State)).update(destinations, None)
        wait_until(lambda: server.refusals() > 1)
        state.deliveries["1"].queue.append(Message(began=(item("b", "second"),)))
        wait_until(lambda: len(state.deliveries["1"].refused) == 2)
        assert [one["Subject"].split()[1] for one in server.messages()] == ["first", "second"]
    assert "550" in state.deliveries["1"].problem and b"example.org" not in saved[-1]


def test_a_topic_that_has_a_message_does_not_get_it_again(webhook):
    url, message = f"ntfy://{webhook.address}/good/forbidden", Message()
    webhook.refuse("forbidden", 403)
    assert (first := transport.send(url, "lab1", message)).is_refusal
    webhook.answer(200)
    assert transport.send(url, "lab1", message, first.served).error == ""
    assert [one["topic"] for one in webhook.messages()] == ["good", "forbidden"]


def test_the_pause_after_a_refusal_grows_to_hours(webhook, monkeypatch):
    class Impatient(Event):
        def wait(self, timeout):
            pauses.append(round(timeout))
            return super().wait(None if len(pauses) > 8 else 0)

    pauses, state = [], State(deliveries={"1": outbox.Delivery(queue=[Message()])})
    monkeypatch.setattr(alerter, "Event", Impatient)
    webhook.answer(404)
    (running := Alerter("lab1", state, lambda state: True)).update([Destination("1", "webhook", webhook.url)], None)
    wait_until(lambda: len(pauses) > 8)
    running.stop()
    assert pauses[0] <= 5 and pauses[-1] == pytest.approx(4 * 3600, abs=5) and pauses == sorted(pauses)


def test_open_issues_are_repeated_once_a_day_where_that_is_wanted(webhook, start, monkeypatch):
    def after(hours, found):
        monkeypatch.setattr(time, "time", lambda: began + hours * 3600)
        running.update(destinations, map(item, found))
        wait_until(lambda: not any(running._workers.values()))
        return [(one["path"], json.loads(one["body"])) for one in webhook.requests() if "reminder" in one["body"]]

    running, began = start(), time.time()
    destinations = [
        Destination(name, name, f"http://{webhook.address}/{name}", reminds=name == "new") for name in ("new", "stored")
    ]
    assert after(0, "") + after(30, "a") + after(50, "ab") + after(53, "ab") == []
    [(path, reminder)] = after(55, "ab")
    assert (path, reminder["status"], changes([reminder])) == ("/new", "firing", [(["a", "b"], [])])
    assert reminder["title"] == "Still open: lab2: it is broken, and 1 more (nova0 on lab1)"
    assert [len(after(*one)) for one in ((78, "ab"), (80, "ab"), (81, ""), (200, ""))] == [1, 2, 2, 2]


def test_every_kind_of_destination_trusts_the_systems_certificate_authorities(tmp_path, monkeypatch):
    with alert_receivers.webhook(tmp_path / "webhook", certificate=oci.certificate(tmp_path, "127.0.0.1")) as server:
        urls = [f"{scheme}://{server.address}/lab" for scheme in ("https", "ntfys")]
        assert all("add the server's certificate authority" in send(url, "lab1", Message()) for url in urls)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))  # OpenSSL then reads it as the system's bundle.
        assert [send(url, "lab1", Message()) for url in urls] == ["", ""]


def test_a_heartbeat_to_a_check_that_does_not_exist_fails(webhook):
    (webhook.folder / "body").write_text("OK (not found)")
    assert send(webhook.url, "lab1", None) == "the service has no check with this URL"


def test_the_urls_that_providers_hand_out_are_stored_in_a_form_that_works():
    discord, slack = (
        f"https://discord.com/api/webhooks/{'1' * 18}/{'a' * 68}",
        "https://hooks.slack.com/services/T1/B2/c3",
    )
    assert transport.checked(discord).startswith(f"discord://{'1' * 18}/{'a' * 68}")
    assert transport.checked(slack) == slack and transport.checked(discord, is_heartbeat=True) == discord
    assert transport.checked(mail := "mailtos://me:pw@example.org:465?to=a@example.org") == f"{mail}&mode=ssl"
    with pytest.raises(ValueError, match="email needs mailtos://"):
        transport.checked("smtp://mail.example.org")
