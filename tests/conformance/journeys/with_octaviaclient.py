"""`openstack loadbalancer`, as a member and as the administrator. The suite writes web.p12 first."""

import json
import os
import shlex
import subprocess
import unittest
from ipaddress import ip_network


def openstack(command, cloud="devstack"):
    """Run a command, and return its parsed output if its verb has any."""
    words = shlex.split(command)
    has_output = {"create", "store", "list", "show"} & set(words)
    words += ["-f", "json"] if has_output and "status" not in words else []
    environment = {name: value for name, value in os.environ.items() if not name.startswith("OS_") or "CONFIG" in name}
    done = subprocess.run(
        ["openstack", "--os-cloud", cloud, *words], env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return json.loads(done.stdout) if has_output else None


def member(command):
    return openstack(f"loadbalancer {command}")


def admin(command):
    return openstack(f"loadbalancer {command}", "devstack-admin")


class Journey(unittest.TestCase):
    def test_a_load_balancer_with_every_part(self):
        (subnet,) = openstack("subnet list --network private")
        secret = openstack("secret store --name web --file web.p12")["Secret href"]
        created = member(f"create --name web --vip-subnet-id {subnet['ID']} --tag shop --wait")
        floating = openstack(f"floating ip create --port {created['vip_port_id']} public")
        self.assertEqual(created["vip_address"], floating["fixed_ip_address"])
        addresses = ip_network(subnet["Subnet"])
        for command in (
            "listener create web --name https --protocol TERMINATED_HTTPS --protocol-port 443 "
            f"--default-tls-container-ref {secret}",
            "pool create --name apps --listener https --protocol HTTP --lb-algorithm ROUND_ROBIN",
            f"member create apps --name one --address {addresses[200]} --protocol-port 80",
            f"member create apps --name two --address {addresses[201]} --protocol-port 80 --subnet-id {subnet['ID']}",
            "healthmonitor create apps --name check --type HTTP --delay 5 --timeout 3 --max-retries 2",
            "l7policy create https --name old --action REJECT",
            "l7rule create old --type PATH --compare-type STARTS_WITH --value /old",
        ):
            self.assertEqual("ACTIVE", member(f"{command} --wait")["provisioning_status"], command)
        (rule,) = member("l7rule list old")
        for kind, name, option, value, default in (
            ("", "web", "description", "changed", ""),
            ("listener", "https", "connection-limit", 50, -1),
            ("pool", "apps", "description", "changed", ""),
            ("member", "apps one", "weight", 7, 1),
            ("healthmonitor", "check", "url-path", "/healthz", "/"),
            ("l7policy", "old", "description", "changed", ""),
            ("l7rule", f"old {rule['id']}", "invert", True, False),
        ):
            member(f"{kind} set {name} --{option} {'' if value is True else value} --wait")
            self.assertEqual(value, member(f"{kind} show {name}")[option.replace("-", "_")])
            member(f"{kind} unset {name} --{option} --wait")
            self.assertEqual(default, member(f"{kind} show {name}")[option.replace("-", "_")])
        (pool,) = member("status show web")["loadbalancer"]["listeners"][0]["pools"]
        self.assertEqual(["ONLINE"] * 2, [one["operating_status"] for one in pool["members"]])
        self.assertEqual(member("stats show web"), member("listener stats show https"))
        self.assertEqual(
            [[created["id"]], []], [[one["id"] for one in member(f"list --tags {tag}")] for tag in ("shop", "x")]
        )
        admin("failover web --wait")
        member("member delete apps two --wait")
        self.assertEqual(["one"], [one["name"] for one in member("member list apps")])
        self.assertRaisesRegex(AssertionError, "HTTP 400", member, "delete web")
        member("delete web --cascade --wait")
        self.assertEqual([], member("listener list") + member("pool list"))
        self.assertIsNone(openstack(f"floating ip show {floating['id']}")["port_id"])
        openstack(f"floating ip delete {floating['id']}")
        openstack(f"secret delete {secret}")

    def test_flavors_zones_and_quotas(self):
        self.assertIn("nova0", [one["name"] for one in member("provider list")])
        self.assertIn("threads", [one["name"] for one in admin("provider capability list nova0")])
        for kind, options in (
            ("flavorprofile", """--provider nova0 --flavor-data '{"threads": 2}'"""),
            ("flavor", "--flavorprofile big"),
            ("availabilityzoneprofile", """--provider nova0 --availability-zone-data '{"compute_zone": "nova"}'"""),
            ("availabilityzone", "--availabilityzoneprofile big"),
        ):
            admin(f"{kind} create --name big {options}")
            self.addCleanup(admin, f"{kind} delete big")
        admin("quota set demo --loadbalancer 1")
        self.addCleanup(admin, "quota reset demo")
        create = "create --name large --vip-network-id private --flavor big --availability-zone big --wait"
        self.assertEqual(member("flavor show big")["id"], member(create)["flavor_id"])
        self.addCleanup(member, "delete large --wait")
        self.assertRaisesRegex(AssertionError, "(?i)quota.*HTTP 403", member, create)
