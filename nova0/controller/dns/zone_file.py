"""Reads and writes zone files with dnspython, including the dialects of Cloudflare and Route 53."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import dns.exception
import dns.name
import dns.rdataclass
import dns.tokenizer
import dns.zonefile

from nova0.controller.dns import contents, syntax
from nova0.controller.dns.syntax import Records
from nova0.controller.dns.tables import RecordSetRow, ZoneRow, spelled
from nova0.system import user_text

MAX_BYTES, MAX_RECORDS, MAX_LINE = 8 << 20, 100_000, 40_000
DEFAULT_TTL_S, CLOUDFLARE_AUTO_TTL_S = 3600, 300
_WITH_TARGET = ("CNAME", "MX", "NS", "PTR", "SRV")
_DNSSEC = ("RRSIG", "NSEC", "NSEC3", "NSEC3PARAM", "DNSKEY", "CDS", "CDNSKEY", "ZONEMD", "TYPE65534")


@dataclass
class ZoneFile:
    name: str = ""
    spelling: str = ""
    email: str = ""
    ttl: int = DEFAULT_TTL_S
    sets: dict[str, dict[str, tuple[RecordSetRow, Records]]] = field(default_factory=lambda: defaultdict(dict))
    warnings: set[str] = field(default_factory=set)  # Each says how the zone will differ from the file.


def write(zone: ZoneRow, rows: list[RecordSetRow]) -> str:
    lines = [f"$ORIGIN {spelled(zone)}", f"$TTL {zone.ttl}"]
    for row in sorted(rows, key=lambda row: (row.type != "SOA", row.name.split(".")[::-1], row.type)):
        ttl = "" if row.ttl is None else f" {row.ttl}"
        lines += [f"{spelled(row)}{ttl} IN {row.type} {syntax.to_text(row.type, one)}" for one in row.wire]
    return "\n".join([*lines, ""])


def read(raw: bytes, name: str = "", check_quotas: Callable[..., None] | None = None) -> ZoneFile:
    """Parse a file, or raise ValueError with the number of the first line that is bad or exceeds a quota.

    `name` is needed if the file has none. `check_quotas` receives the amounts that `quotas.check` takes.
    """
    text = user_text.decode(raw)
    lines, found, origin = text.content.split("\n"), ZoneFile(name and syntax.name(name), name), name
    for index, line in enumerate(lines):
        if problem := _problem(line, text.is_guessed):
            raise ValueError(f"line {index + 1}: {problem}")
        written = line.partition(";")[0].split()
        words = [one.lower() for one in written]
        if words[:1] == ["$origin"] and len(words) == 2:
            origin = origin or written[1].removesuffix(".") + "."
            lines[index] = f"$ORIGIN {origin}" if origin.lower() == f"{words[1]}." else line
        elif "soa" in words[1:4] and "." in words[0] and not line[0].isspace():
            origin = origin or written[0].removesuffix(".") + "."
            if origin.lower() == f"{words[0]}.":  # Cloudflare omits the trailing dot of this one name.
                lines[index] = origin + line[len(words[0]) :]
        elif line.startswith("\\052"):  # Route 53 writes a wildcard in octal.
            lines[index] = "*" + line[4:]
        elif words and not origin and not line[0].isspace() and line[0] != "$" and not words[0].endswith("."):
            break  # A later $ORIGIN does not say what this relative name belongs to.
    if not text.content.strip():
        raise ValueError("the file is empty")
    if not origin:
        raise ValueError("the file does not name its zone: add an $ORIGIN line, or give the name with --zone")
    tokens = _Tokenizer("\n".join([*lines, ""]))
    collector = _Collector(
        found, origin, check_quotas, is_from_cloudflare=bool(re.search(r"ns\.cloudflare\.com|cf_tags=", text.content))
    )
    reader = dns.zonefile.Reader(
        tokens, dns.rdataclass.IN, collector, allow_directives={"$ORIGIN", "$TTL", "$GENERATE"}
    )
    try:
        reader.current_origin = reader.last_name = dns.name.from_text(origin)
        reader.read()
    except Exception as error:  # noqa: BLE001 - dnspython also raises OverflowError, struct.error and others.
        cause = re.sub(r"^<string>:[0-9]+: ", "", str(error))[:300].rstrip(".") or "the syntax is invalid"
        if tokens.type and isinstance(error, dns.exception.SyntaxError):
            cause = f"the {tokens.type} record is invalid ({cause})"
        raise ValueError(f"line {tokens.last_line}: {cause}") from None
    if not found.email:
        raise ValueError("the file has no records")
    _check_targets(found, set(text.content.lower().split()), is_from_route53=".awsdns-" in text.content)
    return found


def _check_targets(found: ZoneFile, words: set[str], *, is_from_route53: bool) -> None:
    """Find the relative targets with several labels that name no record. Route 53 treats those as full names."""
    for row, records in (one for sets in found.sets.values() for one in sets.values() if one[0].type in _WITH_TARGET):
        for wire, text in list(records.items()):
            target = text.split()[-1].lower()
            written = target.removesuffix(f".{found.name}")
            if target in found.sets or written == target or "." not in written or written not in words:
                continue
            if is_from_route53:
                del records[wire]
                records.update(syntax.records(row.type, [text[: -len(found.name)]]))
                found.warnings.add(f"The target {written} was read as a full name, as Route 53 does.")
            else:
                found.warnings.add(f"A trailing dot may be missing in {target}")


def _problem(line: str, has_unknown_encoding: bool) -> str:
    if len(line) > MAX_LINE:
        return f"the line has more than {MAX_LINE} characters"
    if "\N{NO-BREAK SPACE}" in re.split('[;"]', line)[0]:
        return "the line has a non-breaking space; replace it with an ordinary one"
    words = line.upper().split()
    if words[:1] == ["$INCLUDE"]:
        return "$INCLUDE is not allowed; paste the other file into this one"
    if words[:1] == ["$GENERATE"] and re.search(r",[0-9]{3}", line):
        return "the width in $GENERATE is too large"
    if " AWS ALIAS " in f"{' '.join(words[:4])} " and not line.lstrip().startswith(";"):
        return "an alias works only in Route 53; replace it with A, AAAA or CNAME records"
    if has_unknown_encoding and not line.isascii() and not ('"' not in line and line.partition(";")[0].isascii()):
        return "the text is not in UTF-8"
    return ""


class _Tokenizer(dns.tokenizer.Tokenizer):
    """Remembers the current line and record type. The library's errors can name the next line, and omit the type."""

    last_line, type = 1, ""

    def get(self, want_leading: bool = False, want_comment: bool = False) -> dns.tokenizer.Token:
        is_new, line = self.ungotten_token is None, self.line_number
        if is_new and want_leading:
            self.last_line, self.type = line, ""
        token = super().get(want_leading, want_comment)
        if is_new and token.is_identifier():
            self.last_line = self.line_number - (self.ungotten_char == "\n")
            if not (self.type or want_leading) and token.value.upper() in (*syntax.TYPES, "SOA"):
                self.type = token.value.upper()
        return token


