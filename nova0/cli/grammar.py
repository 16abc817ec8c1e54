"""Defines the spellings of `nova0 NOUN VERB` that have no file in `commands`, and suggests commands."""

from __future__ import annotations

from collections.abc import Collection

from nova0.cli import near, nouns

Words = tuple[str, ...]

NOUNS = [noun.name for noun in nouns.NOUNS]
SYNONYMS = {"create": "add", "add": "create", "delete": "rm", "rm": "delete", "list": "ls"}
_SERVER_VERBS = "show rename copy start stop restart resize rebuild migrate rescue unrescue shelve unshelve expire"
_ALIASES = {
    "server list": "ps",
    "server create": "launch",
    "server delete": "rm",
    **{
        f"server {verb}": verb
        for verb in (
            *_SERVER_VERBS.split(),
            "lock",
            "unlock",
            "tag",
            "untag",
            "set",
            "update",
            "replicate",
            "start-order",
            "import",
            "export",
        )
    },
    **{f"{noun} list": noun for noun in ("network", "flavor", "backup-plan", "cert")},
    **{f"{noun} list": f"{noun}s" for noun in ("host", "agent", "controller", "guest", "volume backup")},
    **{f"host {verb}": verb for verb in ("drain", "undrain", "fence", "evict", "token")},
    **{f"baremetal {verb}": f"node {verb}" for verb in ("list", "add", "rm", "build", "wipe")},
    "agent describe": "agents describe",
    "agent tasks": "agents tasks",
    "backup create": "backup",
    "backup restore": "restore",
    "ceph list": "ceph status",
    "guest release": "guests release",
    "host evacuate": "evacuate-host",
    "host rekey": "node rekey",
    **{f"ldap {verb}": f"sso {verb}" for verb in ("list", "show", "set", "check", "rm")},
    "network trace": "net trace",
    "volume backup create": "volume backup",
    "volume snapshot create": "volume snapshot",
}
ALIASES = {tuple(alias.split()): tuple(command.split()) for alias, command in _ALIASES.items()}
_OTHER_TOOLS = {  # Users of other tools try the words on the right.
    **{noun.name: noun.other_names for noun in nouns.NOUNS},
    "copy": ("clone",),
    "cp": ("file", "push", "pull", "scp"),
    "launch": ("create", "add", "boot", "run", "new"),
    "migrate": ("move",),
    "quota": ("limit", "limits"),
    "rename": ("mv",),
    "restart": ("reboot",),
    "rm": ("remove", "del", "terminate"),
    "set": ("edit", "env"),
    "show": ("info", "inspect", "get"),
    "start": ("resume", "unpause"),
    "stop": ("shutdown", "halt", "poweroff"),
}
_OPENSTACK_VERBS = ("pause", "suspend")


def spellings(commands: Collection[Words], *, synonyms: bool = True) -> dict[Words, Words]:
    """Map every spelling of these commands, including their own names, to the command that it runs."""
    found = {alias: command for alias, command in ALIASES.items() if command in commands}
    found |= {command: command for command in commands}
    if not synonyms:
        return found
    return {(*words[:-1], SYNONYMS[words[-1]]): one for words, one in found.items() if words[-1] in SYNONYMS} | found


def suggestion(prog: str, wrong: str, choices: Collection[str], commands: Collection[Words]) -> str:
    """Return the command that an unknown word after `prog` probably means, or "". Meaning counts before spelling."""
    if wrong in _OPENSTACK_VERBS and prog in ("nova0", "nova0 server"):
        return f"openstack server {wrong}"
    if (wrong.removesuffix("s"), "list") in commands:
        return f"{prog} {wrong.removesuffix('s')} list"
    if wrong == "rollback" and ("snapshot", "restore") in commands:
        return f"{prog} snapshot restore"
    meant = [word for word, others in _OTHER_TOOLS.items() if wrong in others and word in choices]
    meant += [f"{noun} {wrong}" for noun in NOUNS if (noun, wrong) in commands]
    close = meant[0] if meant else near.nearest(wrong, choices)
    return f"{prog} {close}" if close else ""
