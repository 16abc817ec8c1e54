"""What a guest is told of itself: a pure function of the instance, in Nova's two forms.

The OpenStack form (openstack/<version>/...) and the EC2 form (<version>/meta-data/...); the same values
go over 169.254.169.254 and onto config drives. No socket, no file, no clock, no randomness may enter.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import json
from collections.abc import Mapping
from functools import partial
from typing import Any

from nova0.objects import numa
from nova0.objects.capabilities import CONTAINER, vm_mode
from nova0.objects.devices import device_path
from nova0.objects.instance import Instance
from nova0.objects.instance_profile import ENDPOINT_URL
from nova0.objects.network.topology import FixedIpv4, FixedIpv6, Port

MOST_VCPUS = 4096  # more than a hypervisor gives a guest

# versions of both forms are those that Nova serves (nova.api.metadata.base); guests choose the newest they know
LATEST = "latest"
OPENSTACK_VERSIONS = (
    "2012-08-10",
    "2013-04-04",
    "2013-10-17",
    "2015-10-15",
    "2016-06-30",
    "2016-10-06",
    "2017-02-22",
    "2018-08-27",
    "2020-10-14",
    "2025-04-04",
    LATEST,
)
EC2_VERSIONS = (
    "1.0",
    "2007-01-19",
    "2007-03-01",
    "2007-08-29",
    "2007-10-10",
    "2007-12-15",
    "2008-02-01",
    "2008-09-01",
    "2009-04-04",
    LATEST,
)
# cloud-init runs a boot hook before it creates users and before any user data. An existing file is kept.
_AWS_CONFIG = r"""#cloud-boothook
#!/bin/sh
for home in /root /etc/skel /home/*; do
  [ -d "$home" ] && [ ! -e "$home/.aws/config" ] && cd "$home" || continue
  printf '[default]\nregion = {region}\nendpoint_url = {url}\n' |
    su -s /bin/sh -c 'mkdir -p .aws && cat > .aws/config' "$(stat -c %U .)"
done
exit 0
"""


def tree(instance: Instance, random_seed: bytes | None = None, vendor_data: Any = None) -> dict[str, bytes]:
    """path -> content of everything served over HTTP, e.g. "openstack/latest/meta_data.json" and
    "latest/meta-data/instance-id". `random_seed`: fresh random bytes for the guest's own generator, left
    out where None. `vendor_data`: the operator's, in plain values."""
    files = openstack_tree(instance, random_seed, vendor_data)
    user_data = _user_data(instance)
    for version in EC2_VERSIONS:
        for path, value in _flat(ec2_meta_data(instance, version)).items():
            files[f"{version}/meta-data/{path}"] = value.encode()
        if user_data is not None:
            files[f"{version}/user-data"] = user_data
    if region := instance.metadata_options.region:
        files[f"{LATEST}/meta-data/placement/region"] = region.encode()
        files[f"{LATEST}/dynamic/instance-identity/document"] = _json(_identity_document(instance))
    return files


def openstack_tree(instance: Instance, random_seed: bytes | None = None, vendor_data: Any = None) -> dict[str, bytes]:
    """The part of `tree` below openstack/."""
    files = {f"openstack/content/{n:04}": _decoded(text) for n, text in enumerate(instance.files.values())}
    user_data = _user_data(instance)
    second = {} if vendor_data is None else {"static": vendor_data}
    if (options := instance.metadata_options).has_profile:
        second["cloud-init"] = _AWS_CONFIG.format(region=options.region, url=ENDPOINT_URL)
    for version in OPENSTACK_VERSIONS:
        root = f"openstack/{version}"
        files[f"{root}/meta_data.json"] = _json(openstack_meta_data(instance, version, random_seed))
        if user_data is not None:
            files[f"{root}/user_data"] = user_data
        if version >= "2013-10-17":  # "latest" sorts after every date
            files[f"{root}/vendor_data.json"] = _json({} if vendor_data is None else vendor_data)
        if version >= "2015-10-15":
            files[f"{root}/network_data.json"] = _json(network_data(instance))
        if version >= "2016-10-06":
            files[f"{root}/vendor_data2.json"] = _json(second)
    return files


def config_drive_tree(
    instance: Instance, random_seed: bytes | None = None, vendor_data: Any = None
) -> dict[str, bytes]:
    """path -> content of a config drive: the OpenStack form, and the EC2 form as one file a version."""
    files = openstack_tree(instance, random_seed, vendor_data)
    if instance.admin_password:
        for version in OPENSTACK_VERSIONS:
            data = openstack_meta_data(instance, version, random_seed) | {"admin_pass": instance.admin_password}
            files[f"openstack/{version}/meta_data.json"] = _json(data)
    user_data = _user_data(instance)
    for version in ("2009-04-04", LATEST):
        files[f"ec2/{version}/meta-data.json"] = _json(ec2_meta_data(instance, version))
        if user_data is not None:
            files[f"ec2/{version}/user-data"] = user_data
    return files


def openstack_meta_data(instance: Instance, version: str, random_seed: bytes | None = None) -> dict[str, Any]:
    """meta_data.json as of `version`, one of OPENSTACK_VERSIONS."""
    data: dict[str, Any] = {
        "uuid": instance.uuid,
        "hostname": instance.hostname,
        "name": instance.name,
        "launch_index": instance.launch_index,
        "availability_zone": instance.availability_zone,
    }
    if instance.metadata:
        data["meta"] = instance.metadata
    if instance.files:
        data["files"] = [{"path": path, "content_path": f"/content/{n:04}"} for n, path in enumerate(instance.files)]
    if instance.keypair is not None:
        key = instance.keypair
        data["public_keys"] = {key.name: key.public_key}
        data["keys"] = [{"name": key.name, "type": key.type, "data": key.public_key}]
    if version >= "2013-04-04" and random_seed is not None:
        data["random_seed"] = base64.b64encode(random_seed).decode()
    if version >= "2015-10-15":
        data["project_id"] = instance.project_id
    if version >= "2016-06-30":
        data["devices"] = [
            {"type": "nic", "bus": "none", "address": "none", "mac": port.mac, "tags": [instance.device_tags[port.mac]]}
            for port in instance.ports
            if port.mac in instance.device_tags
        ] + [
            {"type": "disk", "bus": "none", "address": "none", "serial": serial, "tags": [tag]}
            for serial, tag in (
                *((blank.serial, blank.tag) for blank in instance.blank_disks),
                *((volume.volume_id, volume.tag) for volume in instance.volumes),
            )
            if tag
        ]
    if version >= "2020-10-14":
        dedicated = numa.wanted(instance.flavor, instance.image_properties).dedicated
        data["dedicated_cpus"] = list(range(min(instance.flavor.vcpus, MOST_VCPUS))) if dedicated else []
    return data


def network_data(instance: Instance) -> dict[str, Any]:
    """Return network_data.json: one link for each port, one network for each address, and the name servers."""
    links, networks, resolvers = [], list[dict[str, Any]](), dict[str, None]()
    is_container = instance.image is not None and instance.image.disk_format == "root-tar"
    is_container |= instance.root_volume is not None and vm_mode(instance.image_properties) == CONTAINER
    for number, port in enumerate(instance.ports):
        # netplan matches an interface by its permanent MAC address, and the veth of a container has none.
        identity = {"name": f"eth{number}"} if is_container else {"ethernet_mac_address": port.mac}
        links.append({"id": port.tap, "vif_id": port.id, "type": "bridge", "mtu": port.mtu, **identity})
        for address in port.addresses:
            networks.append(_network(len(networks), port, address))
            resolvers.update(dict.fromkeys(address.dns))
    return {
        "links": links,
        "networks": networks,
        "services": [{"type": "dns", "address": resolver} for resolver in resolvers],
    }


def ec2_meta_data(instance: Instance, version: str) -> dict[str, Any]:
    """The EC2 meta-data directory as of `version`, one of EC2_VERSIONS: values are texts, sub-directories are
    mappings."""
    address = next((port.ip for port in instance.ports if port.ip), "")
    data: dict[str, Any] = {
        "ami-id": ec2_image_id(instance.image.id, "ami") if instance.image else "",
        "ami-launch-index": str(instance.launch_index),
        "ami-manifest-path": "FIXME",  # Nova's own word; tools compare it
        "hostname": instance.hostname,
        "instance-id": f"i-{instance.number:08x}",
        "local-ipv4": address,
        "reservation-id": instance.reservation_id,
        "security-groups": "\n".join(instance.security_groups),
    }
    if instance.keypair is not None:
        data["public-keys"] = {"0": {"openssh-key": instance.keypair.public_key}}
    if version >= "2007-01-19":
        data |= {"local-hostname": instance.hostname, "public-hostname": instance.hostname}
        data["public-ipv4"] = instance.public_ipv4
    if version >= "2007-08-29":
        data["instance-type"] = instance.flavor.name
    if version >= "2007-12-15":
        path = partial(device_path, bus=instance.devices.disk_bus)
        data["block-device-mapping"] = {"ami": path("vda").removeprefix("/dev/"), "root": path("vda")} | {
            f"ebs{number}": path(volume.device) for number, volume in enumerate(instance.volumes)
        }
        data["block-device-mapping"] |= {
            f"ephemeral{number}": path(one.device) for number, one in enumerate(instance.ephemeral_disks)
        } | {one.guest_format: path(one.device) for one in instance.blank_disks if one.is_swap}
        if instance.image and instance.image.kernel:
            data["kernel-id"] = ec2_image_id(instance.image.kernel.id, "aki")
        if instance.image and instance.image.ramdisk:
            data["ramdisk-id"] = ec2_image_id(instance.image.ramdisk.id, "ari")
    if version >= "2008-02-01":
        data["placement"] = {"availability-zone": instance.availability_zone}
    if version >= "2008-09-01":
        data["instance-action"] = "none"
    return data


def ec2_image_id(image_id: str, kind: str) -> str:
    """An EC2-shaped id for an image, the same everywhere and always: ami-xxxxxxxx."""
    return f"{kind}-{hashlib.sha256(image_id.encode()).hexdigest()[:8]}"


def listing(instance: Instance, files: Mapping[str, bytes], path: str) -> bytes | None:
    """What a directory of `tree` answers; None when `path` is no directory. Versions are named bare, other
    sub-directories end in "/", a key directory reads 0=<key name>, as OpenStack's clients expect."""
    path = path.strip("/")
    if path == "":
        return "\n".join(EC2_VERSIONS).encode()
    if path == "openstack":
        return "\n".join(OPENSTACK_VERSIONS).encode()
    below = {rest for name in files if (rest := name.removeprefix(f"{path}/")) != name}
    if not below:
        return None
    if path.endswith("/meta-data/public-keys") and instance.keypair is not None:
        return f"0={instance.keypair.name}".encode()
    names = {first + ("/" if slash else "") for first, slash, _ in (name.partition("/") for name in below)}
    return "\n".join(sorted(names)).encode()


def _identity_document(instance: Instance) -> dict[str, str]:
    """Return the document from which several AWS SDKs read the region. It is not signed."""
    data, options = ec2_meta_data(instance, LATEST), instance.metadata_options
    return {
        "accountId": options.account_id,
        "availabilityZone": instance.availability_zone,
        "imageId": data["ami-id"],
        "instanceId": data["instance-id"],
        "instanceType": data["instance-type"],
        "privateIp": data["local-ipv4"],
        "region": options.region,
        "version": "2017-09-30",
    }


def _network(index: int, port: Port, address: FixedIpv4 | FixedIpv6) -> dict[str, Any]:
    interface = ipaddress.ip_interface(f"{address.ip}/{address.prefix_length}")
    if isinstance(address, FixedIpv4):
        method, search = "dhcp" if address.dhcp else None, address.search
    else:
        method, search = address.mode, None
    return {
        "id": f"network{index}",
        "type": f"ipv{interface.version}_{method}" if method else f"ipv{interface.version}",
        "link": port.tap,
        "network_id": port.network_id,
        "ip_address": address.ip,
        "netmask": str(interface.netmask),
        "routes": _routes(port, address),
        "services": [{"type": "dns", "address": resolver} for resolver in address.dns],
        # Nova does not send these two keys. cloud-init 22 ignores "services" for a NIC that has a search domain.
        **({"dns_search": [search], "dns_nameservers": list(address.dns)} if search else {}),
    }


def _routes(port: Port, address: FixedIpv4 | FixedIpv6) -> list[dict[str, str]]:
    """Return the static routes of an address. They must not compete with the routes that DHCP gives the same NIC."""
    is_ipv4 = isinstance(address, FixedIpv4)
    if isinstance(address, FixedIpv4) and address.dhcp:
        return []
    routes = [(ipaddress.ip_network(one.destination, strict=False), one.nexthop) for one in address.routes]
    if is_ipv4 and any(isinstance(one, FixedIpv4) and one.dhcp for one in port.addresses):
        routes = [(to, via) for to, via in routes if to.prefixlen]
    elif address.gateway and all(to.prefixlen for to, _ in routes):
        routes.insert(0, (ipaddress.ip_network("0.0.0.0/0" if is_ipv4 else "::/0"), address.gateway))
    return [{"network": str(to.network_address), "netmask": str(to.netmask), "gateway": via} for to, via in routes]


def _user_data(instance: Instance) -> bytes | None:
    return _decoded(instance.user_data) if instance.user_data else None


def _decoded(text: str) -> bytes:
    try:
        return base64.b64decode(text)
    except ValueError:  # not base64, or not even ASCII
        return text.encode()  # checked at the API's edge; never keep a guest from its own words


def _flat(directory: Mapping[str, Any], above: str = "") -> dict[str, str]:
    found: dict[str, str] = {}
    for name, value in directory.items():
        if isinstance(value, Mapping):
            found |= _flat(value, f"{above}{name}/")
        else:
            found[above + name] = value
    return found


def _json(value: Any) -> bytes:
    return json.dumps(value).encode()
