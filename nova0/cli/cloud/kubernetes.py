"""Writes the cloud.conf of the OpenStack cloud controller manager and the Cinder CSI driver."""

from __future__ import annotations

import ipaddress
import re
import secrets
import socket
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from nova0.cli.cloud import cells, kubernetes_quotas
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure

SERVICES = ("identity", "compute", "network", "block-storage", "load-balancer", "key-manager")
MAX_VOLUMES = 20  # A guest has 25 names for volumes, and its NICs need PCI slots too. The driver would assume 256.
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----")
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n", "\t": r"\t", "\r": ""})
Section = dict[str, str | int | bool]


def configuration(cloud: Cloud, cell: str | None, *, allows_loopback: bool) -> tuple[str, list[str]]:
    """Create an application credential, and return the file's text and the notes for the user. Raises Failure."""
    if cell and re.search("v[0-9]", cells.require(cloud, cell)):
        raise Failure(f"Kubernetes would take a part of the name {cell} for an API version: use that site's own API")
    region, urls = _catalog(cloud, cell)
    notes = _reachability(list(urls.values()), allows_loopback)
    balancer: Section = {"enabled": False}
    if "load-balancer" not in urls:
        notes.append(f"region {region} has no load-balancer API, so the file disables load balancers")
    else:
        network_id = _external_network(cloud.in_region(cell) if cell else cloud)
        balancer = {"floating-network-id": network_id} if network_id else {"internal-lb": True}
        balancer |= {"create-monitor": True, "manage-security-groups": True}
        if not network_id:
            notes.append("there is no external network, so Services get no floating IP: see `nova0 network lan --help`")
        with suppress(Failure):  # The file is valid even if the quotas cannot be read.
            notes.append(kubernetes_quotas.note(cloud, cell, has_floating_ips=bool(network_id)))
    authority = _authority(cloud)
    name = f"kubernetes-{secrets.token_hex(4)}"
    body = {"application_credential": {"name": name, "roles": [{"name": "member"}]}}
    credential = cloud.post("identity", f"/users/{cloud.user_id}/application_credentials", body)[
        "application_credential"
    ]
    sections: dict[str, Section] = {
        "Global": {
            "auth-url": cloud.endpoint("identity"),
            "region": region,
            "application-credential-id": credential["id"],
            "application-credential-secret": credential["secret"],
            **({"CAFileContents": authority} if authority else {}),  # Unlike ca-file, it needs no mount in each pod.
        },
        "LoadBalancer": balancer,
        "BlockStorage": {"node-volume-attach-limit": MAX_VOLUMES},
    }
    revocation = f"{cloud.openstack} application credential delete {name}"
    return formatted(sections), [f"created the application credential {name}; `{revocation}` revokes it", *notes]


def formatted(sections: dict[str, Section]) -> str:
    """Return the sections in the syntax of Go's gcfg package."""
    lines = []
    for name, section in sections.items():
        lines += ["", f"[{name}]"]
        for key, value in section.items():
            lines.append(
                f'{key} = "{value.translate(_ESCAPES)}"' if isinstance(value, str) else f"{key} = {value}".lower()
            )
    return "\n".join(lines[1:])


def _catalog(cloud: Cloud, cell: str | None) -> tuple[str, dict[str, str]]:
    """Return the region, and its URLs of the services that Kubernetes uses."""
    catalog = {one["type"]: one["endpoints"] for one in cloud.get("identity", "/auth/catalog")["catalog"][::-1]}
    region = cell or catalog["identity"][0]["region"]
    return region, {
        service: one["url"]
        for service in SERVICES
        for one in catalog.get(service, ())
        if (one["interface"], one["region"]) == ("public", region)
    }


def _reachability(urls: list[str], allows_loopback: bool) -> list[str]:
    """Describe what the nodes need to reach these URLs. Raise Failure if they cannot."""
    endpoints = set()
    for url in map(urlsplit, urls):
        address = "IPV4_ADDRESS"
        with suppress(OSError):
            address = socket.gethostbyname(url.hostname or "")
        if url.hostname in ("localhost", "::1") or (
            url.hostname == address and ipaddress.ip_address(address).is_loopback
        ):
            problem = f"servers cannot reach the API, because its address is {url.netloc}"
            if allows_loopback:
                return [problem]
            raise Failure(
                f"{problem}. Run `nova0 down` and `nova0 up --daemon --public ADDR` on the controller; guests keep "
                "running. For programs on this machine, add --local"
            )
        if address.startswith("127."):  # Debian's /etc/hosts gives the machine's own name such an address.
            address = "IPV4_ADDRESS"
        endpoints.add(f"{address}:{url.port or (443 if url.scheme == 'https' else 80)}")
    return [
        f"the nodes must reach the API, which hosts block by default: every host needs `guest_allowed_endpoints = "
        f"{', '.join(sorted(endpoints))}` in [DEFAULT] of its nova0.conf, and then a restart of nova0",
        *(["the API has no TLS, so the nodes send the credential unencrypted"] if urls[0].startswith("http:") else []),
    ]


def _external_network(cloud: Cloud) -> str:
    """Return the external network of the project's router, or else the default one, or ""."""
    routers = cloud.get("network", "/routers", project_id=cloud.project_id)["routers"]
    routed = {(one["external_gateway_info"] or {}).get("network_id") for one in routers}
    networks = cloud.get("network", "/networks", **{"router:external": "true"})["networks"]
    networks.sort(key=lambda one: (one["id"] not in routed, not one.get("is_default")))
    return next((one["id"] for one in networks if one["subnets"]), "")


def _authority(cloud: Cloud) -> str:
    """Return the CA certificates that this session trusts, or else the cloud's own, or "" for a public CA."""
    text = ""
    if path := cloud.entry.get("cacert"):
        text = Path(path).expanduser().read_text(errors="replace")
    else:
        with suppress(NotFound):
            text = cloud.ask("GET", "nova0", "/client/ca.pem").text
    return "".join(f"{one}\n" for one in _CERTIFICATE.findall(text))
