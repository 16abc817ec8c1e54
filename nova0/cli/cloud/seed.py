"""What a new cloud is given so that the first server can be booted: image, network, key, rules.

An ordinary client of the HTTP API; what is there already by name is left alone.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.cli.cloud import networks, ssh_key
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.system import free_range

IMAGE, NETWORK, KEY = "tiny", "private", "nova0"
EXTERNAL_CIDR = "203.0.113.0/24"  # This range is reserved for documentation (RFC 5737).
SEEDED = "nova0_seeded"  # property of images that `up` made
# This attribute of a user differs from `default_project_id`, which would also change the scope of API clients' tokens.
WEB_UI_PROJECT = "nova0:web_ui_project_id"
WITHOUT_TINY = (
    "To add an image, run `nova0 image add alpine` or `nova0 image add FILE`. To use tiny, run `nova0 image build "
    "tiny` later, or build it on a Debian machine with `--output DIR` and add it here with `--from DIR`"
)
PACKAGED_TINY = Path(sys.prefix, "share/tiny")  # The .deb has a finished image.
FAKE_IMAGE_BYTES = 64 * 1024
Say = Callable[[str], None]


def image(
    admin: Cloud, folder: Path, fake: bool, say: Say, *, as_is: bool = False, name: str = IMAGE, xen: bool = False
) -> None:
    """The public image `tiny`: built if absent, or for the fake driver a few zeroes. Raises what the builder
    raises (CannotBuild, with a remedy). With `as_is`, the files in `folder` are uploaded even if they are outdated."""
    if any(found["status"] == "active" for found in admin.pages("image", "/images", "images", name=name)):
        return
    for left in list(admin.pages("image", "/images", "images", name=name)):
        if left.get(SEEDED) == "yes":  # an upload of ours that was cut short
            admin.delete("image", f"/images/{left['id']}")
    if fake:
        upload(admin, name, "raw", "bare", bytes(FAKE_IMAGE_BYTES), {"os_distro": "nova0-fake"})
        return
    if not as_is and (PACKAGED_TINY / "tiny.json").exists():
        folder, as_is = PACKAGED_TINY, True
    manifest = json.loads((folder / "tiny.json").read_text()) if as_is else _built(folder, say)
    say("uploading")
    properties = dict(manifest["properties"])
    if xen:  # The other properties describe QEMU's devices.
        properties = {key: properties[key] for key in ("os_distro", "os_command_line", "architecture")}
        properties["hw_vm_mode"] = "xen"
    for part in ("kernel", "ramdisk"):
        entry = manifest[part]
        properties[f"{part}_id"] = upload(
            admin, f"{name}-{part}", entry["disk_format"], entry["container_format"], folder / entry["file"], {}
        )
    disk = manifest["disk"]
    properties.update(min_ram=manifest.get("min_ram_mb", 0), min_disk=manifest.get("min_disk_gb", 0))
    upload(admin, name, disk["disk_format"], disk["container_format"], folder / disk["file"], properties)


def root_filesystem(admin: Cloud, vm_mode: str, progress: Progress) -> None:
    """Add `tiny` as an image for containers or User-Mode Linux, unless it exists. Raise Failure."""
    from nova0.cli.servers import built_images

    if not any(admin.pages("image", "/images", "images", name=IMAGE)):
        built_images.add(admin, IMAGE, vm_mode, progress, public=True, name=IMAGE)


def _built(folder: Path, say: Say) -> dict[str, Any]:
    """The manifest. An earlier version's build is made again, and stays where that can't be done."""
    from nova0.host.image.tiny.build import build, recipe
    from nova0.host.image.tiny.packages import CannotBuild

    path = folder / "tiny.json"
    if not path.exists() or json.loads(path.read_text()).get("recipe") != recipe():
        try:
            build(folder, say)
        except CannotBuild as error:
            if not path.exists():
                raise
            say(f"using an earlier version's build: {error}")
    return dict(json.loads(path.read_text()))


def upload(admin: Cloud, name: str, disk: str, container: str, data: bytes | Path, properties: dict[str, Any]) -> str:
    """Make a public image and give it its bytes. Returns its id."""
    body = {"name": name, "disk_format": disk, "container_format": container, "visibility": "public", SEEDED: "yes"}
    body |= properties
    image_id = str(admin.post("image", "/images", body)["id"])
    if isinstance(data, bytes):
        admin.put_bytes(f"/images/{image_id}/file", data)
    else:
        with open(data, "rb") as file:
            admin.put_bytes(f"/images/{image_id}/file", file)
    return image_id


def choose_range(taken: list[free_range.Network]) -> free_range.Network:
    if found := free_range.find(taken):
        return found
    raise Failure(
        "all private IP ranges are already routed on this machine: name one with `nova0 network add NAME SUBNET`"
    )


def unused_range(cloud: Cloud) -> str:
    """Return a private subnet that neither this machine nor a visible network uses."""
    subnets = cloud.pages("network", "/subnets", "subnets")
    taken = [free_range.Network(subnet["cidr"]) for subnet in subnets if subnet["ip_version"] == 4]
    return str(choose_range(free_range.routed_here() + taken))


def network(demo: Cloud) -> str:
    """Create the project's network with a DHCP subnet. Return the range, or "" if the network already exists."""
    if list(demo.pages("network", "/networks", "networks", name=NETWORK)):
        return ""
    cidr = unused_range(demo)
    networks.create(demo, NETWORK, cidr)
    return cidr


