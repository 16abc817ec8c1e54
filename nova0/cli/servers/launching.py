"""Making a server through the API and showing how far it is, from its states, events and console."""

from __future__ import annotations

import argparse
import base64
import hashlib
import os
import random
import secrets
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from nova0.cli import near, nouns
from nova0.cli.cloud import cells, seed
from nova0.cli.cloud import networks as lans
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.cli.servers import (
    application_options,
    built_images,
    host_view,
    login_key,
    servers,
    short_names,
    sizes,
    user_data,
)
from nova0.controller.auth.expiry import EXPIRES_AT
from nova0.deprecation import wants_release_0_1
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects import oci
from nova0.objects.capabilities import CONTAINER, vm_mode
from nova0.objects.image import WARNING_PROPERTY
from nova0.objects.instance import REPLICATED_PROPERTY
from nova0.objects.instant import SERVER_PROPERTY, SPARE, SSH_READY_NOTE
from nova0.objects.server_properties import START_DELAY, START_ORDER, for_mount
from nova0.objects.share import NESTING

STAGE_OF_TASK = {
    None: "scheduling",
    "scheduling": "scheduling",
    "block_device_mapping": "image",
    "networking": "network",
    "spawning": "booting",
}
LOGIN_PROMPT = "login:"
FAKE_DISTRO = "nova0-fake"
DISTRIBUTION_BYTES = 32 << 20  # A larger image is assumed to be a distribution, which needs memory and free disk space.
DISTRIBUTION_MB = 512
APPLICATION_MB = 2048  # An OCI image that is too large for the usual flavor gets this much memory.
INSTALLER_MB, INSTALLER_GB = 2048, 10  # an ISO does not say what it needs; this does for the usual ones
_FIRST = ("bold", "brave", "bright", "calm", "clever", "cosy", "eager", "fair", "fancy", "fond", "gentle", "glad",
          "happy", "jolly", "keen", "kind", "lively", "lucky", "merry", "mild", "neat", "nimble", "proud", "quick",
          "quiet", "sunny", "swift", "tidy", "warm", "wise", "witty", "young")  # fmt: skip
_SECOND = ("badger", "bear", "beaver", "bee", "crane", "crow", "deer", "dove", "duck", "eagle", "finch", "fox", "frog",
           "gull", "hare", "hawk", "heron", "ibex", "lark", "lynx", "mole", "moose", "mouse", "newt", "otter", "owl",
           "robin", "seal", "stork", "swan", "toad", "wren")  # fmt: skip


class Prepared(NamedTuple):
    server: dict[str, Any]  # This is the body of the request, without a key pair.
    hints: dict[str, Any]
    image: dict[str, Any]
    lan: dict[str, Any] | None


def create(
    cloud: Cloud,
    args: argparse.Namespace,
    *,
    allow_duplicate: bool = False,
    progress: Progress | None = None,
) -> tuple[str, dict[str, Any]]:
    """Check the arguments, request the server, and return its ID and image. This sets `args.name` if it is empty.

    A known distribution that the cloud lacks is downloaded first, which `progress` shows.
    """
    is_spare = getattr(args, "spare", False)

    def check_name() -> None:
        taken = {server["name"] for server in cloud.pages("compute", "/servers", "servers")}
        args.is_duplicate = args.name in taken
        if args.is_duplicate:
            if not allow_duplicate:
                raise Failure(
                    f"a server named {args.name!r} already exists: choose another name, or omit it to generate one"
                )
            from nova0.cli import compat

            compat.warn_duplicate_name(args.name)
        args.name = args.name or (f"spare-{secrets.token_hex(3)}" if is_spare else invented(taken))

    body, hints, image, lan = prepare(cloud, args, progress, check_name)
    if not is_spare and (key := args.key or login_key.default(cloud)) and key != "none":
        body["key_name"] = key
    creator = cloud
    if args.host:
        if not cloud.is_admin and not os.environ.get("OS_CLOUD") and not wants_release_0_1():
            creator = host_view.admin_in_project(cloud) or cloud
        if creator is not cloud and "key_name" in body:
            body["key_name"] = _copy_key(cloud, creator, body["key_name"])
    try:
        has_tags = any("tag" in one for one in body.get("block_device_mapping_v2", ()))
        version = "2.94" if "hostname" in body else "2.42" if has_tags else ""
        headers = {"OpenStack-API-Version": f"compute {version}"} if version else {}
        answer = creator.ask("POST", "compute", "/servers", json={"server": body} | hints, headers=headers)
        server_id = str(answer.json()["server"]["id"])
        if lan:
            _connect_to_lan(cloud, server_id)
    except KeyboardInterrupt:
        raise interrupted(cloud, args.name, is_duplicate=args.is_duplicate) from None
    return server_id, image


