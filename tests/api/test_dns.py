"""The DNS API and the `nova0 dns` commands, on a simulated host."""

import json
import random

import gevent
import pytest
from cell_tree import tree_of
from gevent.event import Event

from nova0.cli.cloud import dns_zones
from nova0.config import CONF
from nova0.controller.api import paging
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import check_budget
from nova0.controller.dns import administration, contents, syntax, tasks, zone_file
from nova0.controller.dns.api.v2 import listing
from nova0.controller.dns.tables import POOL_ID, TsigKeyRow, ZoneRow
from tests.api import test_group_rules
from tests.api.external_accounts import ok
from tests.api.identity_requests import V3, member
from tests.waiting import wait_until

DNS, ALL = "/dns/v2", {"X-Auth-All-Projects": "True"}
nova0 = test_group_rules.nova0


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("dns")) as tree:
        tree.add_host("top")
        yield tree.top


@pytest.fixture
def zone(cloud):
    yield f"{DNS}/zones/{ok(create(cloud.demo, 'Lab.example.org.'))['id']}"
    for one in ok(cloud.admin.get(f"{DNS}/zones", headers=ALL))["zones"]:
        ok(cloud.admin.delete(f"{DNS}/zones/{one['id']}", headers=ALL | {"X-Designate-Delete-Shares": "true"}))


def create(http, name, **more):
    return http.post(f"{DNS}/zones", {"name": name, "email": "a@example.org"} | more)


def add(http, zone, label, type="A", *records):
    return http.post(
        f"{zone}/recordsets", {"name": f"{label}.lab.example.org.", "type": type, "records": records or ["192.0.2.1"]}
    )


def upload(http, text="$ORIGIN new.example.\n$GENERATE 1-2 h$ 60 A 192.0.2.1\nh1 60 A 192.0.2.2", **more):
    return http("POST", f"{DNS}/zones/tasks/imports", data=text, headers={"Content-Type": "text/dns"}, **more)


def labels(http, zone, query="type=A"):
    return [one["name"].split(".")[0] for one in ok(http.get(f"{zone}/recordsets?{query}"))["recordsets"]]


def test_a_zone_cannot_overlap_another_projects_or_a_reserved_one(cloud, zone):
    for name, kind in {
        "LAB.example.org.": "duplicate_zone",
        "example.org.": "forbidden",
        "a.b.lab.example.org.": "forbidden",
        "2.0.192.in-addr.arpa.": "forbidden",
        "Home.arpa.": "forbidden",
        "WPAD.lan.": "forbidden",
        "a.wpad.home.arpa.": "forbidden",
        "org.": "invalid_zone_name",
        "demo.nova0.internal.": "invalid_zone_name",
        "printer.local.": "invalid_zone_name",
        "a\n.example.com.": "invalid_object",
    }.items():
        assert create(cloud.stranger, name).json()["type"] == kind, name
    assert cloud.demo.project_id in create(cloud.admin, "example.org.").text and create(cloud.admin, "wpad.lan.").ok
    assert cloud.demo.project_id not in create(cloud.stranger, "example.org.").text
    assert "secondary zones" in create(cloud.demo, "b.example.", type="SECONDARY").text
    assert create(cloud.stranger, "otherlab.example.org.").ok and create(cloud.demo, "sub.lab.example.org.").ok
    assert "belongs in the zone sub.lab" in add(cloud.demo, zone, "www.sub").text
    tld = ok(cloud.admin.post(f"{DNS}/tlds", {"name": "home.arpa"}))
    assert "home.arpa." in create(cloud.demo, "c.example.").json()["message"] and create(cloud.demo, "c.home.arpa.").ok
    ok(cloud.admin.delete(f"{DNS}/tlds/{tld['id']}"))


