"""Reads and writes zone files in the dialects of BIND, Windows DNS, Cloudflare and Route 53."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import dns.exception
import dns.rdata

from nova0.controller.dns import contents, syntax
from nova0.controller.dns.syntax import Records
from nova0.controller.dns.tables import RecordSetRow, ZoneRow, spelled
from nova0.controller.dns.zone_reader import Entry, Reader
from nova0.controller.errors import BadRequest
from nova0.system import dns_text, user_text

MAX_BYTES, MAX_RECORDS, MAX_LINE = 8 << 20, 100_000, 40_000
DEFAULT_TTL_S, CLOUDFLARE_AUTO_TTL_S = 3600, 300
MAX_NAMED = 100  # A warning names this many skipped records.
_VALIDATED = (*syntax.TYPES, "SOA", "AFSDB", "DHCID", "DNAME", "KX", "OPENPGPKEY", "RT")
# With these errors, dnspython refuses a record that BIND loads.
_STRICTER_THAN_BIND = re.compile("ECHConfig|AliasMode|IDNA|digest type 0|cannot be empty|with matching type")
# BIND does not check the data of these digest types and service keys.
_UNCHECKED_BY_BIND = re.compile(
    r"DS \S+ \S+ 3 |SSHFP [0-9]+ (?![12]\Z)[0-9]+\Z|(?:HTTPS|SVCB) .* key(?:[89]|[0-9]{2,})="
)
_MNEMONICS = {"SHA1": "1", "SHA256": "2", "GOST": "3", "SHA384": "4", "NSEC3DSA": "6", "NSEC3RSASHA1": "7"}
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
    if not text.content.strip():
        raise ValueError("the file is empty")
    found, written = ZoneFile(name and syntax.name(name), name), text.content.split("\n")
    lines = [_repaired(number, line, text, found.warnings) for number, line in enumerate(written, 1)]
    origin = _settle_origin(lines, name)
    collector = _Collector(
        found, check_quotas, is_from_cloudflare=bool(re.search(r"ns\.cloudflare\.com|cf_tags=", text.content))
    )
    content = "\n".join(lines)
    reader = Reader(content, origin)
    try:
        found.spelling = _name_in_soa(reader, name) or origin
        found.name, reader = syntax.name(found.spelling), Reader(content, origin)
        for entry in _limited(reader):
            collector.add(entry)
    except Exception as error:  # noqa: BLE001 - dnspython also raises OverflowError, struct.error and others.
        cause = str(error)[:300].rstrip(".") or "the syntax is invalid"
        if "\N{NO-BREAK SPACE}" in re.split('[;"]', "".join(written[reader.line - 1 : reader.line]))[0]:
            cause = "the line has a non-breaking space; replace it with an ordinary one"
        raise ValueError(f"line {reader.line}: {cause}") from None
    if not found.email:
        raise ValueError(f"the file has no records in the zone {found.name}")
    for reason, names in collector.skipped.items():
        more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
        found.warnings.add(f"Skipped {', '.join(list(names)[:MAX_NAMED])}{more}: {reason.rstrip('.')}.")
    _check_targets(found, collector.relative_targets, is_from_route53=".awsdns-" in text.content)
    return found


def _repaired(number: int, line: str, text: user_text.Text, warnings: set[str]) -> str:
    """Return a line with plain quotes, and with escapes for the bytes of an unknown encoding."""
    if len(line) > MAX_LINE:
        raise ValueError(f"line {number}: the line has more than {MAX_LINE} characters")
    if line.startswith("\\052"):  # Route 53 writes a wildcard in octal.
        line = "*" + line[4:]
    if (plain := dns_text.with_plain_quotes(line)) != line:
        warnings.add(dns_text.QUOTES_WARNING)
    if not text.is_guessed or (plain if '"' in plain else plain.partition(";")[0]).isascii():
        return plain
    warnings.add(f"Line {number} is not in UTF-8. Its text was stored in Windows-1252.")
    return "".join(chr(byte) if byte < 128 else f"\\{byte}" for byte in plain.encode("cp1252", "replace"))


def _settle_origin(lines: list[str], origin: str) -> str:
    """Return the origin of the first line, and add the trailing dot where a line names the zone without one."""
    for index, line in enumerate(lines):
        written = line.partition(";")[0].split()
        words = [one.lower() for one in written]
        if words[:1] == ["$origin"] and len(words) == 2:
            origin = origin or written[1].removesuffix(".") + "."
            lines[index] = f"$ORIGIN {origin}" if origin.lower() == f"{words[1]}." else line
        elif "soa" in words[1:4] and "." in words[0] and not line[0].isspace():
            origin = origin or written[0].removesuffix(".") + "."
            if origin.lower() == f"{words[0]}.":  # Cloudflare omits the trailing dot of this one name.
                lines[index] = origin + line[len(words[0]) :]
        elif not origin and re.match(r";\s+Database file \S+\.dns for .*zone", line):
            origin = line.rstrip(". \t").removesuffix(" zone").split()[-1] + "."  # Windows DNS writes no $ORIGIN.
        elif words and not origin and not line[0].isspace() and line[0] != "$" and not words[0].endswith("."):
            break  # A later $ORIGIN does not say what this relative name belongs to.
    if not origin:
        raise ValueError("the file does not name its zone: add an $ORIGIN line, or give the name with --zone")
    if origin != ".":
        syntax.name(origin)
    return origin


def _name_in_soa(reader: Reader, wanted: str) -> str:
    """Return the zone's name, or "" without an SOA record. Raise ValueError if the file is for another zone."""
    other, line = "", 0
    for name in (one.owner.to_text() for one in _limited(reader) if one.type == "SOA"):
        if wanted.lower() in ("", name.lower()):
            return wanted or name
        other, line = name, reader.line
    if other:
        reader.line = line
        raise ValueError(f"the SOA record is for {other} and not for {wanted}")
    return ""