def prepare(
    cloud: Cloud, args: argparse.Namespace, progress: Progress | None, check_name: Callable[[], None] = lambda: None
) -> Prepared:
    """Convert the options of `launch` to a request, and get its image and flavor. `check_name` precedes a download."""
    if getattr(args, "instant", False) and args.container:
        raise Failure("--instant cannot be combined with --container: only virtual machines can be cloned", code=2)
    if is_replicated := getattr(args, "replicated", False):
        _refuse(args, ("instant", "spare"), "--replicated")
    if is_spare := getattr(args, "spare", False):
        _refuse(args, ("container", "lan", "key", "user_data", "cell", "wait"), "--spare")
    given, images = sizes.requested(args), list(cloud.pages("image", "/images", "images"))
    flavors = cloud.get("compute", "/flavors/detail")["flavors"]
    is_container = getattr(args, "container", False)
    if is_pulled := (args.image or "").startswith("docker://"):
        is_missing = True
    elif is_container:
        images = [one for one in images if one["disk_format"] == ROOT_TAR]
        is_missing = _select_container_image(images, args)
    else:
        if _missing_distribution(images, args.image):
            args.image = args.image.lower()  # A downloaded distribution has a lowercase name.
        is_missing = _missing_distribution(images, args.image)
    is_unknown = not is_missing and all(one["name"] != args.image for one in images)
    if is_unknown and (qualified := nouns.split_project(cloud, args.image or "")):
        images, args.image = [one for one in images if one["owner"] == qualified[0]], qualified[1]
    image = {} if is_missing else choose_image(images, args.image)
    if args.flavor:
        choose_flavor(flavors, image, args.flavor)  # A typo must be reported before a long download.
    check_name()
    lan = lans.required_lan(cloud) if getattr(args, "lan", False) else None
    body: dict[str, Any] = {"name": args.name}
    if cell := getattr(args, "cell", None):
        body |= _in_cell(cloud, cell, args)
    else:
        body["networks"] = _networks(cloud, args.network, lan)
    if is_pulled or oci.is_oci(image):
        from nova0.cli.servers import application_settings, applications

        _refuse(args, ("instant", "spare", "user_data", "key", "wait"), "an OCI image")
        body["user_data"], args.key = application_settings.user_data(args), "none"
    else:
        _refuse(args, ("env", "container_command", "restart", "registry_user"), "an image that is not an OCI image")
        for name in application_options.given(args):
            raise Failure(f"only an OCI image can be combined with --{name.replace('_', '-')}", code=2)
        args.user_data = getattr(args, "user", None) or args.user_data  # Scripts may abbreviate that option.
        if is_spare:
            _refuse(args, ("user_data",), "--spare")
    if hostname := getattr(args, "hostname", None):
        body["hostname"] = hostname
    if description := getattr(args, "description", None):
        body["description"] = description
    if args.user_data:
        # A profile supplies the contents instead of a path.
        data = args.user_data if isinstance(args.user_data, bytes) else user_data.read(Path(args.user_data))
        body["user_data"] = base64.b64encode(data).decode()
    if args.expires:
        body["metadata"] = {EXPIRES_AT: args.expires}
    if is_spare or getattr(args, "instant", False):
        body.setdefault("metadata", {})[SERVER_PROPERTY] = SPARE if is_spare else "true"
    if is_replicated:
        body.setdefault("metadata", {})[REPLICATED_PROPERTY] = "true"
    for name, option in ((START_ORDER, "start_order"), (START_DELAY, "start_delay")):
        if (value := getattr(args, option, None)) is not None:
            body.setdefault("metadata", {})[name] = str(value)
    for text in getattr(args, "attached_volumes", None) or ():
        _add_volume(cloud, body, text, takes_path=is_pulled or is_container or vm_mode(image) == CONTAINER)
    shares = list(getattr(args, "share", None) or ())
    if getattr(args, "nesting", False) and NESTING not in shares:
        shares.append(NESTING)
    hints = {"os:scheduler_hints": {"share": shares}} if shares else {}
    if is_pulled:
        image = applications.image_for(cloud, args.image, args.registry_user, progress or Progress(quiet=True))
    elif is_missing and is_container:
        image = built_images.add(cloud, args.image, CONTAINER, progress or Progress(quiet=True), public=False)
    elif is_missing:
        image = _download(cloud, args, progress or Progress(quiet=True))
    if WARNING_PROPERTY in image:
        from nova0.cli.servers import adding_images

        adding_images.warn(image, progress or Progress(quiet=True))
    flavor = _sized_flavor(cloud, flavors, image, given) if given else choose_flavor(flavors, image, args.flavor)
    body |= {"imageRef": image["id"], "flavorRef": flavor["id"]}
    if args.host:
        body["availability_zone"] = f"nova:{args.host}"
    return Prepared(body, hints, image, lan)