def test_names_keep_their_spelling_and_are_compared_without_case(cloud, zone, nova0):
    http = cloud.demo
    www = f"{zone}/recordsets/{ok(add(http, zone, 'WwW'))['id']}"
    assert ok(http.patch(zone, {"name": "LAB.example.org.", "ttl": 5}))["name"] == "Lab.example.org."
    ok(http.put(www, {"name": "www.lab.example.org.", "ttl": 5}))
    shown = ok(http.get(www))
    assert (shown["name"], shown["zone_name"]) == ("WwW.lab.example.org.", "Lab.example.org.")
    ok(add(http, zone, "db"))
    assert labels(http, zone, "sort_key=name") == ["db", "Lab", "Lab", "WwW"]
    assert labels(http, zone, "name=www.LAB.example.org.") == ["WwW"]

    own = f"{DNS}/zones/{ok(create(cloud.admin, 'Own.example.'))['id']}"
    ok(cloud.admin.post(f"{own}/recordsets", {"name": "WWW.Own.example.", "type": "A", "records": ["192.0.2.1"]}))
    assert "(was 192.0.2.1)" in nova0("dns set www.own.example A 192.0.2.2")
    assert "WWW.Own.example" in nova0("dns show own.example")

    text = http.get(f"{DNS}/zones/tasks/exports/{ok(http.post(f'{zone}/tasks/export'))['id']}/export").text
    ok(http.delete(zone))
    task = ok(upload(http, text))
    imported = f"{DNS}/zones/{task['zone_id']}"
    assert labels(http, imported, "sort_key=name") == ["db", "Lab", "Lab", "WwW"]
    cloud.store.write(ZoneRow.update(spelling="").execute)  # Release 0.3.0 stored no spelling.
    assert ok(http.get(imported))["name"] == "lab.example.org."

    tld = f"{DNS}/tlds/{ok(cloud.admin.post(f'{DNS}/tlds', {'name': 'Example'}))['id']}"
    assert ok(cloud.admin.patch(tld, {"description": "x"}))["name"] == "Example" and create(http, "a.EXAMPLE.").ok
    assert cloud.admin.post(f"{DNS}/tlds", {"name": "example"}).status_code == 409
    ok(cloud.admin.delete(tld))


def test_only_an_administrator_who_asks_sees_other_projects(cloud, zone):
    for headers in (ALL, {"X-Auth-Sudo-Project-ID": cloud.demo.project_id}):
        assert (
            cloud.admin.get(zone, headers=headers).ok and cloud.stranger.get(zone, headers=headers).status_code == 403
        )
    id = ok(add(cloud.demo, zone, "www"))["id"]
    for http in (cloud.admin, cloud.stranger):
        assert {http.get(path).status_code for path in (zone, f"{zone}/recordsets", f"{DNS}/recordsets/{id}")} == {404}
        assert labels(http, DNS) == []


def test_an_invalid_record_changes_nothing(cloud, zone):
    serial = ok(cloud.demo.get(zone))["serial"]
    for type, record in [
        ("A", "192.0.2.1\nevil A 192.0.2.2"),
        ("A", "192.0.2.1 ; comment"),
        ("A", r"\# 3 010203"),
        ("A", ""),
        ("CNAME", "relative"),
        ("TXT", "two words"),
        ("TXT", "x" * 256),
        ("TXT", r"\# 0"),
        ("SOA", "a. b. 1 2 3 4 5"),
        ("TLSA", "3 1 1 abcd"),
        ("LOC", "1 N 1 E infm"),
        ("LOC", "1 N 1 E 1e30m"),
        ("LOC", "90 1 N 1 E 1m"),
    ]:
        assert add(cloud.demo, zone, "www", type, record).json()["type"] == "invalid_object", record
    for one in ok(cloud.demo.get(f"{zone}/recordsets"))["recordsets"]:
        assert "nova0 manages" in cloud.demo.delete(f"{zone}/recordsets/{one['id']}").text
    assert ok(cloud.demo.get(zone))["serial"] == serial
    assert ok(add(cloud.demo, zone, "www", "AAAA", "2001:DB8::1", "2001:DB8::1"))["records"] == ["2001:DB8::1"]
    assert add(cloud.demo, zone, "WWW", "AAAA", "::1").status_code == 409
    assert "both a CNAME" in add(cloud.demo, zone, "www", "CNAME", "a.example.").text


