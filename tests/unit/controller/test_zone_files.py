"""Zone files in the forms that BIND, Cloudflare and Route 53 write."""

import subprocess

import dns.zone
import pytest

from nova0.controller.dns import zone_file

pytestmark = [pytest.mark.quick, pytest.mark.once]
SOA = "IN SOA ns.example.net. first\\.last.example.org. 7 3600 600 86400 60"
FILES = {
    "bind": """; Zürich
$TTL 5m
$ORIGIN example.org.
@ IN SOA ns first\\.last (
    7 ; serial
    1h 10m 1d 60 )
  NS ns
  MX 10 www
WWW A 192.0.2.1
    TXT "a; b" "c"
* CNAME www
""",
    "secondary": f"""$ORIGIN .
$TTL 300
example.org {SOA}
    MX 10 www.example.org.
$ORIGIN example.org.
$GENERATE 1-1 www A 192.0.2.$
www TXT "a; b" "c"
* CNAME www""",
    "cloudflare": f""";; Domain:     example.org.
example.org\t3600\t{SOA}
example.org.\t86400\tIN\tNS\tone.ns.cloudflare.com.
www.example.org.\t1\tIN\tA\t192.0.2.1 ; cf_tags=cf-proxied:false
*.example.org.\t1\tIN\tCNAME\twww.example.org.
example.org.\t1\tIN\tMX\t10 www.example.org.
www.example.org.\t1\tIN\tTXT\t"a; b" "c"
""",
    "route53": f"""example.org. 172800 IN NS ns.example.net.
example.org. 900 {SOA}
example.org. 300 MX 10 www.example.org.
\\052.example.org. 300 CNAME www.example.org.
www.example.org. 300 A 192.0.2.1
www.example.org. 300 TXT "a; b" "c"
""",
}


def lines_of(found):
    return sorted(
        f"{row.name} {row.ttl} {row.type} {text}"
        for sets in found.sets.values()
        for row, records in sets.values()
        for text in records.values()
    )


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
@pytest.mark.parametrize("dialect", FILES)
def test_every_dialect_gives_the_same_zone(dialect, encoding):
    found = zone_file.read(FILES[dialect].replace("\n", "\n" if encoding == "utf-8" else "\r\n").encode(encoding))
    assert (found.name, found.email, found.warnings) == ("example.org.", "first.last@example.org", set())
    assert lines_of(found) == [
        "*.example.org. 300 CNAME www.example.org.",
        "example.org. 300 MX 10 www.example.org.",
        "www.example.org. 300 A 192.0.2.1",
        'www.example.org. 300 TXT "a; b" "c"',
    ]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("$include other.zone", "INCLUDE is not allowed"),
        ('"$INCLUDE" other.zone', "INCLUDE is not allowed"),
        ("db A 192.0.2", "A record"),
        ("db A", ""),
        ("db\xa0A 192.0.2.1", "non-breaking"),
        ("db BOGUS 1", "BOGUS"),
        ('db TXT "open', ""),
        ("db.example.com. A 192.0.2", "A record"),
        ("db TXT ( a", "parenthesis"),
        ("* CNAME db", "only one CNAME"),
        ("www CNAME db", "both a CNAME"),
        ("@ CNAME db", "own name"),
        ("db DNAME", "DNAME record"),
        ("db 60 AWS ALIAS A www $self false", "Route 53"),
        ("db 5000000000 A 192.0.2.1", "TTL"),
        ("$GENERATE 1-2000000000 h$ A 192.0.2.1", "more than 100 records"),
        ("$GENERATE 1-2000000000 h$ EID 12", "more than 100 records"),
        ("$GENERATE 1-2 h${0,999999999} A 192.0.2.1", "width"),
        pytest.param("x" * 50_000, "characters", id="long"),
        pytest.param("$GENERATE 1-2 h TXT (" + "${0,99}\n" * 6000 + ")", "characters", id="long template"),
    ],
)
def test_a_bad_line_is_reported_with_its_number(monkeypatch, line, cause):
    monkeypatch.setattr(zone_file, "MAX_RECORDS", 100)
    with pytest.raises(ValueError, match=f"^line 12: .*{cause}"):
        zone_file.read(f"{FILES['bind']}{line}\n\nlast A 192.0.2.9\n".encode())


def test_a_target_of_route53_needs_no_trailing_dot():
    text = (
        FILES["route53"].replace("ns.example", "ns-1.awsdns-01") + "a CNAME cdn.example.com\nb.c CNAME a\nd CNAME b.c"
    )
    targets = [line.split()[-1] for line in lines_of(zone_file.read(text.encode())) if line[0] in "abd"]
    assert targets == ["cdn.example.com.", "a.example.org.", "b.c.example.org."]


def test_a_file_without_an_origin_needs_the_name():
    raw = FILES["bind"].replace("$ORIGIN example.org.", "").encode()
    assert lines_of(zone_file.read(raw, "example.org.")) == lines_of(zone_file.read(FILES["bind"].encode()))
    with pytest.raises(ValueError, match="--zone"):
        zone_file.read(raw)
    with pytest.raises(ValueError, match="--zone"):
        zone_file.read(raw + b"$ORIGIN sub.example.org.\ndb A 192.0.2.1")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("@ NSEC www A", "DNSSEC"),
        ("db A 192.0.2.2 ; cf_tags=cf-proxied:true", "proxy"),
        ("www 60 A 192.0.2.2", "lowest"),
        ("db CNAME www.example.org", "www.example.org.example.org."),
    ],
)
def test_each_difference_from_the_file_is_a_warning(line, words):
    [warning] = zone_file.read(f"{FILES['bind']}{line}".encode()).warnings
    assert words in warning


