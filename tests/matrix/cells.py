"""Combines the kinds of server, their equipment, the states and the operations into cells."""

from dataclasses import dataclass
from functools import cache
from itertools import combinations, product
from typing import NamedTuple

from nova0.host.virt import capabilities, driver_loader
from nova0.objects.capabilities import SOCKET
from nova0.objects.capabilities import Operation as Feature
from tests.matrix.operations import MIRRORS, ROWS
from tests.matrix.states import STATES


@dataclass(frozen=True)
class Kind:
    """A kind of server. Its image has the name of its key in KINDS."""

    driver: str
    is_application: bool = False

    def supports(self, feature):
        if feature == Feature.OCI_IMAGES:
            return self.is_application
        if feature == MIRRORS:
            return declared(self.driver).volume_kind == SOCKET
        return feature is None or feature in declared(self.driver).operations


KINDS = {"oci": Kind("lxc", is_application=True), "system": Kind("lxc"), "vm": Kind("libvirt")}
EQUIPMENT = ("equipped", "bare")  # An equipped server has a volume, a share and a snapshot.


@cache
def declared(driver):
    return capabilities.of(driver_loader.find(driver, "matrix"))


class Cell(NamedTuple):
    kind: str
    equipment: str
    state: str
    operation: str

    def __str__(self):
        return "/".join(self)

    def pairs(self):
        return set(combinations(enumerate(self), 2))

    def is_supported(self):
        return all(KINDS[self.kind].supports(step.needs) for step in ROWS[self.operation].steps)


@cache
def every():
    """Return all cells, in an order that lets neighbours use the same server."""
    return [
        cell
        for cell in map(Cell._make, product(KINDS, EQUIPMENT, STATES, ROWS))
        if cell.equipment == "equipped"
        or not (STATES[cell.state].needs_equipment or ROWS[cell.operation].needs_equipment)
    ]


@cache
def pairwise():
    """Return few cells that contain every pair of values.

    Each pair of a state and an operation gets a server that supports the operation. That is a virtual machine only if
    no container can do it, or if the machine needs the cell for one of its own pairs.
    """
    missing, chosen, by_pair = {pair for cell in every() for pair in cell.pairs()}, set(), {}
    for cell in every():
        by_pair.setdefault((cell.state, cell.operation), []).append(cell)

    def take(candidates, key):
        chosen.add(cell := max(candidates, key=key))
        missing.difference_update(cell.pairs())

    def worth(cell):
        is_usual = cell.kind == ("oci" if cell.state == "crashing" or len(chosen) % 2 else "system")
        return cell.is_supported(), len(cell.pairs() & missing), cell.kind != "vm", is_usual

    # The running server comes last, so that the other states get most of the bare servers and virtual machines.
    for number, operation in enumerate(ROWS):
        states = [name for name in STATES if name not in ("running", "crashing")]
        for state in (*states[number % len(states) :], *states[: number % len(states)], "crashing", "running"):
            take(by_pair[state, operation], worth)
    while missing:
        pair = min(missing)
        take([cell for cell in every() if all(cell[axis] == value for axis, value in pair)], worth)
    return [cell for cell in every() if cell in chosen]