def _limited(reader: Reader) -> Iterator[Entry]:
    size = 0
    for count, entry in enumerate(reader, 1):
        if count > MAX_RECORDS or (size := size + len(entry.data)) > MAX_BYTES:
            raise ValueError(f"the zone has more than {MAX_RECORDS} records or {MAX_BYTES >> 20} MiB")
        yield entry


def _check_targets(found: ZoneFile, relative: set[str], *, is_from_route53: bool) -> None:
    """Find the relative targets with several labels that name no record. Route 53 treats those as full names."""
    for row, records in (one for sets in found.sets.values() for one in sets.values()):
        for wire, text in list(records.items()) if row.type in dns_text.TARGET_INDEX else ():
            words, index = text.split(" "), dns_text.TARGET_INDEX[row.type]
            target = words[index].lower()
            if target in found.sets or target not in relative:
                continue
            if is_from_route53 and syntax.is_within(target, found.name):
                del records[wire]
                words[index] = words[index][: -len(found.name)]
                records.update(syntax.records(row.type, [" ".join(words)]))
                found.warnings.add(f"The target {words[index][:-1]} was read as a full name, as Route 53 does.")
            else:
                found.warnings.add(f"A trailing dot may be missing in {target}")


def _parse(entry: Entry) -> Any:
    """Return a record's data, or None for a rare type. Raise BadRequest if only BIND accepts it, else ValueError."""
    if entry.type not in _VALIDATED:
        return None
    words = entry.data.split(" ")
    if entry.type in ("CERT", "DS"):  # BIND accepts more names in place of the numbers.
        words[:3] = [_MNEMONICS.get(one.replace("-", ""), one) for one in map(str.upper, words[:3])]
    elif entry.type == "LOC":
        words = [re.sub(r"(?<=[0-9])\.(?=m?\Z)", "", one) for one in words]
    elif words == ["\\#"] and entry.type == "TXT":
        words = ["#"]
    try:
        return dns.rdata.from_text("IN", entry.type, " ".join(words), entry.origin, relativize=False)
    except dns.exception.DNSException as error:
        if _STRICTER_THAN_BIND.search(str(error)) or _UNCHECKED_BY_BIND.match(" ".join([entry.type, *words])):
            raise BadRequest(str(error)[:100]) from None
        raise ValueError(f"the {entry.type} record is invalid ({str(error)[:200].rstrip('.')})") from None


