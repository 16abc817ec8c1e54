"""What a route's function returns, as JSON Schema, read from its code: so there is no second description to keep.

Only what is certain is told: the mappings, lists and constants that stand in a `return`, also in that of a function
which is called there. Of all else no more is known than the function's annotation says.
"""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, NamedTuple

from nova0.controller.api.microversion import Version, parse
from nova0.controller.api.request import Answer
from nova0.system.threads import let_others

Schema = dict[str, Any]
NOTHING: Schema = {"type": "null"}
_TYPES = {
    "dict": "object", "list": "array", "str": "string", "bool": "boolean", "int": "integer", "float": "number",
    "None": "null", "NoneType": "null",
}  # fmt: skip
_MOST_CALLS = 4  # followed, one within the other


class Returned(NamedTuple):
    """`status`: None where it is left to the route, or computed."""

    schema: Schema
    status: int | None = None


def returned(function: Any, version: Version, depth: int = 0) -> list[Returned]:
    """One for each way in which it returns at that microversion; none if it only raises."""
    annotation = str(function.__annotations__.get("return", "Any"))
    if annotation == "NoReturn":
        return []
    declared = typed(annotation.partition("[")[0]) if "|" not in annotation else {}
    definition = _definition(function) if depth < _MOST_CALLS and declared != NOTHING else None
    if definition is None:
        return [Returned(declared)]
    reader = _Reader(function, version, depth)
    found = [one for node in _returns(definition) for one in reader.ways(node.value)]
    return [Returned(one.schema or declared, one.status) for one in found] or [Returned(declared)]


def typed(name: str) -> Schema:
    """Of the Python type with that name."""
    return {"type": _TYPES[name]} if name in _TYPES else {}


def any_of(schemas: list[Schema]) -> Schema:
    distinct = [one for at, one in enumerate(schemas) if one not in schemas[:at]]
    return {} if not distinct or {} in distinct else distinct[0] if len(distinct) == 1 else {"anyOf": distinct}


class _Reader(NamedTuple):
    """Reads expressions of one function."""

    function: Any
    version: Version
    depth: int

    def ways(self, node: ast.expr | None) -> list[Returned]:
        match node:
            case ast.IfExp(test=ast.Call(func=ast.Attribute(attr="at_least"), args=[ast.Constant(value=str(since))])):
                return self.ways(node.body if self.version >= parse(since) else node.orelse)
            case ast.IfExp():
                return self.ways(node.body) + self.ways(node.orelse)
            case ast.Call() if self._named(node.func) is Answer:
                given = dict(zip(("body", "status"), node.args, strict=False)) | {k.arg: k.value for k in node.keywords}
                status = getattr(given.get("status"), "value", None)
                return [Returned(one.schema, status if isinstance(status, int) else None)
                        for one in self.ways(given.get("body"))]  # fmt: skip
            case ast.Call() if inspect.isfunction(called := self._named(node.func)):
                return returned(called, self.version, self.depth + 1)
        return [Returned(self._plain(node))]

    def _schema(self, node: ast.expr) -> Schema:
        return any_of([one.schema for one in self.ways(node)])

    def _plain(self, node: ast.expr | None) -> Schema:
        match node:
            case None:
                return NOTHING
            case ast.Constant():
                return typed(type(node.value).__name__)
            case ast.JoinedStr():
                return typed("str")
            case ast.List():
                return typed("list")
            case ast.ListComp():
                return typed("list") | ({"items": items} if (items := self._schema(node.elt)) else {})
            case ast.DictComp():
                return typed("dict")
            case ast.Dict():
                found: dict[str, Schema] = {}
                for key, value in zip(node.keys, node.values, strict=True):
                    if isinstance(key, ast.Constant) and isinstance(key.value, str):
                        found[key.value] = self._schema(value)
                    else:  # it may replace any before it
                        found = {name: {} for name in found}
                return with_members(found)
            case ast.BinOp(op=ast.BitOr()):
                left, right = self._schema(node.left), self._schema(node.right)
                if "object" in (left.get("type"), right.get("type")):
                    return with_members({name: {} for name in left.get("required", ())} | right.get("properties", {}))
        return {}

    def _named(self, node: ast.expr) -> Any:
        """What a name of the module stands for, or one of a module that it imports; else None."""
        code = self.function.__code__
        if isinstance(node, ast.Name) and node.id not in (*code.co_varnames, *code.co_cellvars, *code.co_freevars):
            return self.function.__globals__.get(node.id)
        if isinstance(node, ast.Attribute) and inspect.ismodule(module := self._named(node.value)):
            return getattr(module, node.attr, None)
        return None


def with_members(members: dict[str, Schema]) -> Schema:
    """An object that has these, and may have more."""
    return typed("dict") | ({"required": list(members), "properties": members} if members else {})


def _returns(node: ast.AST) -> Iterator[ast.Return]:
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Return):
            yield child
        elif not isinstance(child, (ast.FunctionDef, ast.ClassDef, ast.expr)):
            yield from _returns(child)


@lru_cache(32)
def _definition(function: Any) -> ast.AST | None:
    """None where its text does not tell what a call gives, or is not installed."""
    if hasattr(function, "__wrapped__") or inspect.isgeneratorfunction(function):
        return None
    let_others()
    try:
        text = inspect.getsource(function)
        [found] = ast.parse(f"if 1:\n{text}").body[0].body if text[0] == " " else ast.parse(text).body  # type: ignore[attr-defined]
    except (OSError, SyntaxError, ValueError):
        return None
    return found if isinstance(found, ast.FunctionDef) else None
