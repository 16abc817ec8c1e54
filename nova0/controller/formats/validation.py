"""JSON Schema checks with messages that name the field. Schemas are plain dicts beside their routes.

`check` compiles a schema once and tells of the first error only, bounds before all else (see keywords.py). On the
legacy path unknown fields are dropped instead of refused.
"""

from __future__ import annotations

import ipaddress
import re
import uuid
from typing import Any

import jsonschema
from jsonschema.exceptions import ValidationError

from nova0.controller.errors import ApiError
from nova0.controller.formats import keywords
from nova0.controller.formats.times import seconds_of

FORMATS = jsonschema.FormatChecker(formats=())
_MEANT = {"name": "it must contain only printable characters, without leading or trailing whitespace"}

# Values that come as text or as themselves, as OpenStack's schemas allow.
BOOLEAN = {"enum": [True, "True", "TRUE", "true", "1", "ON", "On", "on", "YES", "Yes", "yes",
                    False, "False", "FALSE", "false", "0", "OFF", "Off", "off", "NO", "No", "no"]}  # fmt: skip
UUID = {"type": "string", "format": "uuid", "maxLength": 36}
IP = {"type": "string", "format": "ip", "maxLength": 45}
CIDR = {"type": "string", "format": "cidr", "maxLength": 64}
MAC = {"type": "string", "format": "mac", "maxLength": 17}
TIME = {"type": "string", "format": "date-time", "maxLength": 64}
PRINTABLE = r"[^\x00-\x1f\x7f]*"  # no control characters; a newline is one
VISIBLE = r"[^\x00-\x1f\x7f]*[^\s\pZ\x{85}\x00-\x1f\x7f][^\x00-\x1f\x7f]*"  # and something that is no blank
_INK = r"\pL\pM\pN\pP\pS"  # what can be seen: no control, format, private or unassigned character
WRITTEN = rf"[{_INK}\p{{Zs}}]*"  # and spaces; no line ends
_TITLE = rf"[{_INK}]([{_INK}\p{{Zs}}]*[{_INK}])?"
_TITLE_IN_BLANKS = rf"\p{{Zs}}*{_TITLE}\p{{Zs}}*"
TITLE = {"type": "string", "minLength": 1, "maxLength": 255, "format": "name"}  # OpenStack's rule for names of compute
NAME = {"type": "string", "minLength": 1, "maxLength": 255, "pattern": PRINTABLE}
TEXT = {"type": "string", "maxLength": 255}
LONG_TEXT = {"type": "string", "maxLength": 4096}
KEY = {"type": "string", "minLength": 1, "maxLength": 255}  # of an object with names of the user's
MOST_PROPERTIES = 128
MOST_REPEATED = 256  # values of one name in a query; the target's length bounds it, too


def obj(properties: dict[str, Any], required: list[str] | None = None, *, extra: bool = False) -> dict[str, Any]:
    """A schema for an object with these fields and, unless `extra`, no others."""
    more = {"maxProperties": MOST_PROPERTIES, "propertyNames": KEY} if extra else {}
    return {
        "type": "object",
        "properties": properties,
        "required": required or [],
        "additionalProperties": extra,
        **more,
    }


def or_null(schema: dict[str, Any]) -> dict[str, Any]:
    return {**schema, "type": [schema["type"], "null"]}


def secret(schema: dict[str, Any]) -> dict[str, Any]:
    """Mark a field as secret. No error then quotes its value, or the value of an object or list around it."""
    return {**schema, keywords.SECRET: True}


def mapping(values: dict[str, Any], keys: dict[str, Any] = KEY, most: int = MOST_PROPERTIES) -> dict[str, Any]:
    """A schema for an object whose names are the user's: at most `most`, each as `keys`, each value as `values`."""
    return {"type": "object", "maxProperties": most, "propertyNames": keys, "additionalProperties": values}


def wrapped(key: str, properties: dict[str, Any], required: list[str] | None = None, **more: Any) -> dict[str, Any]:
    """A schema for {key: {fields}}, OpenStack's envelope."""
    return obj({key: obj(properties, required, **more)}, [key])


def missing(what: str, *there_is: Any) -> dict[str, Any]:
    """A schema for what nova0 does not have yet, so that it is refused by name: only null, and values that say so
    (`there_is`), are taken."""
    kind = {"type": ["boolean", "null"]} if any(isinstance(one, bool) for one in there_is) else {}
    return {"enum": [*there_is, None], "missing": what, **kind}


def known(given: dict[str, Any], fields: dict[str, Any]) -> dict[str, Any]:
    """Return `given` without the keys that are not in `fields`. A schema with `extra` does not check their values."""
    return {key: value for key, value in given.items() if key in fields}


def truth(value: Any) -> bool:
    """A BOOLEAN value as bool."""
    return value if isinstance(value, bool) else str(value).lower() in ("true", "1", "on", "yes", "t", "y")


@FORMATS.checks("uuid", ValueError)
def _uuid(value: object) -> bool:
    if isinstance(value, str):
        return str(uuid.UUID(value)).replace("-", "") == value.lower().replace("-", "")
    return True


@FORMATS.checks("date-time", ValueError)
def _date_time(value: object) -> bool:
    if isinstance(value, str):
        seconds_of(value)
    return True


@FORMATS.checks("ip", ValueError)
def _ip(value: object) -> bool:
    """Without a zone (fe80::1%x): what stands behind the percent sign may be anything."""
    return not isinstance(value, str) or ("%" not in value and bool(ipaddress.ip_address(value)))