def test_a_share_covers_only_the_other_projects_own_record_sets(cloud, zone):
    guest, www = member(cloud), ok(add(cloud.demo, zone, "www"))["id"]
    share = ok(cloud.demo.post(f"{zone}/shares", {"target_project_id": guest.project_id}))["id"]
    ok(guest.put(f"{zone}/recordsets/{ok(add(guest, zone, 'guest'))['id']}", {"ttl": 5}))
    refused = (
        guest.delete(zone),
        guest.delete(f"{zone}/recordsets/{www}"),
        add(guest, zone, "www", "NS", "a.example."),
        add(guest, zone, "www", "AAAA", "::1"),
    )
    assert {one.status_code for one in refused} == {403}
    assert cloud.demo.delete(zone).status_code == cloud.demo.delete(f"{zone}/shares/{share}").status_code == 400
    ok(cloud.admin.delete(f"{V3}/projects/{guest.project_id}"))
    assert labels(cloud.demo, zone) == ["www"] and not ok(cloud.demo.get(zone))["shared"]


def test_lists_are_filtered_sorted_and_paged(cloud, zone):
    ids = [ok(add(cloud.demo, zone, label, "A", f"192.0.2.{label[-1]}1"))["id"] for label in ("b_2", "a1", "bx3")]
    for query, found in {
        "name=B_*": ["b_2"],
        "data=192.0.2.1": [],
        "data=192.0.2.1*": ["a1"],
        "status=ERROR": [],
        "name=*b*b.example*": ["b_2", "bx3"],
        f"name=b%&data=*.2.*&marker={ids[0]}": ["bx3"],
        "description=*": [],
        "data=192.0.2.11*1": [],
        "type=A&sort_key=name&sort_dir=desc&limit=1": ["bx3"],
        f"marker={ids[0]}&limit=1": ["a1"],
    }.items():
        assert labels(cloud.demo, zone, query) == found, query
    for query in ("colour=red", "sort_key=wire", "marker=x", "name=*a*a*a*a*"):
        assert cloud.demo.get(f"{zone}/recordsets?{query}").status_code == 400


def test_a_filter_needs_no_like_and_a_request_has_a_read_budget(cloud, zone, monkeypatch):
    ok(add(cloud.demo, zone, "_1._tcp", "TLSA", f"3 0 0 {'a' * 8000}"))
    execute, statements = (reader := cloud.store._connections[1]).execute_sql, []
    monkeypatch.setattr(reader, "execute_sql", lambda sql, *more: statements.append(sql) or execute(sql, *more))
    assert labels(cloud.demo, zone, f"data=*{'a' * 4000}b*") == []
    assert labels(cloud.demo, zone, f"data=3*{'A' * 4000}*") == ["_1"]
    assert statements and not any("LIKE" in one for one in statements)
    monkeypatch.setattr(listing, "check_budget", lambda: setattr(DATABASE.budget, "server_s", 1e6) or check_budget())
    answer = cloud.demo.get(f"{zone}/recordsets?name=*")
    assert answer.status_code == 503 and "store_read_budget_s" in answer.text and cloud.demo.get(zone).ok


def test_a_projects_imports_do_not_delay_those_of_others(cloud, zone, monkeypatch):
    def offload(function, *args):
        if function is zone_file.read and b"slow" in args[0]:
            release.wait()
        return function(*args)

    release = Event()
    monkeypatch.setattr(tasks, "offload", offload)
    slow = [gevent.spawn(upload, cloud.demo, f"$ORIGIN slow{number}.example.\na 60 A 192.0.2.1") for number in range(5)]
    try:
        assert gevent.wait(slow, count=1)[0].value.status_code == 429
        imported = ok(upload(cloud.stranger, "$ORIGIN quick.example.\na 60 A 192.0.2.1"))
        export = ok(cloud.stranger.post(f"{DNS}/zones/{imported['zone_id']}/tasks/export"))
        assert "a.quick.example." in cloud.stranger.get(f"{DNS}/zones/tasks/exports/{export['id']}/export").text
    finally:
        release.set()
    assert sorted(one.get().status_code for one in slow) == [202] * 4 + [429]


