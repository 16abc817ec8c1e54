"""Apache Libcloud's driver for OpenStack. It sends no microversion, and sees progress only in lists."""

import os
import time
import unittest

from libcloud.compute.providers import get_driver
from libcloud.compute.types import NodeState, Provider


def until(condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, "not within a minute"
        time.sleep(0.2)


def named(name, things):
    return next(one for one in things if one.name == name)


class Journey(unittest.TestCase):
    def setUp(self):
        self.driver = get_driver(Provider.OPENSTACK)(
            "admin",
            os.environ["OS_PASSWORD"],
            api_version="2.2",
            ex_force_auth_url=os.environ["OS_AUTH_URL"].removesuffix("/v3"),
            ex_force_auth_version="3.x_password",
            ex_tenant_name="admin",
            ex_force_service_region="nova0",
        )

    def boot(self, **more):
        driver = self.driver
        node = driver.create_node(
            name="lib",
            size=named("m1.nano", driver.list_sizes()),
            image=named("cirros", driver.list_images()),
            networks=[named("private", driver.ex_list_networks())],
            **more,
        )
        self.addCleanup(until, lambda: not driver.list_nodes())
        self.addCleanup(driver.destroy_node, node)
        return driver.wait_until_running([node], wait_period=0.2, timeout=60, ssh_interface="private_ips")[0][0]

    def becomes(self, state, vm_state=None):
        def there():
            (node,) = self.driver.list_nodes()
            return node.state == state and not node.extra["task_state"] and vm_state in (None, node.extra["vm_state"])

        until(there)

    def test_a_node_has_what_it_was_made_with(self):
        driver = self.driver
        self.addCleanup(driver.delete_key_pair, driver.create_key_pair("lib"))
        group = driver.ex_create_security_group("lib", "of a journey")
        self.addCleanup(driver.ex_delete_security_group, group)
        driver.ex_create_security_group_rule(group, "tcp", 22, 22, cidr="0.0.0.0/0")
        node = self.boot(ex_keyname="lib", ex_security_groups=[group], ex_metadata={"a": "1"}, ex_userdata="#!/bin/sh")
        self.assertEqual((node.extra["key_name"], len(node.private_ips)), ("lib", 1))
        self.assertEqual([one.name for one in driver.ex_get_node_security_groups(node)], ["lib"])
        self.assertEqual(driver.ex_get_metadata(node), {"a": "1"})
        self.assertEqual(driver.ex_set_metadata(node, {"b": "2"}), {"b": "2"})
        self.assertEqual(driver.ex_set_server_name(node, "renamed").name, "renamed")
        self.assertEqual(len(driver.ex_get_node_ports(node)), 1)
        self.assertIn("output", driver.ex_get_console_output(node))

    def test_a_nodes_power(self):
        driver, node = self.driver, self.boot()
        for action, state in (
            (driver.stop_node, NodeState.STOPPED),
            (driver.start_node, NodeState.RUNNING),
            (driver.ex_pause_node, NodeState.UNKNOWN),  # it has no word for that
            (driver.ex_unpause_node, NodeState.RUNNING),
            (driver.ex_suspend_node, NodeState.SUSPENDED),
            (driver.ex_resume_node, NodeState.RUNNING),
            (driver.reboot_node, NodeState.RUNNING),
        ):
            self.assertTrue(action(node))
            self.becomes(state)

    def test_a_node_is_resized_and_saved(self):
        """Not rebuilt: it sends a flavorRef with that, which Nova refuses, too."""
        driver, node = self.driver, self.boot()
        driver.ex_resize(node, named("m1.micro", driver.list_sizes()))
        self.becomes(NodeState.RUNNING, "resized")
        driver.ex_confirm_resize(node)
        self.becomes(NodeState.RUNNING, "active")
        image = driver.create_image(node, "saved")
        self.addCleanup(driver.delete_image, image)
        until(lambda: driver.get_image(image.id).extra["status"] == "active")
        self.becomes(NodeState.RUNNING)
        self.assertEqual(driver.ex_get_node_details(node.id).extra["flavorId"], "84")

    def test_a_port_of_a_new_network_is_attached(self):
        driver = self.driver
        network = driver.ex_create_network("lib")
        self.addCleanup(driver.ex_delete_network, network)
        driver.ex_create_subnet("lib", network, "10.78.0.0/24")
        port = driver.ex_create_port(network, name="lib")
        self.addCleanup(driver.ex_delete_port, port)
        node = self.boot()
        self.assertTrue(driver.ex_attach_port_interface(node, port))
        until(lambda: len(driver.list_nodes()[0].private_ips) == 2)
        self.assertTrue(driver.ex_detach_port_interface(node, port))
        until(lambda: len(driver.list_nodes()[0].private_ips) == 1)

    def test_quotas_count_a_node(self):
        project = self.boot().extra["tenantId"]
        self.assertEqual(self.driver.ex_get_quota_set(project).instances.in_use, 1)
        self.assertGreater(self.driver.ex_get_network_quotas(project).port.in_use, 0)
