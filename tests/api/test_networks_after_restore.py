"""A store that was put back has lower revisions than its hosts have applied, and lacks what was made since."""

from __future__ import annotations

from network_requests import make_inside

from nova0.controller.db.network_tables import NetworkRow


def test_a_host_goes_back_with_its_store_but_not_before_that_is_accepted(cloud, compute, monkeypatch):
    networks, network, given = compute.host.networks, make_inside(cloud.demo, "10.3.0.0/24")[0], []
    compute.boot("kept", networks=[{"uuid": network["id"]}])
    monkeypatch.setattr(networks.driver, "run_vpns", lambda vpns: given.append(vpns) or [])
    networks.refresh()
    later = networks.carried()[network["id"]]
    with monkeypatch.context() as patch:
        patch.setattr(networks, "store_mismatch", lambda: "a restored older copy?", raising=False)
        cloud.store.write(lambda: NetworkRow.change({"id": network["id"]}, revision=1))
        given.clear()
        networks.vpns_wanted = True  # as its audit does
        networks.refresh()
        assert networks.carried()[network["id"]] == later > 1
        assert given == [], "a VPN that was made since would lose its key"
    networks.refresh()
    assert networks.carried()[network["id"]] == 1 and given