def test_an_import_stops_at_the_first_record_over_a_quota(cloud):
    text = "$ORIGIN big.example.\n$GENERATE 1-101 a 60 TXT $\nbad A x"
    message = ok(upload(cloud.demo, text))["message"]
    assert message.startswith("line 2: Quota exceeded for recordset_records: 101 are needed")
    assert "line 2" in ok(upload(cloud.demo, "$ORIGIN big.example.\na 60 LOC 1 N 1 E infm"))["message"]


@pytest.mark.full
def test_the_largest_import_keeps_the_limit_on_the_writers_time(cloud, zone):
    """The import takes seconds of CPU time outside the writer, so the client waits for as long as the machine needs."""
    task = ok(upload(cloud.demo, "$ORIGIN big.example.\n$GENERATE 1-20000 h$ 60 A 192.0.2.1", timeout=None))
    assert labels(cloud.demo, f"{DNS}/zones/{task['zone_id']}", "name=h*&limit=3") == ["h1", "h2", "h3"]


def test_quotas_and_limits_apply_to_requests_and_imports(cloud, zone, monkeypatch):
    path = f"{DNS}/quotas/{cloud.demo.project_id}"
    ok(add(cloud.demo, zone, "www"))
    monkeypatch.setattr(tasks, "MAX_TASKS", 2)
    for name in ("zone_recordsets", "zone_records", "recordset_records"):
        ok(cloud.admin.patch(path, {name: 1, "api_export_size": 1}))
        assert (
            name in add(cloud.demo, zone, "db", "A", "192.0.2.1", "192.0.2.2").text and name in upload(cloud.demo).text
        )
        assert cloud.demo.post(f"{zone}/tasks/export").status_code == 413
        ok(cloud.admin.delete(path))
    assert "DNS message" in add(cloud.demo, zone, "big", "TXT", *(f'"{number:255}" ' * 30 for number in range(9))).text
    monkeypatch.setattr(contents, "MAX_ZONE_BYTES", 40)
    monkeypatch.setattr(zone_file, "MAX_BYTES", 10)
    monkeypatch.setattr(administration, "MAX_ROWS", 0)
    assert {
        one.status_code
        for one in (add(cloud.demo, zone, "db"), upload(cloud.demo), cloud.admin.post(f"{DNS}/tlds", {"name": "a"}))
    } == {413}
    assert [
        ok(cloud.demo.get(f"{DNS}/{one}"))["metadata"]["total_count"] for one in ("zones", "zones/tasks/imports")
    ] == [1, 2]


def test_a_tsig_key_is_encrypted_and_is_deleted_with_its_zone(cloud, zone):
    key = {
        "name": "Secondary.",
        "algorithm": "hmac-sha256",
        "secret": "c2VjcmV0",
        "scope": "ZONE",
        "resource_id": zone[-36:],
    }
    for change in ({"secret": 'a"\\'}, {"name": "a b"}, {"resource_id": POOL_ID}):
        assert cloud.admin.post(f"{DNS}/tsigkeys", key | change).status_code == 400
    assert ok(cloud.admin.post(f"{DNS}/tsigkeys", key)).items() >= key.items()
    assert key["secret"] not in cloud.store.read(TsigKeyRow.get).secret
    ok(cloud.demo.delete(zone))
    assert ok(cloud.admin.get(f"{DNS}/tsigkeys"))["tsigkeys"] == []


def test_existing_zones_follow_the_option_for_ns_records(cloud, zone, request):
    CONF.set_override("dns_ns_records", ["ns1.example.net"])
    request.addfinalizer(lambda: CONF.clear_override("dns_ns_records"))
    contents.follow_options(cloud.store, None)
    assert labels(cloud.demo, zone, "data=ns1.example.net.*") == ["Lab", "Lab"]


