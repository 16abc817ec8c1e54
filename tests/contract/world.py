"""A cloud and a model of it, for the random test.

The model is a history of states. A state maps (project, kind, ID) to a resource's content. After the cloud has returned
to an earlier moment, each resource must have a content that it had at or after that moment, where absence counts too.
"""

import json
import time
from collections import Counter
from contextlib import suppress

import gevent
import requests
from botocore.exceptions import BotoCoreError

from nova0.controller.db.operation_tables import UNFINISHED
from nova0.controller.ec2 import kinds
from tests.contract.declared import example
from tests.contract.example import unique
from tests.contract.lab import IDENTITY, refusal
from tests.faults.writers import copied_until
from tests.waiting import wait_until

# The model records this attribute of each kind.
CONTENT = {"servers": "id", "volumes": "size", "images": "data", "notes": "text", "routers": "name"}
SETTLED = {"servers": ("ACTIVE",), "volumes": ("available", "in-use"), "images": ("active", "queued")}
PROJECTS, MAX_OF_A_KIND = 3, 3


class World:
    def __init__(self, lab):
        self.lab, self.history, self.counts = lab, [(0.0, {})], Counter()
        self.tenants, self.backed_up_at = {}, None  # A purged tenant stays known, because a restore can revive it.
        self.settled = {}  # This is the last state whose operations are known to have finished.
        self.image = example("images").create(lab.admin, {"name": "base", "visibility": "public"})
        self.add_standby()

    @property
    def state(self):
        return self.history[-1][1]

    def record(self, changes):
        self.history.append(
            (time.monotonic(), {key: value for key, value in (self.state | changes).items() if value is not None})
        )

    def live_tenants(self):
        return [one for id, one in self.tenants.items() if (id, "project", id) in self.state]

    def tenant(self, number):
        while len(self.live_tenants()) < PROJECTS:
            new = self.lab.tenant()
            new.aws.s3.create_bucket(Bucket=new.project)
            self.tenants[new.project_id] = new
            self.record({(new.project_id, "project", new.project_id): True})
            self.put_object(new, "first", new.project.encode())  # The random calls may leave a bucket empty.
        return self.live_tenants()[number % PROJECTS]

    def ids(self, tenant, kind):
        return [key[2] for key in self.state if key[:2] == (tenant.project_id, kind)]

    # Calls of the users

    def create(self, tenant, kind, by_ec2=False):
        one, before = example(kind), example(kind).list(tenant)
        if len(self.ids(tenant, kind)) >= MAX_OF_A_KIND:
            return self.delete(tenant, kind, by_ec2)
        if by_ec2 and kind == "servers":
            [image] = tenant.aws.ec2.describe_images(Filters=[{"Name": "name", "Values": ["base"]}])["Images"]
            tenant.aws.ec2.run_instances(ImageId=image["ImageId"], InstanceType="m1.nano", MinCount=1, MaxCount=1)
        elif by_ec2 and kind == "volumes":
            tenant.aws.ec2.create_volume(Size=2, AvailabilityZone="us-east-1a")
        elif kind == "servers":
            one.create(tenant, {"name": unique(), "imageRef": self.image, "flavorRef": "42", "networks": "none"})
        else:
            one.create(tenant, prepared := one.prepare(tenant))
        [id] = one.list(tenant) - before
        content = one.read(tenant, id)[CONTENT[kind]]
        assert kind != "images" or content == prepared["name"].encode() * 200
        self.record({(tenant.project_id, kind, id): content})

    def delete(self, tenant, kind, by_ec2=False):
        for id in self.ids(tenant, kind)[:1]:
            if by_ec2 and kind == "volumes" and not example(kind).read(tenant, id)["attachments"]:
                tenant.aws.ec2.delete_volume(VolumeId=kinds.VOLUME.id_of(id))
            else:
                self.remove(tenant, kind, id)
            self.record({(tenant.project_id, kind, id): None})

    def remove(self, tenant, kind, id):
        for attachment in example(kind).read(tenant, id)["attachments"] if kind == "volumes" else ():
            tenant.call("DELETE", f"/v2.1/servers/{attachment['server_id']}/os-volume_attachments/{id}")
            example(kind).wait(tenant, id)
        example(kind).delete(tenant, id)

    def attach(self, tenant):
        free = [id for id in self.ids(tenant, "volumes") if not example("volumes").read(tenant, id)["attachments"]]
        for server, volume in list(zip(self.ids(tenant, "servers"), free, strict=False))[:1]:
            tenant.call(
                "POST", f"/v2.1/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}
            )

    def put_object(self, tenant, key, data):
        if data is None:
            tenant.aws.s3.delete_object(Bucket=tenant.project, Key=key)
        else:
            tenant.aws.s3.put_object(Bucket=tenant.project, Key=key, Body=data, ServerSideEncryption="AES256")
        self.record({(tenant.project_id, "objects", key): data})

    # Events

    def kill(self, tenant, kind, delay_s):
        """Kill the controller during a creation or deletion, which may then take effect without an acknowledgement."""
        before, is_finished = self.ids(tenant, kind), []

        def call():
            with suppress(requests.RequestException, BotoCoreError):
                is_finished.append(self.create(tenant, kind))

        pending = gevent.spawn(call)
        gevent.sleep(delay_s)  # This selects the moment of the kill.
        self.lab.controller.kill()
        pending.get()
        self.restart()
        found = self.observe(tenant)
        changed = set(before) ^ {key[2] for key in found if key[1] == kind}
        if changed and not is_finished:
            [id] = changed
            assert id == before[0] if len(before) >= MAX_OF_A_KIND else id not in before
            self.record({(tenant.project_id, kind, id): found.get((tenant.project_id, kind, id))})

    def restart(self):
        self.lab.controller.run("up", "--daemon")
        self.lab.wait_for_host()

    def purge(self, tenant, is_killed):
        operation = self.lab.begin("purge", tenant)
        self.record({key: None for key in self.state if key[0] == tenant.project_id})
        if is_killed:
            self.lab.controller.kill()
            self.restart()
        self.lab.finish(operation)
        assert self.lab.rows(tenant) == set()

    def back_up(self):
        self.backed_up_at = time.monotonic()
        self.lab.controller.run("backup", "--all", str(self.lab.folder / "backups"))

    def restore(self):
        done = self.lab.controller.json("restore", str(self.lab.folder / "backups"), "--yes")
        assert done["missing_data"] == [] and f"nova0 standby add {self.standby.name}" in done["next"]
        self.recover(self.backed_up_at)
        self.prepare_standby()

    def promote(self):
        self.lab.controller.kill()
        lost = f"{self.lab.controller.name}/controller", "down"
        wait_until(lambda: lost in [(one["node"], one["status"]) for one in self.standby.ask("members", "host")])
        moment = copied_until(self.standby)
        self.standby.run("standby", "promote", "--yes")
        self.standby.run("evict", self.lab.controller.name, "--yes")  # Otherwise each comparison would wait for it.
        self.lab.controller = self.standby
        self.recover(moment)
        self.add_standby()

    def add_standby(self):
        self.standby = self.lab.machine(f"lab{len(self.lab.machines) + 1}")
        self.standby.join(self.lab.controller.run("token").stdout)
        self.prepare_standby()

    def prepare_standby(self):
        """Keep disks off the machines that will be lost, and wait for a copy of the current database."""
        for name in {self.standby.name, self.lab.controller.name} - {"lab1"}:
            wait_until(
                lambda name=name: not refusal(self.lab.admin.call, "POST", "/nova0/v1/operations/drain", {"host": name})
            )
        self.lab.controller.run("standby", "add", self.standby.name)
        moment = time.monotonic()
        wait_until(
            lambda: (
                self.standby.ask("replica.status", "host")["age_s"] is not None and copied_until(self.standby) > moment
            )
        )

    def recover(self, moment):
        """Do what the manual tells an operator after a return to `moment`, and compare the cloud with the history."""
        lab, latest, built = self.lab, self.state, self.settled
        lab.wait_for_host()

        def accept():
            differences[:] = lab.controller.json("store", "accept", "--adopt")["differences"]
            return not self.operations() and not any(one["state"] == "busy" for one in differences)

        differences = []
        wait_until(accept, lambda: (differences, self.operations()))
        for kind in ("server", "volume"):
            for one in differences:
                if (one["kind"], one["state"]) == (kind, "missing"):
                    assert not any(key[2] == one["id"] for key in latest), f"{one} was never deleted"
                    assert (
                        error := refusal(self.remove, lab.admin, f"{kind}s", one["id"])
                    ) is None or error.status == 404, error
            self.settle()
        if any("repeat this command" in one["error"] for one in differences):  # A deleted server had its address.
            wait_until(accept)
        found, projects = {}, {one["id"] for one in lab.admin.call("GET", f"{IDENTITY}/projects")["projects"]}
        for id in projects & self.tenants.keys():
            tenant = self.tenants[id]
            if refusal(example("buckets").read, tenant, tenant.project):  # It was purged, or is incomplete.
                lab.finish(lab.begin("purge", tenant))
            else:
                found |= self.observe(tenant)
        first = max(number for number, (at, _) in enumerate(self.history) if at <= moment)
        states = [state for _, state in self.history[first:]]
        for key in {*found, *states[0]}:
            assert found.get(key) in [state.get(key) for state in states], f"{key} is lost or has another content"
        for key in latest.keys() & built:  # A request that has reached neither a host nor the copy is within the lag.
            if key[1] in ("servers", "volumes") and (key[0], "project", key[0]) in found:
                assert key in found, f"{key} was not adopted: {differences}"
        self.history.append((time.monotonic(), found))

    # Checks

    def operations(self):
        return self.lab.sql(f"SELECT kind, subject, step, error FROM operation WHERE state IN {UNFINISHED}")

    def settle(self):
        wait_until(lambda: not self.operations(), self.operations)
        self.settled = self.state

    def observe(self, tenant):
        """Read everything that a project lists, and verify that it is usable and that the usage is right."""
        self.settle()
        project, shown = tenant.project_id, {}
        for kind in CONTENT:
            shown[kind] = {id: example(kind).read(tenant, id) for id in sorted(example(kind).list(tenant))}
            for one in shown[kind].values():
                assert kind not in SETTLED or one["status"] in SETTLED[kind], one
        wait_until(lambda: set(shown["servers"]) <= set(self.lab.host.guests()), "each server has its guest")
        attached = {(one["server_id"], id) for id, volume in shown["volumes"].items() for one in volume["attachments"]}
        assert attached == {
            (id, one["id"])
            for id, server in shown["servers"].items()
            for one in server["os-extended-volumes:volumes_attached"]
        }
        guests = json.loads((self.lab.host.state / "fake-guests.json").read_text()) if shown["servers"] else {}
        assert attached == {(id, volume) for id in shown["servers"] for volume in guests[id]["volumes"].values()}
        objects = self.objects(tenant)
        self.verify_usage(tenant, shown, objects)
        found = {(project, "objects", key): data for key, data in objects.items()} | {
            (project, "project", project): True
        }
        # An image whose upload was interrupted is queued, and has no content.
        return found | {
            (project, kind, id): one[name]
            for kind, name in CONTENT.items()
            for id, one in shown[kind].items()
            if one[name]
        }

    def objects(self, tenant):
        """Read a project's objects. Its bucket has no versioning, so each object is also listed as the null version."""
        listed = example("buckets").read(tenant, tenant.project)
        objects = {key: data for key, data in listed.items() if not key.endswith(" null")}
        assert listed == objects | {f"{key} null": data for key, data in objects.items()}
        return objects

    def verify_usage(self, tenant, shown, objects):
        project, inventory = tenant.project_id, self.lab.inventory(tenant)
        assert {kind: inventory[kind] for kind in shown} == {kind: len(each) for kind, each in shown.items()}
        assert tenant.call("GET", "/v2.1/limits")["limits"]["absolute"]["totalInstancesUsed"] == len(shown["servers"])
        volumes = tenant.call("GET", f"/volume/v3/os-quota-sets/{project}?usage=true")["quota_set"]
        assert volumes["gigabytes"]["in_use"] == sum(one["size"] for one in shown["volumes"].values())
        assert tenant.call("GET", f"/nova0/v1/image-quotas/{project}")["used"]["image_count_total"] == len(
            shown["images"]
        )
        [bucket] = tenant.call("GET", "/nova0/v1/buckets")["buckets"]
        assert (bucket["objects"], bucket["size"]) == (len(objects), sum(map(len, objects.values())))
        claimed = self.lab.sql(
            "SELECT instance_uuid FROM claim JOIN instance ON uuid = instance_uuid WHERE project_id = ?", project
        )
        assert sorted(id for (id,) in claimed) == list(shown["servers"])

    def verify(self, tenants):
        for tenant in tenants:
            assert self.observe(tenant) == {
                key: value for key, value in self.state.items() if key[0] == tenant.project_id
            }
