"""Frees the ID of a deleted server for a server that returns to this cloud."""

from __future__ import annotations

from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow, PastInstanceRow
from nova0.objects.fields import STRIDE


def release_id(server_id: str) -> dict[str, int]:
    """Give the record of a deleted server another ID, and return the generations at which the new server continues.

    Call it inside a transaction. The record stays for usage reports, and the action history stays with the ID.
    """
    generation = cell_generation = 0
    if row := InstanceRow.one("uuid", server_id):
        InstanceRow.change({"uuid": server_id}, metadata={}, tags=[])  # Their join tables refer to the ID.
        InstanceRow.change({"uuid": server_id}, uuid=new_id())
        generation, cell_generation = row.generation, row.cell_generation
    if past := PastInstanceRow.one("uuid", server_id):
        PastInstanceRow.change({"uuid": server_id}, uuid=new_id())
        generation = max(generation, past.generation)
    return {"generation": (generation // STRIDE + 1) * STRIDE if generation else 1, "cell_generation": cell_generation}