def test_the_commands_edit_export_and_import_a_zone(zone, nova0, tmp_path, monkeypatch):
    def records():
        return [line for line in nova0("dns export cli.example").splitlines() if " SOA " not in line]

    monkeypatch.setattr(paging, "MAX_LIMIT", 2)
    assert "cli.example is active" in nova0("dns create CLI.example") and "ACTIVE" in nova0("dns list")
    for line in (
        "www.cli.example a 192.0.2.1",
        "*.cli.example A 192.0.2.9",
        "cli.example MX '10 mail.example.org'",
        f"cli.example TXT 'é \"; {'x' * 300}'",
    ):
        nova0(f"dns set {line}")
    assert "(was 192.0.2.1)" in nova0("dns set www.cli.example A 192.0.2.2 192.0.2.3 --ttl 0")
    assert "192.0.2.9" in nova0("dns unset *.cli.example A") and "no A record" in nova0("dns unset *.cli.example A", 1)
    assert "none of your zones" in nova0("dns set www A 192.0.2.1", 1) and "192.0.2.3" in nova0("dns show cli.example")
    before, text, file = records(), nova0("dns export cli.example"), tmp_path / "zone"
    assert "www.cli.example. 0 IN A 192.0.2.3" in before
    nova0("dns delete cli.example --yes")
    file.write_text(f"{text}bad A x\n")
    assert "line 9" in nova0(f"dns import {file}", 1) and json.loads(nova0("dns list --json")) == []
    file.write_text(text)
    nova0(f"dns import {file}")
    assert records() == before and "already exists" in nova0(f"dns import {file}", 1)
    monkeypatch.setattr(ZoneRow, "status_of", lambda *_: "PENDING")
    monkeypatch.setattr(dns_zones, "TIMEOUT_S", 0)
    assert "saved, but" in nova0("dns set db.cli.example A 192.0.2.1", 1)


@pytest.mark.parametrize(
    ("values", "stored", "warning"),
    [
        ("CNAME www", "www.cli.example.", "read as www.cli.example."),
        ("CNAME @", "cli.example.", ""),
        ("CNAME 192.0.2.3", "192.0.2.3.", "A or AAAA"),
        ("PTR nas", "nas.", "top-level"),
        ("MX 10 mail.example.org", "10 mail.example.org.", ""),
        ("MX '0 .'", "0 .", ""),
        ("HTTPS '1 www alpn=h2'", "1 www.cli.example. alpn=h2", "read as"),
        ("TXT “v=spf1 mx ~all”", '"v=spf1 mx ~all"', "Typographic"),
        ("CAA '0 issue “ca.example”'", '0 issue "ca.example"', "Typographic"),
    ],
)
def test_a_value_on_the_command_line_is_read_as_it_was_meant(zone, nova0, values, stored, warning):
    nova0("dns create cli.example")
    assert json.loads(nova0(f"dns set a.cli.example {values} --json"))["records"] == [stored]
    assert warning in nova0.stderr and bool(warning) == bool(nova0.stderr)


def test_an_import_with_many_warnings_succeeds_and_names_the_skipped_records_first(zone, nova0, tmp_path):
    (tmp_path / "zone").write_text("$ORIGIN a.example.\n$GENERATE 1-40 h$ 60 CNAME 192.0.2.$\nold DNAME b.example.")
    assert "is active" in nova0(f"dns import {tmp_path}/zone")
    assert nova0.stderr.startswith("warning: Skipped old.a.example DNAME") and "11 more warnings" in nova0.stderr


