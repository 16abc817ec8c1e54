"""Declares the nouns of `nova0 NOUN VERB` and their APIs, for the help, the suggestions, completion and look-up.

`nova0 --help` imports this module, so it must not import the API client.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Protocol

from nova0.cli import near
from nova0.cli.failure import Failure


class Client(Protocol):
    """Is the part of `Cloud` that a look-up needs."""

    is_admin: bool
    project_id: str

    def pages(self, service: str, path: str, key: str, **query: Any) -> Iterator[dict[str, Any]]: ...


class Api(NamedTuple):
    """The paths of a service that the catalog does not provide."""

    version_path: str = ""  # The client appends this to the URL in the catalog.
    cell_path: str = ""  # A cell serves the API at this path below /cells/NAME.


# The keys are service types. A service needs no entry if its URL in the catalog is sufficient.
APIS = {
    "identity": Api("/v3"),
    "image": Api("/v2"),
    "network": Api("/v2.0", cell_path="/network"),
    "block-storage": Api(cell_path="/volume/v3"),
    "load-balancer": Api("/v2/lbaas", cell_path="/load-balancer"),
    "dns": Api("/v2"),
    "key-manager": Api("/v1"),
}


class Noun(NamedTuple):
    """A kind of resource. Its verbs are the files NAME_VERB.py in `commands`, and its `list` defines the columns."""

    name: str
    summary: str = ""  # A noun that is also a command has that command's help instead.
    other_names: tuple[str, ...] = ()  # Users of other tools try these words.
    collection: tuple[str, str, str] | None = None  # This service, path and key list the names and IDs.
    has_details: bool = False  # `find` reads PATH/detail, because commands need more than the name and the ID.
    project_filter: str = ""  # This query parameter selects a project. Without it, PROJECT/NAME is not supported.

    def find(self, cloud: Client, name: str, **filters: str) -> dict[str, Any]:
        """Return the resource with this name, ID or PROJECT/NAME. Raise Failure unless exactly one matches."""
        assert self.collection is not None
        service, path, key = self.collection
        path = f"{path}/detail" if self.has_details else path
        listed = list(cloud.pages(service, path, key, **filters))
        is_unknown = all(one["name"] != name for one in listed)
        if is_unknown and self.project_filter and (qualified := split_project(cloud, name)):
            filters |= {"all_tenants": "true"} if service in ("compute", "block-storage") else {}
            filters[self.project_filter], name = qualified
            listed = list(cloud.pages(service, path, key, **filters))
        return chosen(listed, name, self.name)


def project_names(admin: Client) -> dict[str, str]:
    """Return the name of every project by its ID."""
    return {one["id"]: one["name"] for one in admin.pages("identity", "/projects", "projects")}


def project_column(cloud: Client, owners: Sequence[str | None]) -> list[list[str]]:
    """Return the title and each row's cell of a column PROJECT, as lists to append to the rows.

    The lists are empty unless an administrator lists the resources of other projects.
    """
    if not cloud.is_admin or set(owners) <= {cloud.project_id, None, ""}:
        return [[] for _ in range(len(owners) + 1)]
    names = project_names(cloud)
    return [["PROJECT"], *([names.get(id, id) if id else "-"] for id in owners)]


def split_project(cloud: Client, text: str) -> tuple[str, str] | None:
    """Return the project's ID and the name in an administrator's PROJECT/NAME, or None if no project matches.

    Both parts may contain slashes. Try this only if no resource has the whole text as its name.
    """
    if "/" not in text or not cloud.is_admin:
        return None
    found = [
        (id, text.removeprefix(f"{word}/"))
        for id, name in project_names(cloud).items()
        for word in (id, name)
        if text.startswith(f"{word}/")
    ]
    if len(found) > 1:
        raise Failure(f"{text!r} fits {len(found)} projects: use the project's ID ({', '.join(id for id, _ in found)})")
    return found[0] if found else None


def chosen(items: list[dict[str, Any]], name: str, kind: str) -> dict[str, Any]:
    """Return the item with this name or ID, or the image with this digest. Raise Failure unless exactly one matches."""
    same = [item for item in items if name in (item["id"], item["name"])]
    if not same and kind == "image" and len(name) >= 12:
        from nova0.objects.oci import DIGEST_PROPERTY

        prefix = f"sha256:{name.removeprefix('sha256:')}"
        same = [item for item in items if item.get(DIGEST_PROPERTY, "").startswith(prefix)]
    if not same:
        raise Failure(f"no {kind} {name!r}: {near.instead(name, [item['name'] for item in items])}")
    if len(same) > 1:
        raise Failure(f"{len(same)} {kind}s are named {name!r}: use the ID")
    return same[0]


SERVER = Noun(
    "server",
    "Manage servers",
    ("instance", "vm", "container"),
    ("compute", "/servers", "servers"),
    project_filter="project_id",
)
SNAPSHOT = Noun(
    "snapshot", collection=("block-storage", "/snapshots", "snapshots"), has_details=True, project_filter="project_id"
)
IMAGE = Noun("image", "Manage images", collection=("image", "/images", "images"), project_filter="owner")
VOLUME = Noun(
    "volume",
    "Manage volumes",
    ("storage", "disk"),
    ("block-storage", "/volumes", "volumes"),
    has_details=True,
    project_filter="project_id",
)
NETWORK = Noun("network", collection=("network", "/networks", "networks"), project_filter="project_id")
FLAVOR = Noun("flavor", collection=("compute", "/flavors", "flavors"))
PROFILE = Noun("profile", "Store options for new servers", collection=("nova0", "/profiles", "profiles"))
BACKUP = Noun(
    "backup", collection=("block-storage", "/backups", "backups"), has_details=True, project_filter="project_id"
)
PROJECT = Noun("project", collection=("identity", "/projects", "projects"))  # It has no verbs, so NOUNS omits it.

# The help shows them in this order.
NOUNS = (
    SERVER,
    SNAPSHOT,
    IMAGE,
    Noun("registry", "Allow the controller to pull OCI images"),
    VOLUME,
    NETWORK,
    Noun(
        "balancer",
        "Manage load balancers",
        ("loadbalancer", "load-balancer", "lb"),
        collection=("load-balancer", "/loadbalancers", "loadbalancers"),
    ),
    Noun("dns", "Manage DNS zones and records", ("zone", "recordset", "record")),
    FLAVOR,
    PROFILE,
    Noun("share", "Share host directories and devices with servers"),
    BACKUP,
    Noun("backup-plan"),
    Noun("vpn"),
    Noun("cert"),
    Noun("host", "Manage compute hosts"),
    Noun("baremetal", "Manage bare-metal nodes"),
    Noun("agent", "Inspect the agents of the cluster, or run one"),
    Noun("controller", "Inspect the controllers"),
    Noun("guest", "Inspect the guests on this machine"),
    Noun("cell", "Link other clouds below this one"),
    Noun("class", "Manage the users and projects of a class"),
    Noun("operation", "Follow or cancel long operations, such as a drain"),
    Noun("operator", "Manage operator keys, which grant access to every host"),
    Noun("sso", "Manage identity providers for single sign-on"),
    Noun("sso-rule", "Give roles to the groups of identity providers"),
    Noun("ldap", "Use the accounts of an LDAP directory"),
    Noun("addon", "Manage optional services, such as Heat and Ceph"),
    Noun("ceph", "Manage the replicated storage of the Ceph add-on"),
    Noun("alert", "Send messages when something fails", ("notification", "notify", "webhook")),
    Noun("firewall", "Manage the security group rules of servers", ("security-group", "secgroup", "security", "sg")),
    Noun(
        "secret", "Store passwords, keys and certificates", collection=("key-manager", "/secrets?limit=100", "secrets")
    ),
)