class _Collector(dns.zonefile.RRsetsReaderTransaction):
    """Checks each record as it is read. The library's own zone would drop foreign names and duplicate CNAMEs."""

    def __init__(
        self, found: ZoneFile, origin: str, check_quotas: Callable[..., None] | None, *, is_from_cloudflare: bool
    ) -> None:
        super().__init__(dns.zonefile.RRSetsReaderManager(), True, False)
        self._found, self._origin, self._is_from_cloudflare = found, origin, is_from_cloudflare
        self._check_quotas, self._set_bytes = check_quotas, Counter[tuple[str, str]]()
        self._count = self._bytes = self._distinct = 0

    def add(self, *args: Any) -> None:
        owner, ttl, record = args
        found, spelling, type = self._found, owner.to_text(), record.rdtype.name
        name = syntax.name(spelling, allows_wildcard=True)
        self._count, self._bytes = self._count + 1, self._bytes + len(text := record.to_text(chunksize=0))
        if self._count > MAX_RECORDS or self._bytes > MAX_BYTES:
            raise ValueError(f"the zone has more than {MAX_RECORDS} records or {MAX_BYTES >> 20} MiB")
        if ttl > syntax.MAX_TTL:
            raise ValueError(f"the TTL is greater than {syntax.MAX_TTL}")
        if not found.name:
            found.spelling = spelling if type == "SOA" else self._origin
            found.name = syntax.name(found.spelling)
        found.email = found.email or f"hostmaster@{found.name[:-1]}"
        if type == "SOA":
            if name != found.name:
                raise ValueError(f"the SOA record is for {name} and not for {found.name}")
            found.ttl = ttl
            if len(labels := record.rname.labels) > 2:
                found.email = (labels[0] + b"@" + b".".join(labels[1:-1])).decode(errors="replace")
                syntax.mailbox(found.email)
        elif type in _DNSSEC:
            found.warnings.add("The DNSSEC records were skipped, because nova0 does not sign zones.")
        elif (name, type) != (found.name, "NS"):
            if "cf-proxied:true" in (comment := record.rdcomment or "") or "AWS routing=" in comment:
                found.warnings.add("Records with a proxy or a routing policy were imported as plain records.")
            if name.endswith(found.name * 2):
                found.warnings.add(f"A trailing dot may be missing in {name}")
            ttl = CLOUDFLARE_AUTO_TTL_S if ttl == 1 and self._is_from_cloudflare else ttl
            self._collect(spelling, ttl, record, text)

    def _collect(self, spelling: str, ttl: int, record: Any, text: str) -> None:
        name = spelling.lower()
        type, sets = record.rdtype.name, self._found.sets[name]
        if type not in sets:
            syntax.check_owner(self._found.name, name, type)
            contents.check_neighbors(name, type, list(sets))
            sets[type] = RecordSetRow(name=name, spelling=spelling, type=type, ttl=ttl), {}
        row, records = sets[type]
        if row.ttl != ttl:
            self._found.warnings.add("Records with the same name and type got the lowest of their TTLs.")
        if (wire := syntax.to_wire(record)) not in records:
            self._distinct += 1
            self._set_bytes[name, type] += contents.message_bytes(wire)
        row.ttl, records[wire] = min(row.ttl or 0, ttl), text
        contents.check_set_size(type, len(records), self._set_bytes[name, type])
        if self._check_quotas:
            self._check_quotas(
                recordset_records=(0, len(records)),
                zone_recordsets=(0, len(self._set_bytes)),
                zone_records=(0, self._distinct),
            )
