import re
from contextlib import contextmanager

from tests.contract.example import Rest, unique
from tests.contract.lab import moved_away


def id_of(reference):
    return reference.rpartition("/")[2]


class Container(Rest):
    def create(self, tenant, prepared):
        return id_of(tenant.call("POST", self.path, prepared)[f"{self.key}_ref"])

    def describe(self, tenant, id):
        text = tenant.request("GET", f"{self.path}/{id}").text
        return re.sub('http[^"]*/v1/', "", text), tenant.call("GET", f"{self.path}/{id}/acl")

    read = describe

    def list(self, tenant):
        return {id_of(one[f"{self.key}_ref"]) for one in tenant.call("GET", f"{self.path}?limit=100")[f"{self.key}s"]}

    def update(self, tenant, id):
        tenant.call("PATCH", f"{self.path}/{id}/acl", {"read": {"project-access": True}})


class Secret(Container):
    def read(self, tenant, id):
        return self.describe(tenant, id), tenant.request("GET", f"{self.path}/{id}/payload").content


EXAMPLES = {
    "secrets": Secret(
        "/key-manager/v1/secrets", "secret", lambda tenant: {"payload": unique(), "payload_content_type": "text/plain"}
    ),
    "secret containers": Container(
        "/key-manager/v1/containers",
        "container",
        lambda tenant: {"type": "generic", "secret_refs": [{"name": "a", "secret_ref": tenant.need("secrets")}]},
    ),
}


@contextmanager
def lost_key(lab):
    lab.tenant().need("secrets")
    with moved_away(lab.controller.state / "volume.kek"):
        yield "secrets are locked"


FAULTS = {"master_key": lost_key}
