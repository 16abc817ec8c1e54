"""osc-placement, beside servers that the scheduler places. Its own tests start Placement itself, so can't be used."""

import uuid

from openstackclient.tests.functional import base


class Journey(base.TestCase):
    def shown(self, command):
        return self.openstack(command, parse_output=True)

    def test_a_provider_of_ones_own(self):
        self.openstack("trait create CUSTOM_COLD")
        self.addCleanup(self.openstack, "trait delete CUSTOM_COLD")
        self.openstack("resource class create CUSTOM_WATT")
        self.addCleanup(self.openstack, "resource class delete CUSTOM_WATT")
        rack, consumer, group = self.shown("resource provider create rack")["uuid"], uuid.uuid4(), uuid.uuid4()
        self.addCleanup(self.openstack, f"resource provider delete {rack}")
        self.openstack(f"resource provider aggregate set {rack} --aggregate {group} --generation 0")
        self.openstack(f"resource provider trait set {rack} --trait CUSTOM_COLD")
        self.openstack(f"resource provider inventory set {rack} --resource CUSTOM_WATT=900")
        whose = "--project-id p --user-id u --consumer-type LAMP"
        self.openstack(f"resource provider allocation set {consumer} --allocation rp={rack},CUSTOM_WATT=60 {whose}")
        self.addCleanup(self.openstack, f"resource provider allocation delete {consumer}")
        self.assertEqual(
            [{"resource_class": "CUSTOM_WATT", "usage": 60}], self.shown(f"resource provider usage show {rack}")
        )
        asked = f"allocation candidate list --required CUSTOM_COLD --member-of {group} --resource CUSTOM_WATT="
        self.assertEqual([rack], [one["resource provider"] for one in self.shown(f"{asked}840")])
        self.assertEqual([], self.shown(f"{asked}841"))

    def test_a_server_goes_where_its_trait_is_and_is_counted_there(self):
        (host,) = (one["uuid"] for one in self.shown("resource provider list --name two"))
        self.openstack("trait create CUSTOM_QUIET")
        self.addCleanup(self.openstack, "trait delete CUSTOM_QUIET")
        self.openstack(f"resource provider trait set {host} --trait CUSTOM_QUIET")
        self.addCleanup(self.openstack, f"resource provider trait delete {host}")
        self.openstack("flavor create --ram 64 --disk 1 --property trait:CUSTOM_QUIET=required quiet")
        self.addCleanup(self.openstack, "flavor delete quiet")
        server = self.shown("server create --image cirros --flavor quiet --no-network --wait quiet")
        self.addCleanup(self.openstack, "server delete --wait quiet")
        (claim,) = self.shown(f"resource provider allocation show {server['id']}")
        self.assertEqual(host, claim["resource_provider"])
        self.assertEqual({"VCPU": 1, "MEMORY_MB": 64, "DISK_GB": 1}, claim["resources"])
        self.assertEqual(64, self.shown(f"resource provider inventory show {host} MEMORY_MB")["used"])
        self.assertIn("64", str(self.shown(f"resource usage show {server['project_id']}")))

    def test_the_oldest_microversion(self):
        hosts = self.shown("--os-placement-api-version 1.0 resource provider list")
        self.assertEqual(["one", "two"], sorted(one["name"] for one in hosts))
