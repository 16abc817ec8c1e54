"""All APIs of the cloud as one WSGI application: a path for each service, resource files found by import.

`make_app(services)` is all a process needs; `server.serve` puts it on a port.
"""

from __future__ import annotations

import logging
import pkgutil
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from types import ModuleType
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller import hooks
from nova0.controller.api.aws import routing
from nova0.controller.api.cells import regions
from nova0.controller.api.resource import ROLES, Route, routes_in, routes_of
from nova0.controller.api.service import Service
from nova0.controller.auth.policy import Policy, call_name
from nova0.controller.db import read_budget
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import Mount

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
LOG = logging.getLogger(__name__)

declare(
    [
        cfg.ListOpt(
            "enabled_apis",
            default=list(registry.apis()),
            help="APIs that this process serves. dns, key-manager, load-balancer and orchestration are optional. The "
            "service catalog always lists the others, and nova0 commands require them. See docs/how-to/api-server.md.",
        ),
        cfg.ListOpt(
            "wsgi_filters",
            default=[],
            help="WSGI middleware, as package.module:name of callables that take a WSGI application and return one. "
            "Requests pass through them in order. Middleware can read tokens and passwords.",
        ),
    ],
    group="api",
)


def load() -> None:
    """Import the APIs now, except those that are loaded on demand. Otherwise each API's first request does so."""
    for api in (api for spec in registry.specs() if not spec.loaded_for for api in spec.apis):
        for mount in api.mounts:
            if not mount.only_below:
                routes_at(mount)


def routes_at(mount: Mount) -> list[Route]:
    """Import and return the routes of a mount, in the order in which they are tried."""
    found = []
    for source in map(registry.resolve, mount.routes):
        if isinstance(source, ModuleType):
            source = routes_of(source) if hasattr(source, "__path__") else routes_in(source)
        found += source
    return found


def add_shared(services: Services) -> None:
    """Load the policy file, unless it is loaded already. Raise ValueError if the file is invalid."""
    if CONF.policy_file and services.policy is None:
        services.policy = Policy(Path(CONF.policy_file), calls())


def calls() -> dict[str, str]:
    """By name, each with the role that it needs; where microversions differ in that, the higher one."""
    mounts = [(api.name, mount) for api in registry.apis().values() if api.has_policy for mount in api.mounts]
    routes = sorted(((name, one) for name, mount in mounts for one in routes_at(mount)), key=_rank)
    others = {call: role for spec in registry.specs() for call, role in spec.calls.items()}
    return {call_name(name, one.method, one.path, one.action): one.needs for name, one in routes} | others


def _rank(named: tuple[str, Route]) -> int:
    return ROLES.index(named[1].needs)


@dataclass
class Mounted:
    """One path prefix of an API. Its dispatcher is created on first use, so that an unused service is not imported."""

    name: str
    mount: Mount
    services: Services
    is_enabled: bool = True

    @cached_property
    def service(self) -> Service:
        routes = partial(routes_at, self.mount)
        service = Service(self.name, self.mount.path, routes, self.services, self.services.tokens)
        service.is_enabled = self.is_enabled
        return service


def mounted_apis(services: Services) -> list[tuple[str, Service]]:
    """Return each API with its path prefix, in the order in which the prefixes are matched."""
    return [(one.mount.path, one.service) for one in _mounts(services)]


def _mounts(services: Services) -> list[Mounted]:
    mounted = [Mounted(api.name, mount, services) for api in registry.apis().values() for mount in api.mounts]
    return sorted(mounted, key=lambda one: one.mount.path, reverse=True)  # A path precedes its prefixes.


def make_app(services: Services) -> WsgiApp:
    """The APIs over `services`. Any number of processes may each serve one: no state is held here.

    Makes the token key file in services.state_dir if absent. Raises ValueError for options that can't be used.
    """
    add_shared(services)
    hooks.load(services.store)
    mounted = _mounts(services)
    enabled = known_apis("enabled_apis", CONF.api.enabled_apis, registry.apis())
    services.disabled_apis = frozenset(registry.apis()).difference(enabled)
    forwarded = registry.per_site_apis().intersection(enabled)
    for one in mounted:
        one.is_enabled = one.name in enabled
    aws_apis = known_apis("[aws] apis", CONF.aws.apis, registry.aws_apis())
    aws = routing.Router(services, [name for name in aws_apis if registry.aws_apis()[name].requires in enabled])

    @read_budget.limited()
    def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path: str = environ["PATH_INFO"]
        environ["nova0.apis"] = mounted
        if api := aws.api_of(environ):
            return aws.serve(api, environ, start_response)
        if path.startswith("/cells/") and (found := regions.PATH.fullmatch(path)) and found["api"] in forwarded:
            return regions.serve(services.for_host(environ.get("HTTP_HOST", "")), found, environ, start_response)
        for one in mounted:
            mount, only_below = one.mount.path, one.mount.only_below
            if path == mount or path.startswith(mount + "/"):
                if only_below and not path.startswith(only_below, len(mount)):
                    continue
                if not mount and (api := aws.api_of_unsigned(environ)):
                    return aws.serve(api, environ, start_response)
                environ["SCRIPT_NAME"], environ["PATH_INFO"] = mount, path[len(mount) :] or "/"
                return one.service(environ, start_response)
        return mounted[-1].service(environ, start_response)

    return _filtered(application)


def known_apis(option: str, names: Iterable[str], known: Iterable[str]) -> list[str]:
    """Of the names in an option. Others are logged and left out; Nova's `osapi_compute` is `compute`."""
    names = [name.removeprefix("osapi_") for name in names]
    for name in sorted(set(names) - set(known)):
        LOG.warning("%s: ignoring unknown API %r; the available APIs are %s", option, name, ", ".join(known))
    return [name for name in names if name in known]


def _filtered(application: WsgiApp) -> WsgiApp:
    for name in reversed(CONF.api.wsgi_filters):
        try:
            application = pkgutil.resolve_name(name)(application)
        except Exception as error:
            raise ValueError(f"wsgi_filters: {name}: {error!r}: see docs/how-to/api-server.md") from error
        if not callable(application):
            raise ValueError(f"wsgi_filters: {name} did not return a WSGI application: see docs/how-to/api-server.md")
    return application
