"""The `glance` command, which builds its options from the schemas that the cloud gives it."""

import os
import re
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

_, TERMINAL = os.openpty()  # it would take any other standard input for an image


def glance(command):
    done = subprocess.run(["glance", *command.split()], stdin=TERMINAL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"glance {command}: {done.stderr.strip()}"
    return done.stdout


def shown(command):
    return dict(re.findall(r"^\| (\S+) +\| (.*?) *\|$", glance(command), re.M))


class Journey(unittest.TestCase):
    def setUp(self):
        self.file = Path(self.enterContext(tempfile.TemporaryDirectory()), "disk")
        self.file.write_bytes(os.urandom(65536))

    def made(self, command):
        image = shown(f"{command} --name journey --disk-format raw --container-format bare")["id"]
        self.addCleanup(glance, f"image-delete {image}")
        return image

    def has_the_bytes(self, image):
        end = time.monotonic() + 60
        while shown(f"image-show {image}")["status"] != "active":
            self.assertLess(time.monotonic(), end)
        glance(f"image-download --file {self.file}.copy {image}")
        self.assertEqual(Path(f"{self.file}.copy").read_bytes(), self.file.read_bytes())

    def test_upload(self):
        self.has_the_bytes(self.made(f"image-create --file {self.file}"))

    def test_import(self):
        self.assertIn("import-methods", glance("import-info"))
        image = self.made(f"image-create-via-import --import-method glance-direct --file {self.file}")
        self.has_the_bytes(image)
        self.assertIn("success", glance(f"image-tasks {image}"))

    def test_changes(self):
        image = self.made(f"image-create --file {self.file} --property a=1")
        glance(f"image-tag-update {image} kept")
        glance(f"image-deactivate {image}")
        changed = shown(f"image-update --min-ram 64 --property b=2 --remove-property a {image}")
        self.assertEqual(
            [changed.get(key) for key in ("status", "min_ram", "a", "b")], ["deactivated", "64", None, "2"]
        )
        glance(f"image-reactivate {image}")
        self.assertIn(image, glance("image-list --tag kept --page-size 1 --sort name:desc"))
        glance(f"image-tag-delete {image} kept")
        self.assertNotIn(image, glance("image-list --tag kept"))

    def test_members(self):
        image, project = self.made("image-create --visibility shared"), "0" * 32
        self.assertIn("pending", glance(f"member-create {image} {project}"))
        self.assertIn("accepted", glance(f"member-update {image} {project} accepted"))
        glance(f"member-delete {image} {project}")
        self.assertNotIn(project, glance(f"member-list --image-id {image}"))

    def test_metadata_definitions(self):
        glance("md-namespace-create Journey")
        self.addCleanup(glance, "md-namespace-delete Journey")
        glance('md-property-create --name colour --title Colour --type string --schema {"default":"red"} Journey')
        glance("md-tag-create --name fast Journey")
        glance("md-resource-type-associate --name OS::Glance::Image Journey")
        for part in ("colour", "fast", "OS::Glance::Image"):
            self.assertIn(part, glance("md-namespace-show Journey"))
