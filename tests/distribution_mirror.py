"""Builds a directory that looks like the download sites of the distributions."""

import hashlib
from http.server import SimpleHTTPRequestHandler

from nova0.controller.image import distributions
from tests.disk_images import qcow2

DISK = qcow2(3 << 30, l2=(5 << 16 | 1 << 63,))


class Quiet(SimpleHTTPRequestHandler):
    def log_message(self, *words):
        pass


def lay_out(folder, name, form, disk=DISK, wrong=False):
    """The newest release of a distribution as its site has it, and an older build where names tell builds."""
    entry, version = distributions.find(name)
    place, image, sums = distributions.filled(entry, version)
    image = image.split()[0]
    (folder / place.strip("/")).mkdir(parents=True)
    for build in ("9", "10"):
        file = image.replace("*", build)
        (folder / place.strip("/") / file).write_bytes(disk if build == "10" or "*" not in image else b"older")
        text = form(file, disk if not wrong else b"another")
        (folder / place.strip("/") / sums.replace("{image}", file).replace("*", build)).write_text(text)
    return entry


def sha512sum(file, disk):
    return f"{'0' * 128}  other\n{hashlib.sha512(disk).hexdigest()} *{file}\n"
