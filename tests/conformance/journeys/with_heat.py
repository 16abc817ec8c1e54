"""Stacks with the stock client and with openstacksdk."""

import subprocess
import unittest
from pathlib import Path

import openstack

OUTER = """
heat_template_version: 2021-04-16
parameters: {size: {type: number, default: 1}}
resources: {disk: {type: inner.yaml, properties: {size: {get_param: size}}}}
"""
INNER = """
heat_template_version: 2021-04-16
parameters: {size: {type: number}}
resources: {disk: {type: "OS::Cinder::Volume", properties: {name: stacked, size: {get_param: size}}}}
"""


def run(line):
    done = subprocess.run(["openstack", *line.split()], capture_output=True, text=True)
    assert done.returncode == 0, f"{line}: {done.stdout} {done.stderr}"
    return done.stdout.strip()


class Heat(unittest.TestCase):
    def setUp(self):
        Path("outer.yaml").write_text(OUTER)
        Path("inner.yaml").write_text(INNER)

    def test_client(self):
        run("stack create --wait -t outer.yaml cli")
        run("stack update --wait --existing --parameter size=2 cli")
        self.assertEqual(run("volume show stacked -f value -c size"), "2")
        self.assertIn("OS::Cinder::Volume", run("stack resource list --nested-depth 1 cli"))
        run("stack delete --yes --wait cli")
        self.assertNotIn("stacked", run("volume list"))

    def test_sdk(self):
        cloud = openstack.connect()
        self.assertEqual(cloud.create_stack("sdk", template_file="outer.yaml", wait=True).status, "CREATE_COMPLETE")
        self.assertTrue(cloud.delete_stack("sdk", wait=True))
        self.assertEqual(cloud.list_stacks(), [])
