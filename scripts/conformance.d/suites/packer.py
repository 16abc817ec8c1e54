"""packer 1.6.6 of Debian builds an image with its `openstack` builder"""

import installs
from results import DATA, FAILED, PASSED

JOURNEY = True


def steps(cloud, choice):
    packer = installs.from_debian("packer", "packer=1.6.6*") / "usr/bin/packer"
    variables = cloud.variables() | {"OS_DOMAIN_ID": "default", "CHECKPOINT_DISABLE": "1", "NETWORK": cloud.network}
    output = cloud.run(packer, "build", "-color=false", DATA / "journeys/packer.json", environment=variables)
    images = cloud.admin.get("image", "/images", name="built-by-packer")["images"]
    seen = [(one["status"], one["visibility"], one["tags"], one["min_disk"], one.get("made_by")) for one in images]
    checks = {
        "the build ends well": ("An image was created" in output, output.strip()[-300:]),
        "the image is as the template says": (seen == [("active", "community", ["built"], 2, "packer")], str(seen)),
        "its key pair is gone": (not cloud.admin.get("compute", "/os-keypairs")["keypairs"], "it is there"),
    }
    for image in images:
        cloud.admin.delete("image", f"/images/{image['id']}")
    yield "packer", {name: (PASSED if good else FAILED, why) for name, (good, why) in checks.items()}
