"""Typed stand-ins for an RPC interface, which pass each call to a function instead of sending it."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any, TypeVar, cast

from nova0.mesh.surface import Surface

API = TypeVar("API", bound=Surface)


def intercept(surface: type[API], handler: Callable[..., Any]) -> API:
    """Return an object with the methods of `surface`. Each returns `handler(method_name, *arguments)`."""
    return cast(API, _Interceptor(surface, handler))


class _Interceptor:
    def __init__(self, surface: type[Surface], handler: Callable[..., Any]) -> None:
        self._surface, self._handler = surface, handler

    def __getattr__(self, method: str) -> Callable[..., Any]:
        declared = getattr(self._surface, method)

        def call(*args: Any, **kwargs: Any) -> Any:
            if kwargs:
                bound = inspect.signature(declared).bind(None, *args, **kwargs)
                bound.apply_defaults()
                args = bound.args[1:]
            return self._handler(method, *args)

        return call