def _refuse(args: argparse.Namespace, options: Sequence[str], what: str) -> None:
    for name in options:
        if getattr(args, name, None):
            raise Failure(
                f"{what} cannot be combined with --{name.removeprefix('container_').replace('_', '-')}", code=2
            )


def _add_volume(cloud: Cloud, body: dict[str, Any], text: str, *, takes_path: bool) -> None:
    """Add VOLUME[:PATH[:OPTIONS]] to the request for a server."""
    name, has_path, path = text.partition(":/")
    id = (volume := nouns.VOLUME.find(cloud, name))["id"]
    mapping = {"source_type": "volume", "destination_type": "volume", "boot_index": -1, "uuid": id}
    if takes_path and volume["attachments"]:
        mapping["tag"] = id  # This tag asks to join the containers that have the volume.
    if has_path:
        if not takes_path:
            raise Failure(f"--volume {text}: a virtual machine mounts its volumes itself, so omit the path", code=2)
        mapping["tag"] = id
        try:
            body.setdefault("metadata", {}).update(for_mount(id, f"/{path}"))
        except ValueError as error:
            raise Failure(f"--volume {text}: {error}", code=2) from None
    body.setdefault("block_device_mapping_v2", []).append(mapping)


def _in_cell(cloud: Cloud, cell: str, args: argparse.Namespace) -> dict[str, Any]:
    """Return the zone and the networks of a server in a cell."""
    if args.host or args.lan:
        raise Failure("--cell cannot be combined with --host or --lan", code=2)
    regional = cloud.in_region(cells.require(cloud, cell))
    return {"availability_zone": cell, "networks": choose_networks(regional, args.network) if args.network else "auto"}


def _networks(cloud: Cloud, wanted: str | None, lan: dict[str, Any] | None) -> Any:
    """Return the networks of a new server. With the LAN's DHCP server, the LAN is its first or only network."""
    if lan and wanted == "none":
        raise Failure("--lan cannot be combined with --network none", code=2)
    if lan and lan["dhcp"]:
        first = {"uuid": lan["network_id"]}
        return [first, *(one for one in (choose_networks(cloud, wanted) if wanted else ()) if one != first)]
    return choose_networks(cloud, wanted)


def _connect_to_lan(cloud: Cloud, server_id: str) -> None:
    """Give a new server its LAN address, or delete the server. A failed build is left for the caller to report."""
    try:
        cloud.post("nova0", f"/servers/{server_id}/lan", None)
    except Failure as failure:
        if cloud.get("compute", f"/servers/{server_id}")["server"]["status"] != "ERROR":
            cloud.delete("compute", f"/servers/{server_id}")
            raise Failure(f"{failure.message.rstrip('.')}. No server was created") from None


