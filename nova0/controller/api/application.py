"""All APIs of the cloud as one WSGI application: a path for each service, resource files found by import.

`make_app(services)` is all a process needs; `server.serve` puts it on a port.
"""

from __future__ import annotations

import logging
import pkgutil
from collections.abc import Callable, Iterable
from itertools import chain
from pathlib import Path
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.api import compute, identity, image, mesh, network, placement, volume
from nova0.controller.api import nova0 as own
from nova0.controller.api.aws import routing
from nova0.controller.api.cells import regions
from nova0.controller.api.placement.service import PlacementService
from nova0.controller.api.resource import ROLES, Route, routes_in, routes_of
from nova0.controller.api.service import Routes, Service
from nova0.controller.api.versions import compute as compute_versions
from nova0.controller.api.versions import identity as identity_versions
from nova0.controller.api.versions import image as image_versions
from nova0.controller.api.versions import network as network_versions
from nova0.controller.api.versions import volume as volume_versions
from nova0.controller.api.volume.service import VolumeService
from nova0.controller.auth.policy import Policy, call_name
from nova0.controller.ec2 import policy as ec2_policy
from nova0.controller.s3 import access as s3_access
from nova0.controller.services import Services

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
LOG = logging.getLogger(__name__)
APIS = {  # the packages of their resources
    "compute": (compute, own),
    "identity": (identity,),
    "image": (image,),
    "network": (network,),
    "placement": (placement,),
    "volume": (volume,),
    "mesh": (mesh,),
}

declare(
    [
        cfg.ListOpt(
            "enabled_apis",
            default=list(APIS),
            help="APIs that this process serves. The service catalog always lists all APIs, and nova0 commands require "
            "all of them. See docs/how-to/api-server.md.",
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
    """Import the modules of all APIs now. Otherwise each API's first request does so, as in an ephemeral cloud."""
    for package in chain(*APIS.values()):
        list(routes_of(package))


def add_shared(services: Services) -> None:
    """Load the policy file, unless it is loaded already. Raise ValueError if the file is invalid."""
    if CONF.policy_file and services.policy is None:
        services.policy = Policy(Path(CONF.policy_file), calls())


def calls() -> dict[str, str]:
    """By name, each with the role that it needs; where microversions differ in that, the higher one."""
    named = ((name, files) for name, packages in APIS.items() for files in packages if name != "mesh")
    routes = sorted(((name, one) for name, files in named for one in routes_of(files)), key=_rank)
    aws_calls = ec2_policy.CALLS | s3_access.CALLS
    return {call_name(name, one.method, one.path, one.action): one.needs for name, one in routes} | aws_calls


def _rank(named: tuple[str, Route]) -> int:
    return ROLES.index(named[1].needs)


def mounted_apis(services: Services) -> list[tuple[str, Service]]:
    """Return each API with its path prefix, in the order in which the prefixes are matched."""
    tokens = services.tokens

    def service(name: str, mount: str, routes: Routes, **kind: Any) -> tuple[str, Service]:
        return mount, Service(name, mount, routes, services, tokens, **kind)

    return [
        service("compute", "/v2.1", lambda: [*routes_of(compute), *compute_versions.one_version("v2.1").routes],
                versioned=True, project_in_path=True),
        service("compute", "/v2", lambda: [*routes_of(compute), *compute_versions.one_version("v2.0").routes],
                legacy=True, project_in_path=True),
        service("identity", "/identity/v3", lambda: routes_of(identity)),
        service("identity", "/identity", lambda: routes_in(identity_versions)),
        service("image", "/image/v2", lambda: routes_of(image)),
        service("image", "/image", lambda: routes_in(image_versions)),
        service("compute", "/nova0/v1", lambda: routes_of(own)),
        service("mesh", "/mesh/v1", lambda: routes_of(mesh)),
        service("network", "/network/v2.0", lambda: routes_of(network)),
        service("network", "/network", lambda: routes_in(network_versions)),
        ("/placement", PlacementService("/placement", lambda: routes_of(placement), services, tokens)),
        ("/volume/v3", VolumeService("/volume/v3", lambda: [*routes_of(volume), *volume_versions.ONE],
                                     services, tokens)),
        service("volume", "/volume", lambda: volume_versions.EVERY),
        service("compute", "", lambda: routes_in(compute_versions)),
    ]  # fmt: skip


def make_app(services: Services) -> WsgiApp:
    """The APIs over `services`. Any number of processes may each serve one: no state is held here.

    Makes the token key file in services.state_dir if absent. Raises ValueError for options that can't be used.
    """
    add_shared(services)
    mounted = mounted_apis(services)
    enabled = known_apis("enabled_apis", CONF.api.enabled_apis, APIS)
    apis = [one for _, one in mounted]
    for _, one in mounted:
        one.is_enabled = one.name in enabled
    aws_apis = known_apis("[aws] apis", CONF.aws.apis, routing.REQUIRED_APIS)
    aws = routing.Router(services, [name for name in aws_apis if routing.REQUIRED_APIS[name] in enabled])

    def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path: str = environ["PATH_INFO"]
        environ["nova0.apis"] = apis
        if api := aws.api_of(environ):
            return aws.serve(api, environ, start_response)
        if path.startswith("/cells/") and (found := regions.PATH.fullmatch(path)) and found["api"] in enabled:
            return regions.serve(services, found, environ, start_response)
        for mount, app in mounted:
            if path == mount or path.startswith(mount + "/"):
                if not mount and aws.names_a_bucket(environ):
                    return aws.serve("s3", environ, start_response)
                environ["SCRIPT_NAME"], environ["PATH_INFO"] = mount, path[len(mount) :] or "/"
                return app(environ, start_response)
        return mounted[-1][1](environ, start_response)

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
