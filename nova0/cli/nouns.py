"""Declares the nouns of `nova0 NOUN VERB`. The help, the suggestions and the completion are derived from them."""

from __future__ import annotations

from typing import NamedTuple


class Noun(NamedTuple):
    """A kind of resource. Its verbs are the files NAME_VERB.py in `commands`, and its `list` defines the columns."""

    name: str
    summary: str = ""  # A noun that is also a command has that command's help instead.
    other_names: tuple[str, ...] = ()  # Users of other tools try these words.
    collection: tuple[str, str, str] | None = None  # This service, path and key list the names for completion.


# The help shows them in this order.
NOUNS = (
    Noun("server", "Manage servers", ("instance", "vm", "container"), collection=("compute", "/servers", "servers")),
    Noun("snapshot", collection=("block-storage", "/snapshots", "snapshots")),
    Noun("image", "Manage images"),
    Noun("volume", "Manage volumes", ("storage", "disk"), collection=("block-storage", "/volumes", "volumes")),
    Noun("network", collection=("network", "/networks", "networks")),
    Noun(
        "balancer",
        "Manage load balancers",
        ("loadbalancer", "load-balancer", "lb"),
        collection=("load-balancer", "/loadbalancers", "loadbalancers"),
    ),
    Noun("dns", "Manage DNS zones and records", ("zone", "recordset", "record")),
    Noun("flavor", collection=("compute", "/flavors", "flavors")),
    Noun("profile", "Store options for new servers", collection=("nova0", "/profiles", "profiles")),
    Noun("share", "Share host directories and devices with servers"),
    Noun("backup", collection=("block-storage", "/backups", "backups")),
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
    Noun("addon", "Manage optional services, such as Heat"),
    Noun("alert", "Send messages when something fails", ("notification", "notify", "webhook")),
    Noun("firewall", "Manage the security group rules of servers", ("security-group", "secgroup", "security", "sg")),
    Noun(
        "secret", "Store passwords, keys and certificates", collection=("key-manager", "/secrets?limit=100", "secrets")
    ),
)
