"""What this machine is called in its cluster: checked before anything is written, kept from the first start on."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from nova0.cli.failure import Failure
from nova0.cli.machine.role import Role


def refuse_bad(given: str | None, conf: Any) -> None:
    """A name that cannot be one, whether it was said, set, or is the machine's own. Raises Failure."""
    from nova0.mesh.trust import names
    from nova0.processes import node_options

    if given is not None and (why := names.fault(given)):
        raise Failure(f"--host: {why}", code=2)
    if given is None and conf.host is not None and (why := names.fault(conf.host)):
        raise Failure(f"the option `host`: {why}", code=2)
    if given is None and conf.host is None and (why := names.fault(node_options.wanted_name())):
        raise Failure(f"this machine's hostname is not valid in a cluster: {why}: use --host NAME")


def settle(given: str | None, role: Role, state_path: Path, conf: Any) -> str:
    """The name, once the role is known: that of its certificate where it has one, and it is said where the machine is
    called otherwise by now. Raises Failure."""
    from nova0.mesh.trust import names
    from nova0.mesh.trust.identity import joined_as
    from nova0.processes import node_options

    stored = role.environment.get("NOVA0_HOST")
    joined = joined_as(state_path / "mesh")
    if not joined:
        wanted = given or stored or node_options.wanted_name()
        if why := names.fault(wanted):
            raise Failure(why)
        return wanted
    if why := names.fault(joined):
        purge = "nova0 leave --purge" if "controller" not in role.runs else "nova0 destroy --purge"
        raise Failure(f"this machine joined its cluster with an invalid name: {why}. `{purge}` empties {state_path}")
    if given is not None and given != joined:
        raise Failure(f"this machine joined its cluster as {joined} and cannot be renamed: omit --host {given}", code=2)
    called = conf.host or stored or node_options.wanted_name()
    if called != joined:
        print(
            f"nova0: the hostname is now {called}, but this machine's name in the cluster remains {joined}",
            file=sys.stderr,
        )
    return joined