SPELLINGS = {
    "A": ["192.0.2.9", "192.0.2.10", "192.0.2.1"],
    "AAAA": ["2001:DB8::A", "2001:0db8:0:0:0:0:0:a", "::FFFF:192.0.2.1"],
    "CAA": ["0 issue CA.example", '0 iodef "mailto:Me@example.org"'],
    "CERT": ["1 1 8 AAAA", "PKIX 2 RSASHA256 AA AA"],
    "CNAME": ["Www.Example.ORG."],
    "DS": [f"01 13 1 {'aB' * 20}"],
    "HINFO": ['PC "Linux"'],
    "LOC": ["52 N 4 E 1"],
    "MX": ["20 B.example.", "010  a.Example."],
    "NAPTR": ['1 1 S SIP+D2U "" _sip.Example.'],
    "RP": ["Me.example. ."],
    "SRV": ["1 0 080 B.example.", "0 0 80 a.example."],
    "SSHFP": [f"1 1 {'aB' * 20}"],
    "TLSA": ["3 1 0 aB Cd"],
    "URI": ['01 1 "https://A.example"'],
    **dict.fromkeys(("NS", "PTR"), ("B.example.", "a.Example.")),
    **dict.fromkeys(("HTTPS", "SVCB"), ("1 A.example. port=443 alpn=h3,h2 ipv6hint=2001:DB8:0::1",)),
    **dict.fromkeys(("SPF", "TXT"), ("Word", '"Word"', '"Küche 東京"  "\\065"')),
}


@pytest.mark.parametrize("seed", range(2))
def test_every_resource_returns_its_values_as_they_were_sent(cloud, zone, seed):
    rng, http = random.Random(seed), cloud.admin

    def cased(text):
        return "".join(rng.choice((one.lower(), one.upper())) for one in text)

    def text():
        return "".join(rng.sample(letters := " aZéİße\u0301東😀<&\\' ", len(letters)))

    def verify(path, method, fixed, changeable):
        """Create and update a resource, and compare each answer, the resource and its list with the request."""
        own = path
        for verb, action in (("POST", "CREATE"), (method, "UPDATE")):
            sent = fixed | changeable()
            answer = ok(getattr(http, verb.lower())(own, sent))
            own = f"{path}/{answer['id']}"
            if "/zones" in path:
                assert (answer["status"], answer["action"]) == ("PENDING", action)
                wait_until(lambda own=own: ok(http.get(own)).items() >= {("status", "ACTIVE"), ("action", "NONE")})
            [listed] = [one for one in ok(http.get(path))[path.split("/")[-1]] if one["id"] == answer["id"]]
            for shown in (answer, ok(http.get(own)), listed):
                assert {key: shown[key] for key in sent} == sent
        return own

    def common():
        return {"description": text(), "ttl": rng.choice((0, 3600, 2**31 - 1))}

    fixed = {"name": cased("sent.example."), "attributes": {cased("tier"): text()}}
    own = verify(f"{DNS}/zones", "PATCH", fixed, lambda: common() | {"email": cased("first.last@example.org")})
    for type in syntax.TYPES:
        fixed, values = {"name": cased(f"{type}.sent.example."), "type": type}, SPELLINGS[type]
        last = verify(f"{own}/recordsets", "PUT", fixed, lambda v=values: common() | {"records": rng.sample(v, len(v))})
        assert ok(http.get(last))["records"] == ok(http.put(last, {"ttl": None}))["records"]
    fixed = {"algorithm": "hmac-sha256", "scope": "ZONE", "resource_id": own[-36:]}
    verify(f"{DNS}/tsigkeys", "PATCH", fixed, lambda: {"name": cased("key.example."), "secret": cased("abcd" * 8)})
    ok(http.delete(verify(f"{DNS}/tlds", "PATCH", {}, lambda: {"name": cased("example"), "description": text()})))
    share = ok(http.post(f"{own}/shares", sent := {"target_project_id": cloud.demo.project_id}))
    assert ok(http.get(f"{own}/shares/{share['id']}")).items() >= sent.items()
    for kind, task in (("imports", ok(upload(http))), ("exports", ok(http.post(f"{own}/tasks/export")))):
        assert task["status"] == "PENDING"
        assert ok(http.get(f"{DNS}/zones/tasks/{kind}/{task['id']}"))["status"] == "COMPLETE"
    for path in (last, own):
        deleted = ok(http.delete(path, headers={"X-Designate-Delete-Shares": "true"}))
        assert (deleted["status"], deleted["action"]) == ("PENDING", "DELETE")