def _missing_distribution(images: list[dict[str, Any]], name: str | None) -> bool:
    """Return whether the name is a distribution's short name that no image has."""
    return bool(
        name and not any(name in (one["id"], one["name"]) for one in images) and short_names.is_distribution(name)
    )


def _select_container_image(images: list[dict[str, Any]], args: argparse.Namespace) -> bool:
    """Replace `args.image` with the name of its container variant, if that exists. Return whether it must be built."""
    if not args.image and not images:
        args.image = "tiny"
    if not args.image or any(args.image in (one["id"], one["name"]) for one in images):
        return False
    variant = built_images.name_of(args.image, CONTAINER)
    if is_present := any(one["name"] == variant for one in images):
        args.image = variant
    return not is_present


def _download(cloud: Cloud, args: argparse.Namespace, progress: Progress) -> dict[str, Any]:
    from nova0.cli.machine import settings
    from nova0.cli.servers import adding_images, platforms

    mirror = settings.load(args).image_mirror
    source = adding_images.source_of(args.image, None, mirror, platforms.main_architecture(cloud))
    return adding_images.add(cloud, source, public=False, progress=progress)


def _sized_flavor(
    cloud: Cloud, flavors: list[dict[str, Any]], image: dict[str, Any], given: dict[str, int]
) -> dict[str, Any]:
    """Return a flavor with these sizes. The image's default flavor supplies a missing memory or disk size."""
    for key, option, unit in (("ram", "--memory", "M"), ("disk", "--disk", "G")):
        if key in given and given[key] < (minimum := image.get(f"min_{key}") or 0):
            raise Failure(f"image {image['name']} needs at least {option} {minimum}{unit}")
    base = {"vcpus": 1, **given} if given.keys() >= {"ram", "disk"} else choose_flavor(flavors, image, None)
    return sizes.flavor_of(cloud, base, given)


def _copy_key(owner: Cloud, admin: Cloud, name: str) -> str:
    """Import a public key for the administrator, because key pairs belong to users. Return the name of the copy."""
    pair = owner.get("compute", f"/os-keypairs/{quote(name, safe='')}")["keypair"]
    copy = f"launch-{hashlib.sha256(pair['public_key'].encode()).hexdigest()[:32]}"
    body = {"name": copy, "public_key": pair["public_key"], "type": pair["type"]}
    try:
        admin.post("compute", "/os-keypairs", {"keypair": body})
    except Failure:
        if all(one["keypair"]["name"] != copy for one in admin.get("compute", "/os-keypairs")["keypairs"]):
            raise
    return copy


def choose_image(images: list[dict[str, Any]], wanted: str | None) -> dict[str, Any]:
    """The image named, or the only one that boots."""
    if wanted:
        image = nouns.chosen(_disks(images), wanted, "image")
        if image["status"] != "active":
            raise Failure(f"image {wanted} is {image['status']}: upload its data first")
        return image
    booting = bootable(images)
    if not booting:
        raise Failure("there is no image yet: run `nova0 image add alpine`, or on Debian `nova0 image build tiny`")
    if len(booting) > 1:
        names = sorted({image["name"] or image["id"] for image in booting})
        raise Failure(
            f"specify an image ({', '.join(names)}), for example `nova0 launch {servers.typed(names[0])}`", code=2
        )
    return booting[0]