def external_network(admin: Cloud, demo: Cloud) -> None:
    """Create the external network `public` of a simulated cloud, and route the project's network to it."""
    wanted = {"name": "public", "router:external": True, "is_default": True}
    network_id = admin.post("network", "/networks", {"network": wanted})["network"]["id"]
    subnet = {"network_id": network_id, "name": "public-v4", "ip_version": 4, "cidr": EXTERNAL_CIDR}
    admin.post("network", "/subnets", {"subnet": subnet | {"enable_dhcp": False}})
    router = {"name": "router", "external_gateway_info": {"network_id": network_id}}
    router_id = demo.post("network", "/routers", {"router": router})["router"]["id"]
    [private] = demo.pages("network", "/subnets", "subnets", name=f"{NETWORK}-v4")
    demo.ask("PUT", "network", f"/routers/{router_id}/add_router_interface", json={"subnet_id": private["id"]})


def keypair(demo: Cloud, public_key: str) -> bool:
    """The caller's key under the name `nova0`; one that an earlier `up` put there is replaced when the caller's key is
    another now. False: somebody's own key has that name, and stays."""
    pairs = {entry["keypair"]["name"]: entry["keypair"] for entry in demo.get("compute", "/os-keypairs")["keypairs"]}
    if KEY in pairs:
        there = pairs[KEY]["public_key"].split()
        if there[:2] == public_key.split()[:2]:
            return True
        if there[2:] != [ssh_key.COMMENT]:
            return False
        demo.delete("compute", f"/os-keypairs/{KEY}")
    demo.post("compute", "/os-keypairs", {"keypair": {"name": KEY, "public_key": public_key, "type": "ssh"}})
    return True


def owner(admin: Cloud, project_id: str, public_key: str) -> None:
    """Give the user `admin` the key pair `nova0`, and make the web UI open this project for that user.

    A project that was already chosen is kept, and so is a key pair that `admin` uploaded as `nova0`.
    """
    path = f"/users/{admin.user_id}"
    if WEB_UI_PROJECT not in admin.get("identity", path)["user"]:
        admin.ask("PATCH", "identity", path, json={"user": {WEB_UI_PROJECT: project_id}})
    keypair(admin, public_key)


def rules(demo: Cloud) -> None:
    """Allow SSH and ping in the project's default security group."""
    project_id = demo.project_id
    groups = demo.get("network", "/security-groups", name="default", project_id=project_id)["security_groups"]
    group = groups[0]
    have = {
        (rule["protocol"], rule["port_range_min"])
        for rule in group["security_group_rules"]
        if rule["direction"] == "ingress" and rule["ethertype"] == "IPv4"
    }
    for protocol, port, why in (("tcp", 22, "ssh, by nova0 up"), ("icmp", None, "ping, by nova0 up")):
        if (protocol, port) in have:
            continue
        rule: dict[str, Any] = {
            "security_group_id": group["id"],
            "project_id": project_id,
            "direction": "ingress",
            "ethertype": "IPv4",
            "protocol": protocol,
            "description": why,
        }
        if port:
            rule.update(port_range_min=port, port_range_max=port)
        demo.post("network", "/security-group-rules", {"security_group_rule": rule})