@FORMATS.checks("cidr", ValueError)
def _cidr(value: object) -> bool:
    return not isinstance(value, str) or ("%" not in value and bool(ipaddress.ip_network(value, strict=False)))


_MAC_FORMS = (  # sign between groups, how many, fewest and most digits in one
    (":", 6, 1, 2), ("-", 6, 1, 2), (":", 3, 1, 4), ("-", 3, 1, 4), (".", 3, 1, 4), (":", 2, 5, 6), ("-", 2, 5, 6),
)  # fmt: skip
NO_MAC = "00:00:00:00:00:00"


def plain_mac(text: str) -> str | None:
    """A MAC address in any of its usual forms (hyphens, dots, no signs, upper case) as 0a:00:00:00:00:01."""
    groups, most = [text], 12
    for sign, count, fewest, longest in _MAC_FORMS:
        parts = text.split(sign)
        if len(parts) == count and all(fewest <= len(part) <= longest for part in parts):
            groups, most = parts, longest
    digits = "".join(group.zfill(most) for group in groups).lower()
    if len(text) < 11 or not re.fullmatch(r"[0-9a-f]{12}", digits):
        return None
    return ":".join(digits[at : at + 2] for at in range(0, 12, 2))


@FORMATS.checks("mac", ValueError)
def _mac(value: object) -> bool:
    return not isinstance(value, str) or plain_mac(value) not in (None, NO_MAC)


@FORMATS.checks("name")
def _name(value: object) -> bool:
    return not isinstance(value, str) or bool(keywords.whole_text(_TITLE).Match(value))


def _name_in_blanks(value: object) -> bool:
    return not isinstance(value, str) or bool(keywords.whole_text(_TITLE_IN_BLANKS).Match(value))


LEGACY_FORMATS = jsonschema.FormatChecker(formats=())  # there names may have blanks around them, which are taken away
LEGACY_FORMATS.checkers = FORMATS.checkers | {"name": (_name_in_blanks, ())}
_compiled: dict[tuple[int, bool], tuple[Any, Any]] = {}


def _validator(schema: dict[str, Any], legacy: bool) -> Any:
    key = (id(schema), legacy)
    if key not in _compiled:
        made = keywords.Validator(schema, LEGACY_FORMATS if legacy else FORMATS, legacy=legacy)
        _compiled[key] = (made, schema)  # the schema is kept so that its id stays its own
    return _compiled[key][0]


def check(
    schema: dict[str, Any], value: Any, *, legacy: bool = False, query: bool = False, brief: bool = False
) -> None:
    """ApiError 400 naming the field where `value` is not as `schema` says; `schema` lives as long as the process.

    `query`: it is a query, name -> values. `brief`: the field is told without those around it."""
    validator = _validator(schema, legacy)
    if (found := validator.first_error(value)) is not None:
        found = _closest(found)
        text = message(found, query=query, brief=brief, is_secret=validator.involves_secret(found))
        raise ApiError(400, text, kind="HTTPBadRequest")


def _closest(error: ValidationError) -> ValidationError:
    """Of alternatives that all failed, the one that was meant: the only one that fits the value's kind."""
    while error.context:
        meant = [one for one in error.context if one.path or one.validator not in ("type", "enum", "const")]
        if len(meant) != 1:
            break
        error = meant[0]
    return error


def message(error: Any, *, query: bool = False, brief: bool = False, is_secret: bool = False) -> str:
    """OpenStack's wording: which field, its value unless it is secret, what is wrong."""
    path, problem = list(error.absolute_path), _without_value(error) if is_secret else error.message
    if not path:
        return f"Invalid input. {_shortened(problem)}"
    known = [at for at, part in enumerate(path) if isinstance(part, str) and not isinstance(part, keywords.Chosen)]
    shown = path[known[-1] :] if brief and known else path
    where = f"query parameters {path[0]}" if query else "field/attribute " + ".".join(str(part) for part in shown)
    if is_secret or error.validator in ("additionalProperties", "required", "minProperties", "maxProperties"):
        return f"Invalid input for {where}. {_shortened(problem)}"
    what = error.message
    if "missing" in error.schema:
        what = f"nova0 does not support {error.schema['missing']} yet"
    elif error.validator == "format":
        what = f"{keywords.shown(error.instance)} is not a {error.validator_value!r}"
        if error.validator_value in _MEANT:
            what += f": {_MEANT[error.validator_value]}"
    elif brief and error.validator == "maxLength" and error.validator_value == TEXT["maxLength"]:
        what = f"{error.instance[:400]!r} is too long"  # Nova's words to the letter, which novaclient's tests compare
    value = error.instance if isinstance(error.instance, str) else keywords.shown(error.instance)
    return f"Invalid input for {where}. Value: {_shortened(value)}. {_shortened(what)}"


def _without_value(error: Any) -> str:
    """Describe an error without quoting the invalid value."""
    if error.validator in ("additionalProperties", "required"):  # These messages contain only the names of fields.
        return str(error.message)
    if error.validator in ("type", "enum", "pattern", "maxLength", "maxItems", "maxProperties"):
        return "The value" + str(error.message).removeprefix(keywords.shown(error.instance))
    if error.validator in ("anyOf", "oneOf"):
        return "The value is not valid under any of the given schemas"
    return f"The value violates {error.validator}: {error.validator_value!r}"


def _shortened(text: str, most: int = 400) -> str:
    return text if len(text) <= most else text[:most] + "..."