def bootable(images: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Those that a server can be made from: no kernels and ramdisks of others, none without its bytes."""
    return [image for image in _disks(images) if image["status"] == "active"]


def _disks(images: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [image for image in images if image["disk_format"] not in ("aki", "ari")]


def invented(taken: Collection[str]) -> str:
    """A short name that is easy to say and to type, and not taken."""
    free = [name for first in _FIRST for second in _SECOND if (name := f"{first}-{second}") not in taken]
    return random.choice(free) if free else f"server-{secrets.token_hex(4)}"  # noqa: S311 - no secret


def choose_flavor(flavors: list[dict[str, Any]], image: dict[str, Any], wanted: str | None) -> dict[str, Any]:
    """Return the named flavor, or the smallest that fits the image. Large images get more memory and disk."""
    if wanted:
        for flavor in flavors:
            if wanted in (flavor["id"], flavor["name"]):
                return flavor
        raise Failure(f"no flavor {wanted!r}: {near.instead(wanted, [flavor['name'] for flavor in flavors])}")
    fitting = [
        flavor
        for flavor in flavors
        if flavor["ram"] >= max(image.get("min_ram") or 0, 1)
        and flavor["disk"] >= (image.get("min_disk") or 0)
        and (flavor.get("os-flavor-access:is_public", True) or not flavor.get("id", "").startswith(sizes.CUSTOM_PREFIX))
    ]
    if vm_mode(image) == CONTAINER:  # A container can have only a root disk.
        fitting = [one for one in fitting if not one.get("swap") and not one.get("OS-FLV-EXT-DATA:ephemeral")]
    if image.get("disk_format") == "iso":
        roomy = [flavor for flavor in fitting if flavor["ram"] >= INSTALLER_MB and flavor["disk"] >= INSTALLER_GB]
        fitting = roomy or [flavor for flavor in fitting if flavor["disk"]]
    elif image.get("container_format") == oci.ARCHIVE and oci.is_oci(image) and (needed_gb := image.get("min_disk")):
        with suppress(Failure):
            if not 0 < (usual := choose_flavor(flavors, image | {"min_disk": 0}, None))["disk"] < needed_gb:
                return usual
        fitting = [one for one in fitting if one["disk"] >= 2 * needed_gb] or fitting
        fitting = [one for one in fitting if one["ram"] >= APPLICATION_MB] or fitting
    elif (image.get("size") or 0) >= DISTRIBUTION_BYTES:
        min_disk = image.get("min_disk") or 0
        fitting = [one for one in fitting if one["ram"] >= DISTRIBUTION_MB and one["disk"] > min_disk] or fitting
    if not fitting:
        raise Failure(f"no flavor is large enough for image {image['name']}: specify --memory and --disk")
    return min(fitting, key=lambda flavor: (flavor["ram"], flavor["disk"], flavor["vcpus"]))


def choose_networks(cloud: Cloud, wanted: str | None) -> Any:
    if wanted == "none":
        return "none"
    if wanted:
        return [{"uuid": nouns.NETWORK.find(cloud, wanted)["id"]}]
    networks = [one for one in cloud.pages("network", "/networks", "networks") if not one.get("router:external")]
    for network in networks:
        if network["name"] == seed.NETWORK and network.get("project_id") in (cloud.project_id, None):
            return [{"uuid": network["id"]}]
    own = [network for network in networks if network.get("project_id") == cloud.project_id]
    if len(only := own or networks) == 1 and (own or not only[0].get("shared")):
        return [{"uuid": only[0]["id"]}]
    if len(networks) <= 1:  # the cloud takes that unless a stranger shares it, or makes one
        return "auto"
    have = ", ".join(network["name"] for network in networks)
    raise Failure(f"select a network with --network ({have}), or use --network none")


def built(cloud: Cloud, server_id: str, progress: Progress, timeout_s: float, status: str = "ACTIVE") -> dict[str, Any]:
    """Show a new server's stages until it has `status`. Raise Failure with its fault, or after the timeout."""
    deadline = time.monotonic() + timeout_s
    while True:
        server: dict[str, Any] = cloud.get("compute", f"/servers/{server_id}")["server"]
        if server["status"] == "ERROR":
            raise Failure(
                f"{server['name']}: {fault(cloud, server)}; "
                f"`nova0 rm {servers.typed(server['name'])}` removes this new server"
            )
        if server["status"] in (status, "ACTIVE"):
            return server
        progress.stage(STAGE_OF_TASK.get(server.get("OS-EXT-STS:task_state"), "booting"))
        _check(deadline, server, timeout_s)
        elapsed_s = timeout_s - (deadline - time.monotonic())
        time.sleep(min(servers.POLL_S, 0.02 + elapsed_s / 20))  # A container is ready within a fraction of a second.


def follow(
    cloud: Cloud, server_id: str, image: dict[str, Any], progress: Progress, timeout_s: float, early_login: bool = False
) -> dict[str, Any]:
    """As `built`, and on until its guest is ready."""
    deadline = time.monotonic() + timeout_s
    if oci.is_oci(image):  # It has no login prompt, and it may already have exited.
        return built(cloud, server_id, progress, timeout_s, "SHUTOFF")
    server = built(cloud, server_id, progress, timeout_s)
    if servers.addresses(server):
        progress.stage("address", servers.addresses(server)[0])
    if image.get("os_distro") == FAKE_DISTRO or image.get("disk_format") == "iso":
        return server
    progress.stage("ready", label="waiting for the guest")
    while not is_ready(console := servers.console(cloud, server_id), early_login):
        _check(deadline, server, timeout_s)
        time.sleep(servers.POLL_S)  # polling: as any client of the compute API
        server = cloud.get("compute", f"/servers/{server_id}")["server"]
        if server["status"] != "ACTIVE":
            why = servers.reason(cloud, server) or "another request changed its state"
            raise Failure(f"{server['name']} became {server['status']} before it was ready: {why}")
    if servers.addresses(server) and has_no_address(console):
        raise Failure(
            f"{server['name']} is running, but received no address from its network: see `nova0 doctor` on its host "
            f"and `nova0 log {servers.typed(server['name'])}`. The server was kept"
        )
    return server


def is_ready(console: str, early_login: bool = True) -> bool:
    """Return whether the console shows a login prompt, or the line with which nova0's images announce SSH."""
    if "nova0-tiny" in console:
        return servers.READY_MARK in console
    return LOGIN_PROMPT in console or (early_login and SSH_READY_NOTE in console)


def has_no_address(console: str) -> bool:
    """True where the tiny guest said, when it was ready last, that DHCP gave it no address."""
    return console.rpartition(servers.READY_MARK)[2].split("\n")[0].rstrip().endswith(" no-address")


def _check(deadline: float, server: dict[str, Any], timeout_s: float) -> None:
    if time.monotonic() > deadline:
        raise Failure(
            f"{server['name']} is {server['status']} but not ready after {timeout_s:g} s: see `nova0 log "
            f"{servers.typed(server['name'])}`. The server was kept"
        )


def interrupted(cloud: Cloud, name: str, *, is_duplicate: bool = False) -> Failure:
    """What became of a server that was asked for and is not watched any more, and how to remove it."""
    if is_duplicate:  # The name may still refer to the older server.
        return Failure(f"interrupted: a second server named {name} may have been created: see `nova0 ps`", code=130)
    typed = servers.typed(name)
    try:
        for _ in range(4):
            if found := servers.called(cloud, name):
                is_now = f"the new server {name} is {found[0]['status']} and was kept"
                return Failure(f"interrupted: {is_now}: `nova0 rm {typed}` removes it", code=130)
            time.sleep(servers.POLL_S)  # the question may still be on its way
    except (Failure, KeyboardInterrupt):
        return Failure(
            f"interrupted: the new server {name} may have been created (see `nova0 ps`): `nova0 rm {typed}` removes it",
            code=130,
        )
    return Failure("interrupted: no server was created", code=130)


def fault(cloud: Cloud, server: dict[str, Any]) -> str:
    """Why a server is in ERROR: its fault, and the event that failed."""
    message = (server.get("fault") or {}).get("message", "")
    failed = ""
    try:
        if (admin := host_view.with_host_names(cloud)) is not cloud:
            detailed = admin.get("compute", f"/servers/{server['id']}")["server"]
            message = (detailed.get("fault") or {}).get("message", message)
        actions = cloud.get("compute", f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
        for action in actions:
            path = f"/servers/{server['id']}/os-instance-actions/{action['request_id']}"
            events = cloud.get("compute", path)["instanceAction"].get("events") or []
            failed = next((event["event"] for event in events if event.get("result") == "Error"), failed)
    except Failure:
        pass
    return (cloud.qualify_hints(message) or "the build failed for an unknown reason") + (
        f" (in {failed})" if failed else ""
    )