def bind(tmp_path, text):
    """Return a zone as BIND has loaded it."""
    (tmp_path / "zone").write_bytes(text)
    command = ["named-checkzone", "-q", "-i", "none", "-o", "-", "example.org", tmp_path / "zone"]
    return subprocess.check_output(command, text=True)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("pc DHCID AAIBY2/AuCccgoJbsaxcQc9TUapptP69lOjxfNuVAA2kjEA=", "Skipped pc.example.org DHCID"),
        ("pc EID ( 12\n 34 )", "Skipped pc.example.org EID"),
        (r"pc TYPE65280 \# 1 00", "Skipped pc.example.org TYPE65280"),
        ("ns1.example.net. A 192.0.2.1\n TXT a", "Skipped ns1.example.net A, ns1.example.net TXT"),
        (r"Office\032Printer._ipp._tcp SRV 0 0 631 printer", r"Skipped Office\032Printer"),
        ("pc DS 1 1 3 00", "Skipped pc.example.org DS"),
        ("pc SSHFP 1 9", "Skipped pc.example.org SSHFP"),
        ("a.* TXT a", "Skipped a.*"),
        ("@ TLSA 3 1 0 abcd", "_443._tcp"),
        ("_443._tcp TLSA 3 1 1 abcd", "matching type"),
        ("pc HTTPS 1 . alpn=dot", "alpn"),
        ("$GENERATE 1-103 h$ DNAME a.", "h100.example.org DNAME and 3 more"),
    ],
)
def test_a_record_that_only_bind_serves_is_skipped_by_name(tmp_path, line, words):
    bind(tmp_path, text := f"{FILES['bind']}{line}\nns A 192.0.2.9\n".encode())
    found = zone_file.read(text)
    [warning] = found.warnings
    assert words in warning and lines_of(found) == lines_of(zone_file.read(text.replace(line.encode(), b"")))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('$GENERATE 1-5/2 h${-1,3,x} IN 60 MX "$ www"', ""),
        (r'$GENERATE 26-27 ${0,5,n} TXT "\"$$ \$ $\""', ""),
        ('"pc" CLASS1 1w2d TYPE1 \\# 4 c0000201', ""),
        ('$ORIGIN sub\n@ TXT ( "a" ; one\n "(b)""c" )\n HTTPS 1 . alpn="h2,h3"', ""),
        ("pc CERT pkix 1 rsasha1 AAAA\n DS 1 8 SHA-1 " + "ab" * 20, ""),
        ("pc LOC 1 2 3. N 1 E .5m 1. 2 3\n TXT \\#\n DS 1 NSEC3RSASHA1 1 " + "ab" * 20, ""),
        ("pc 4000000000 A 192.0.2.1", "read as 0"),
        ('pc TXT "Küche"', "not in UTF-8"),
        ("pc TXT v=spf1 -all", "no double quotes"),
        ("pc CNAME 192.0.2.1", "A or AAAA"),
        ("pc MX 1 192.0.2.1.", "A or AAAA"),
        ("pc SRV 0 0 1 www.", "top-level"),
        ("pc HTTPS 1 cdn.example.net port=1", "trailing dot"),
    ],
)
def test_the_records_are_those_that_bind_loads(tmp_path, line, words):
    text = f"{FILES['bind']}ns A 192.0.2.9\n{line}\n".encode("cp1252")
    found, loaded = zone_file.read(text), dns.zone.from_text(bind(tmp_path, text), "example.org", relativize=False)
    assert lines_of(found) == sorted(
        f"{name.canonicalize()} {ttl} {one.rdtype.name} {one}"
        for name, ttl, one in loaded.iterate_rdatas()
        if one.rdtype.name not in ("SOA", "NS")
    )
    assert len(found.warnings) == bool(words) and words in "".join(found.warnings)


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
def test_typographic_quotes_are_read_as_quotes(encoding):
    found = zone_file.read("a 1 TXT “v=DMARC1; p=none”\n CAA 0 issue „ca.example“".encode(encoding), "b.example.")
    assert lines_of(found) == ['a.b.example. 1 CAA 0 issue "ca.example"', 'a.b.example. 1 TXT "v=DMARC1; p=none"']
    assert "Typographic" in found.warnings.pop() and not found.warnings
    assert not zone_file.read('a 1 TXT "a “b” c" ; “d”'.encode(), "b.example.").warnings


@pytest.mark.parametrize("header", ["win.test zone", "Default zone scope in zone win.test"])
def test_an_export_of_windows_dns_needs_no_option(header):
    text = f";  Database file x.dns for {header}.\n@ SOA a b 1 1 1 1 60\na [AGE:37] 1200 A 192.0.2.1\nb A 192.0.2.2"
    assert lines_of(zone_file.read(text.encode())) == ["a.win.test. 1200 A 192.0.2.1", "b.win.test. 60 A 192.0.2.2"]


@pytest.mark.parametrize(("contact", "email"), [("me@a.org.", "me@a.org"), ("m=e.a.org.", "hostmaster@b.example")])
def test_an_unusual_contact_does_not_prevent_an_import(contact, email):
    assert zone_file.read(f"b.example. SOA . {contact} 1 1 1 1 1".encode()).email == email


@pytest.mark.parametrize("text", [FILES["bind"], "www.example.org. 60 A 192.0.2.1"])
def test_a_file_for_another_zone_is_refused(text):
    with pytest.raises(ValueError, match=r"other\.example"):
        zone_file.read(text.encode(), "other.example.")
