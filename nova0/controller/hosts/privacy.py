"""Removes the names and the capacity of hosts from messages for tenants. Call these functions in a transaction.

Do not apply them to a message that quotes the request, because a tenant could then test guesses of host names.
"""

from __future__ import annotations

import re

from nova0.controller.context import RequestContext
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE

_FACT = "machine:"
_NAMES = "SELECT host FROM host UNION SELECT substr(name, 9) FROM fact WHERE substr(name, 1, 8) = ?"
# Clients search for "No valid host was found", so it counts as one word and stays even if a host is named "host".
# The same applies to the command for ratios, whose host and figures are replaced first.
_RATIOS = re.compile(r"`nova0 host ratios [^ `]+((?: --[a-z]+ [-+0-9.e]+)+)`")
_WORD = re.compile(
    r"No valid host was found|`nova0 host ratios HOST(?: --(?:cpu|memory|disk) RATIO)+`"
    r"|[A-Za-z0-9_](?:[A-Za-z0-9_.-]*[A-Za-z0-9_])?"
)
_CAPACITY = re.compile(
    r", \(a host\) has [-+0-9.e]+|\(a host\) has [0-9]+ servers[^,]*, "
    r"|, \(a host\) (?:allows|gives) [0-9]+ to [0-9]+ in steps of [0-9]+"  # Older stored faults say "gives".
    r"|: \S+ vCPUs, \S+ MiB and \S+ GiB are free"
)
_PREFIX = re.compile(r"(?:^|(?<=: ))\(a host\): ")  # A host begins its error messages with its name.


def remember(machine: str) -> None:
    """Record the name of a machine that is not in the host table: a controller, or a host that is being removed."""
    FactRow.put(name=_FACT + machine, value=True)


def machine_names() -> set[str]:
    """Return the names of all present and former machines of the cloud."""
    return {name for (name,) in DATABASE.rows(_NAMES, (_FACT,))}


def redact(text: str, names: set[str]) -> str:
    """Return the text without these names and without the scheduler's remarks on those hosts' capacity."""
    text = _RATIOS.sub(lambda found: f"`nova0 host ratios HOST{re.sub(' [0-9][^ ]*', ' RATIO', found[1])}`", text)
    text = _CAPACITY.sub("", _WORD.sub(lambda word: "(a host)" if word[0] in names else word[0], text))
    return _PREFIX.sub("", text)


def for_caller(context: RequestContext, text: str) -> str:
    """Return the text unchanged for an administrator, and redacted for everybody else."""
    return text if context.is_admin or not text else redact(text, machine_names())
