"""Certificates by themselves: whom a node believes that has heard of a change."""

from __future__ import annotations

import pytest

from nova0.mesh.errors import JoinRefused
from nova0.mesh.trust import keys
from nova0.mesh.trust.certificate import FORMAT, Chain, Roots, SignerSet, issue, sign, verify


def test_a_signer_that_was_dropped_is_not_believed_for_showing_the_set_from_before(tmp_path):
    """threat: a stolen signer's key, with the root's word from when it still counted."""
    root, stolen, present = (keys.new_signing_key(tmp_path / name) for name in ("root", "stolen", "present"))
    cluster = keys.public_of(root)

    def signers(generation, *those):
        made = SignerSet(FORMAT, cluster, generation, [keys.public_of(one) for one in those])
        return made, sign(root, "signers", made)

    (before, shown), (after, _) = signers(1, stolen), signers(2, present)
    chain = Chain(issue(stolen, cluster, "lab1", ("controller",), bytes(range(32))), shown)
    assert verify(chain, Roots((cluster,)), before)[0].host == "lab1"
    with pytest.raises(JoinRefused, match="signer was revoked"):
        verify(chain, Roots((cluster,)), after)
