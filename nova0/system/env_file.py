"""Reads environment variables from a file by the rules of Docker Compose's `env_file`.

No message quotes a value, because it may be a password.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from nova0.system import user_text
from nova0.system.user_text import TextError

MAX_FILE_BYTES = 256 << 10
MAX_CHARACTERS = 49_149  # All names and values together must fit into a server's user data.
MAX_NESTING = 16
_IGNORED = re.compile(r"(?:\s|#[^\n]*)*")
_NAME = re.compile(r"(?:export[^\S\n]+)?([A-Za-z0-9_.\[\]-]+)[^\S\n]*(?:([=:])[^\S\n]*|(?=\n|\Z))")
_QUOTED = re.compile(r"""(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')(?![^\s#])""", re.DOTALL)
_UNQUOTED = re.compile(r"[^\n]*")
_ESCAPE = re.compile(r'\\([abfnrtv$"\\]|0[0-3][0-7]{2})')
_ESCAPED = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_REFERENCE = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{(?:([A-Za-z_]\w*)(\}|:?[-+?]))?)", re.ASCII)
_LITERAL_DOLLAR = "for a literal $, put the value in single quotes"


@dataclass
class Variables:
    values: dict[str, str] = field(default_factory=dict)
    without_value: list[str] = field(default_factory=list)  # These names stand alone, and are not in the environment.
    warnings: list[str] = field(default_factory=list)


def parse(raw: bytes, earlier: Mapping[str, str], environment: Mapping[str, str]) -> Variables:
    """Return a file's variables, added to those of the `earlier` files. Raise TextError.

    `environment` supplies the names that stand alone, and has precedence in ${NAME}.
    """
    if len(raw) > MAX_FILE_BYTES:
        raise TextError(f"it is larger than the limit of {MAX_FILE_BYTES // 1024} KiB")
    return _Parser(user_text.decode(raw).checked(), earlier, environment).parse()


class _Parser:
    def __init__(self, text: str, earlier: Mapping[str, str], environment: Mapping[str, str]) -> None:
        self._text, self._environment, self._found = text, environment, Variables(dict(earlier))
        self._line, self._name, self._size = 1, "", 0

    def parse(self) -> Variables:
        text, start, end = self._text, 0, 0
        while (ignored := _IGNORED.match(text, end)) and ignored.end() < len(text):
            self._line, start = self._line + text.count("\n", start, ignored.end()), ignored.end()
            if (statement := _NAME.match(text, start)) is None:
                raise self._error("use the form NAME=VALUE, with only ASCII letters, digits and _ . - in the name")
            self._name, end = statement[1], statement.end()
            if statement[2]:
                value, end = self._value(end)
            elif self._name in self._environment:
                value = self._environment[self._name]
            else:
                self._found.without_value.append(self._name)
                continue
            if set(value) & set("\0\r\n"):
                raise self._error(f"the value of {self._name:.80} has a line break, which nova0 does not support")
            self._size += len(self._name) + len(value)
            self._check_size(0)
            self._found.values[self._name] = value
        return self._found

    def _value(self, start: int) -> tuple[str, int]:
        """Return the value that starts at this position, and its end."""
        if not self._text.startswith(("'", '"'), start) and (line := _UNQUOTED.match(self._text, start)):
            return self._expand(line[0].partition(" #")[0].rstrip()), line.end()
        if (quoted := _QUOTED.match(self._text, start)) is None:
            raise self._error(f"the value of {self._name:.80} starts with a quote, but does not end with that quote")
        quote, inner = quoted[0][0], quoted[0][1:-1]
        if quote == "'":
            return re.sub(r"\\.", lambda one: "'" if one[0] == "\\'" else one[0], inner), quoted.end()
        unescaped = _ESCAPE.sub(lambda one: _ESCAPED.get(one[1]) or chr(int(one[1], 8)), inner)
        return self._expand(unescaped), quoted.end()

    def _expand(self, text: str, depth: int = 0) -> str:
        """Replace $$, $NAME, ${NAME}, and the forms with a default, an alternative or a required value."""
        if depth > MAX_NESTING:
            raise self._error(f"the value of {self._name:.80} has more than {MAX_NESTING} levels of ${{...}}")
        result, position = "", 0
        while reference := _REFERENCE.search(text, position):
            result, position = result + text[position : reference.start()], reference.end()
            dollar, name, operator = reference[1], reference[2] or reference[3], reference[4] or "}"
            if not (dollar or name):
                raise self._invalid_reference()
            value = dollar or self._environment.get(name, self._found.values.get(name))
            if operator != "}":
                end = self._closing_brace(text, position)
                is_set = bool(value) if operator[0] == ":" else value is not None
                if operator[-1] == "?" and not is_set:
                    raise self._error(f"{self._name:.80} requires the variable {name:.80}, which has no value")
                if is_set == (operator[-1] == "+"):
                    value = self._expand(text[position:end], depth + 1)
                position = end + 1
            elif value is None:
                warning = f"line {self._line}: {self._name:.80} refers to a variable that is not set; {_LITERAL_DOLLAR}"
                self._found.warnings += [warning] * (warning not in self._found.warnings[-1:])
            result += value or ""
            self._check_size(len(result))
        return result + text[position:]

    def _closing_brace(self, text: str, start: int) -> int:
        depth = 1
        for brace in re.compile("[{}]").finditer(text, start):
            if not (depth := depth + (1 if brace[0] == "{" else -1)):
                return brace.start()
        raise self._invalid_reference()

    def _check_size(self, more: int) -> None:
        if self._size + more > MAX_CHARACTERS:
            raise self._error(f"the variables have more than {MAX_CHARACTERS} characters")

    def _invalid_reference(self) -> TextError:
        return self._error(f"the value of {self._name:.80} has an invalid ${{...}}; {_LITERAL_DOLLAR}")

    def _error(self, message: str) -> TextError:
        return TextError(f"line {self._line}: {message}")
