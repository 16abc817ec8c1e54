"""OpenTofu 1.11.5 with the OpenStack provider 1.31.0 applies, changes, imports and destroys a configuration"""

import json
import shutil
from collections.abc import Iterator

import installs
from results import DATA, FAILED, PASSED, Outcomes
from two_hosts import TwoHosts

from suites import Choice
from tests.operations.installer import installer_iso

JOURNEY = True
IMPORTED = (
    "openstack_networking_network_v2.lab",
    "openstack_networking_router_v2.lab",
    "openstack_networking_secgroup_v2.ssh",
    "openstack_networking_floatingip_v2.web",
)


def steps(cloud: TwoHosts, choice: Choice) -> Iterator[tuple[str, Outcomes]]:
    (cloud.folder / "disk.raw").write_bytes(bytes(4096))
    (cloud.folder / "installer.iso").write_bytes(installer_iso("installer"))
    cloud.first.run("network", "lan", "--members-choose")
    yield "opentofu", journey(cloud, "opentofu.tf", "0 added, 4 changed, 0 destroyed", IMPORTED)


def journey(cloud: TwoHosts, file: str, changes: str, imported: tuple[str, ...]) -> Outcomes:
    """Apply a configuration and its second revision, import some of its resources again, and destroy it."""
    prefix = installs.from_conda_forge("opentofu", "opentofu=1.11.5", "terraform-provider-openstack=1.31.0")
    plugins = next(prefix.glob("**/hashicorp/openstack")).parents[2]
    source = next(plugins.glob("*/hashicorp/openstack")).relative_to(plugins)
    providers = {"terraform": {"required_providers": {"openstack": {"source": str(source)}}}}
    (cloud.folder / "providers.tf.json").write_text(json.dumps(providers))
    shutil.copy(DATA / "journeys" / file, cloud.folder)
    environment = {"TF_CLI_ARGS": "-no-color", "TF_INPUT": "0"}
    outcomes = {}

    def check(name: str, expected: str, *arguments: str) -> None:
        output = cloud.run(prefix / "bin/tofu", *arguments, environment=environment)
        outcomes[name] = PASSED if expected in output else FAILED, output.strip()[-1500:]

    check("init", "successfully initialized", "init", f"-plugin-dir={plugins}")
    check("apply", "Apply complete!", "apply", "-auto-approve")
    check("the plan is empty", "No changes.", "plan")
    environment["TF_VAR_revision"] = "2"
    check("change in place", changes, "apply", "-auto-approve")
    check("the plan is empty after the change", "No changes.", "plan")
    state = json.loads((cloud.folder / "terraform.tfstate").read_text())
    for resource in state["resources"]:
        if (address := f"{resource['type']}.{resource['name']}") in imported:
            check(f"forget {address}", "Successfully removed", "state", "rm", address)
            resource_id = resource["instances"][0]["attributes"]["id"]
            check(f"import {address}", "Import successful!", "import", address, resource_id)
    check("the plan is empty after the imports", "No changes.", "plan")
    check("destroy", "Destroy complete!", "destroy", "-auto-approve")
    return outcomes
