"""What hosts reported of themselves, as this controller's store has it, else what this host says: one that cannot be
read takes out its host, and what a host cannot mend by itself waits for a person."""

from __future__ import annotations

import msgspec

from nova0.cli.failure import Failure
from nova0.drivers.findings import WARNING, Finding, Look

MOST = 8  # troubles of one host that are shown


def check(look: Look) -> list[Finding]:
    """Where no store is, or none that this user may read, of this machine alone."""
    from nova0.cli.store import access
    from nova0.objects.host import HostState

    try:
        with access.snapshot(look.state_path) as store:
            rows = store.rows("SELECT host, state FROM host ORDER BY host")
    except (Failure, OSError):
        rows = _own(look)
    found = []
    for host, state in rows:
        try:
            host_state = msgspec.json.decode(state, type=HostState)
            found += [
                Finding("guests", WARNING, f"{host}: {one.what}", one.remedy) for one in host_state.troubles[:MOST]
            ]
            if more := host_state.troubles[MOST:]:
                found.append(Finding("guests", WARNING, f"{host}: {len(more)} more like these", "see its log"))
        except (msgspec.MsgspecError, ValueError, TypeError) as error:
            remedy = f"mend what {host} reports (see its log), and it comes back; gone for good: nova0 evict {host}"
            what = f"{host}: its report cannot be read ({error}): no server goes there"
            found.append(Finding("hosts", WARNING, what, remedy))
    return found


def _own(look: Look) -> list[tuple[str, bytes]]:
    """This host and its state, as its process says; nothing where none runs."""
    from nova0.mesh import local_client
    from nova0.mesh.errors import MeshError

    try:
        with local_client.connect(str(look.state_path / "run/mesh-host.sock")) as node:
            host = node.members()[0]["host"]
            return [(host, msgspec.json.encode(node.call(f"compute@{host}", "host_state")))]
    except MeshError:
        return []