class _Collector:
    """Checks each record as it is read. It skips the valid records that nova0 cannot serve."""

    def __init__(self, found: ZoneFile, check_quotas: Callable[..., None] | None, *, is_from_cloudflare: bool) -> None:
        self._found, self._is_from_cloudflare = found, is_from_cloudflare
        self._check_quotas, self._set_bytes, self._distinct = check_quotas, Counter[tuple[str, str]](), 0
        self.skipped: dict[str, dict[str, None]] = defaultdict(dict)  # Each reason has its records in order.
        self.relative_targets: set[str] = set()  # The file has these names with several labels but no trailing dot.

    def add(self, entry: Entry) -> None:
        found, spelling, type = self._found, entry.owner.to_text(), entry.type
        name = spelling.lower()
        try:
            record = _parse(entry)
        except BadRequest as error:
            return self._skip(entry, error.message)
        if not syntax.is_within(name, found.name):
            return self._skip(entry, f"the name is outside the zone {found.name}")
        found.email = found.email or f"hostmaster@{found.name[:-1]}"
        if type == "SOA":
            self._take_soa(name, self._ttl(entry), record.rname.labels)
        elif type in _DNSSEC:
            found.warnings.add("The DNSSEC records were skipped, because nova0 does not sign zones.")
        elif (name, type) != (found.name, "NS") and (wire := self._encode(entry, name, record)):
            self._warn(entry, name)
            self._collect(spelling, self._ttl(entry), type, wire, record.to_text(chunksize=0))
        return None

    def _skip(self, entry: Entry, reason: str) -> None:
        self.skipped[reason][f"{entry.owner.to_text(omit_final_dot=True)[:100]} {entry.type}"] = None

    def _encode(self, entry: Entry, name: str, record: Any) -> str | None:
        """Return a record in wire format, or skip it if the API would refuse it too."""
        reason = f"nova0 does not support the type {entry.type}"
        if entry.type in syntax.TYPES:
            try:
                reason = "nova0 supports only letters, digits, hyphens, underscores and a leading * in a name"
                syntax.name(name, allows_wildcard=True)
                reason = ""
                if entry.type == "TLSA":
                    syntax.check_owner(self._found.name, name, entry.type)
                return syntax.to_wire(record)
            except (BadRequest, ValueError) as error:
                reason = reason or str(error)
        self._skip(entry, reason)
        return None

    def _ttl(self, entry: Entry) -> int:
        if entry.ttl > syntax.MAX_TTL:
            self._found.warnings.add(f"A TTL above {syntax.MAX_TTL} was read as 0, as BIND does.")
            return 0
        return CLOUDFLARE_AUTO_TTL_S if entry.ttl == 1 and self._is_from_cloudflare else entry.ttl

    def _take_soa(self, name: str, ttl: int, contact: tuple[bytes, ...]) -> None:
        found = self._found
        if name != found.name:
            raise ValueError(f"the SOA record is for {name} and not for {found.name}")
        found.ttl = ttl
        if len(contact) > 2:
            email = (contact[0] + (b"." if b"@" in contact[0] else b"@") + b".".join(contact[1:-1])).decode("latin-1")
            try:
                syntax.mailbox(email)
                found.email = email
            except BadRequest:
                found.warnings.add(f"The SOA record has no valid email address, so the contact is {found.email}.")

    def _warn(self, entry: Entry, name: str) -> None:
        """Add a warning for each sign that a record does not mean what its author intended."""
        warnings, words = self._found.warnings, entry.data.split(" ")
        if "cf-proxied:true" in entry.comment or "AWS routing=" in entry.comment:
            warnings.add("Records with a proxy or a routing policy were imported as plain records.")
        if name.endswith(self._found.name * 2):
            warnings.add(f"A trailing dot may be missing in {name}")
        if words[0] == "\\#":
            return
        if entry.type in ("TXT", "SPF") and len(words) > 1 and '"' not in entry.data:
            warnings.add(f"The text of {name} has no double quotes, so clients read it without its spaces.")
        if entry.type in dns_text.TARGET_INDEX:
            target = words[dns_text.TARGET_INDEX[entry.type]]
            if doubt := dns_text.doubt(target):
                warnings.add(doubt)
            elif "." in target and not target.endswith("."):
                self.relative_targets.add(f"{target}.{entry.origin}".lower())

    def _collect(self, spelling: str, ttl: int, type: str, wire: str, text: str) -> None:
        name = spelling.lower()
        sets = self._found.sets[name]
        if type not in sets:
            syntax.check_owner(self._found.name, name, type)
            contents.check_neighbors(name, type, list(sets))
            sets[type] = RecordSetRow(name=name, spelling=spelling, type=type, ttl=ttl), {}
        row, records = sets[type]
        if row.ttl != ttl:
            self._found.warnings.add("Records with the same name and type got the lowest of their TTLs.")
        if wire not in records:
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
