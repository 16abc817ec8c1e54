"""Everything that the product declares has a row or a kind of server in the matrix, or a reason why it has none."""

import argparse
import importlib
import pkgutil

from nova0.cli import commands
from nova0.controller.api import compute
from nova0.controller.api.resource import routes_of
from nova0.controller.conductor import kinds
from nova0.drivers import loader
from nova0.host.virt.driver_loader import GROUP
from tests.matrix import cells
from tests.matrix.operations import ROWS

STEPS = [step for row in ROWS.values() for step in row.steps]
NO_SERVER = "It does not work on an existing server."
SAME_AS_EXEC = "It reaches the guest as `exec` does, and needs a terminal or a service in the guest."
ONLY_RECORDS = "It only reads or changes records of the controller."
NEEDS_CD = "It needs a server with a CD drive."
NEEDS_CEPH = "It needs the Ceph add-on."

# Each table has the names that the matrix leaves out, by the reason.
OTHER_KINDS = {
    NO_SERVER: "cache-images create-class import-image launch-class volume.manage_existing volume.upload",
    "It works on a whole project.": "empty reset purge",
    NEEDS_CEPH: "replicate-server",
    "It needs a second cloud.": "cell_boot cell_move cell_snapshot",
    "It needs a server that boots from a volume.": "volume.reimage save_volumes",
    "It starts a temporary server from a backup, and leaves the original alone.": "boot-test",
    "It restores a volume whose host is lost.": "volume.recover",
    "It only cleans up after another operation on a volume.": "volume.drop_copy",
    "Only the EC2 API requests it.": "extend_root_disk",
    NEEDS_CD: "change_cdrom",
}
OTHER_ACTIONS = {
    "It opens a console.": "os-getVNCConsole os-getSerialConsole os-getSPICEConsole os-getRDPConsole",
    "It needs an external network.": "addFloatingIp removeFloatingIp",
    "It changes a port through the Network API.": "addFixedIp removeFixedIp injectNetworkInfo",
    "It acts on a live migration in progress.": "force_complete",
    "It is always refused.": "resetNetwork",
}
# These commands request the actions. The other actions appear in the rows by their names.
ACTIONS_OF_COMMANDS = {
    "stop": "os-stop",
    "restart": "reboot",
    "log": "os-getConsoleOutput",
    "snapshot": "createImage",
    "resize": "resize confirmResize revertResize",
    "migrate": "migrate os-migrateLive",
    "evacuate-host": "evacuate",
    **{name: name for name in ("rebuild", "rescue", "unrescue", "shelve", "unshelve")},
}
OTHER_COMMANDS = {
    NO_SERVER: "import backup-test backup-files backup-fetch guests-release",
    SAME_AS_EXEC: "shell ssh tunnel console vnc screenshot",
    ONLY_RECORDS: "balancer-add balancer-create balancer-remove firewall-add firewall-list net-trace schedule-explain "
    "snapshot-list snapshot-show trace volume-backups volume-show volume-snapshot-list",
    "It refuses an attached volume.": "volume-rm volume-unmanage",
    NEEDS_CEPH: "replicate",
    NEEDS_CD: "cdrom",
}
OTHER_DRIVERS = {
    "The simulated tier extends it.": "fake",
    "It needs another hypervisor or physical machines.": "xen vmware ironic redfish",
    "It has no volumes, shares, snapshots or backups, and shares its control code with lxc.": "uml",
}


def assert_complete(declared, covered, others):
    excused = {name for names in others.values() for name in names.split()}
    assert not (missing := declared - covered - excused), f"add a row or a reason for {sorted(missing)}"
    assert not (stale := excused - (declared - covered)), f"remove the reason for {sorted(stale)}"


def test_every_kind_of_operation_has_a_row():
    covered = {kind for row in ROWS.values() for kind in row.kinds.split()}
    declared = {name for name, kind in kinds.known().items() if kind.__module__.startswith("nova0.")}
    assert covered <= declared
    assert_complete(declared, covered, OTHER_KINDS)


def test_every_server_action_has_a_row():
    covered = {
        name for step in STEPS if step.request and step.request[1].endswith("/action") for name in step.request[2]
    }
    covered |= {name for step in STEPS if step.words for name in ACTIONS_OF_COMMANDS.get(step.words[0], "").split()}
    declared = {one.action for one in routes_of(compute) if one.action and one.path.startswith("/servers/")}
    assert_complete(declared, covered, OTHER_ACTIONS)


def test_every_command_that_takes_a_server_or_a_volume_has_a_row():
    declared = set()
    for module in pkgutil.iter_modules(commands.__path__):
        importlib.import_module(f"{commands.__name__}.{module.name}").configure(parser := argparse.ArgumentParser())
        names = {name for one in parser._actions if not one.option_strings for name in str(one.metavar).split("|")}
        if names & {"SERVER", "VOLUME"} or "--server" in parser._option_string_actions:
            declared.add(module.name.replace("__", "-").replace("_", "-"))
    covered = {"-".join(step.words[:count]) for step in STEPS for count in (1, 2)}
    assert_complete(declared, covered, OTHER_COMMANDS)


def test_every_driver_has_a_kind_of_server():
    declared = {point.name for point in loader.offered(GROUP) if point.module.startswith("nova0.")}
    assert_complete(declared, {kind.driver for kind in cells.KINDS.values()}, OTHER_DRIVERS)


def test_the_real_cells_cover_every_pair_of_values_with_a_server_that_supports_the_operation():
    def pairs(chosen):
        return {pair for cell in chosen for pair in cell.pairs()}

    def supported(chosen):
        return {(cell.state, cell.operation) for cell in chosen if cell.is_supported()}

    assert pairs(cells.pairwise()) == pairs(cells.every())
    assert supported(cells.pairwise()) == supported(cells.every())
    assert len(cells.pairwise()) < 1.05 * len(supported(cells.every()))
