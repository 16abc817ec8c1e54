"""The Load Balancer API checks who owns a load balancer before it reads the secrets of a request."""

from tests.operations import balancers

api, admin = balancers.api, balancers.admin


def test_another_project_is_refused_whatever_secret_it_names(api, admin):
    other = admin.create()
    secret, listener_id = {"default_tls_container_ref": "missing"}, other["listeners"][0]["id"]
    api.refused(403, "another project", "POST", "listeners", listener=secret | {"loadbalancer_id": other["id"]})
    api.refused(403, "another project", "PUT", f"listeners/{listener_id}", listener=secret)
    api.refused(403, "another project", "POST", "pools", pool={"listener_id": listener_id, "tls_container_ref": "x"})
