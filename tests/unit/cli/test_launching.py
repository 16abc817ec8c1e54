"""launch: which flavor, which stage, when ready, and what an error says. The API is a stand-in here."""

from __future__ import annotations

import pytest

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.cli.servers import launching, servers

pytestmark = pytest.mark.quick

FLAVORS = [
    {"id": "3", "name": "big", "ram": 4096, "disk": 40, "vcpus": 2},
    {"id": "1", "name": "nano", "ram": 64, "disk": 1, "vcpus": 1},
    {"id": "2", "name": "small", "ram": 512, "disk": 5, "vcpus": 1},
]


def test_the_smallest_flavor_that_fits_is_taken():
    choose = launching.choose_flavor
    assert choose(FLAVORS, {"name": "i", "min_ram": 0, "min_disk": 0}, None)["name"] == "nano"
    assert choose(FLAVORS, {"name": "i", "min_ram": 128, "min_disk": 0}, None)["name"] == "small"
    assert choose(FLAVORS, {"name": "i"}, "big")["id"] == "3"
    with pytest.raises(Failure, match="available: big, nano, small"):
        choose(FLAVORS, {"name": "i"}, "huge")
    with pytest.raises(Failure, match="large enough"):
        choose(FLAVORS, {"name": "i", "min_ram": 10**6}, None)


def test_an_iso_gets_room_for_an_installer_and_at_least_a_disk():
    iso, diskless = {"name": "i", "disk_format": "iso"}, {"name": "none", "ram": 32, "disk": 0, "vcpus": 1}
    assert launching.choose_flavor(FLAVORS, iso, None)["name"] == "big"
    assert launching.choose_flavor([diskless, *FLAVORS[1:]], iso, None)["name"] == "nano"


def test_readiness_is_the_guests_own_word():
    assert not launching.is_ready("nova0-tiny booting\ntiny login: ")  # its prompt comes before its keys
    assert launching.is_ready("nova0-tiny booting\nnova0-tiny ready: demo 10.80.0.7\n")
    assert launching.is_ready("Debian GNU/Linux 12 demo ttyS0\n\ndemo login: ")
    assert not launching.is_ready("[ 0.1] Linux")


class Cloud:
    """Answers GET of one server from a script, one answer a time."""

    state_path = None

    def __init__(self, servers, console=()):
        self.servers, self.consoles = list(servers), list(console)

    def get(self, service, path, **query):
        if path.endswith("os-instance-actions"):
            return {"instanceActions": [{"request_id": "req-1", "message": "its disk is full"}]}
        if "os-instance-actions/" in path:
            return {"instanceAction": {"events": [{"event": "compute_schedule", "result": "Error"}]}}
        return {"server": self.servers.pop(0) if len(self.servers) > 1 else self.servers[0]}

    def qualify_hints(self, text):
        return text

    def post(self, service, path, body):
        return {"output": self.consoles.pop(0) if len(self.consoles) > 1 else self.consoles[0]}


def server(status, task=None, addresses=()):
    return {
        "id": "1", "name": "demo", "status": status, "OS-EXT-STS:task_state": task,
        "addresses": {"private": [{"addr": a} for a in addresses]}, "fault": {"message": "No valid host"},
    }  # fmt: skip


def test_it_passes_the_stages_and_ends_when_the_guest_is_ready():
    cloud = Cloud(
        [server("BUILD", "scheduling"), server("BUILD", "networking"), server("BUILD", "spawning"),
         server("ACTIVE", None, ["10.80.0.7"])],
        ["", "nova0-tiny ready: demo 10.80.0.7\n"],
    )  # fmt: skip
    progress = Progress(quiet=True)
    launching.follow(cloud, "1", {"name": "tiny"}, progress, timeout_s=10)
    progress.end()
    assert [stage for stage, _ in progress.stages] == ["scheduling", "network", "booting", "address", "ready"]


def test_an_error_tells_the_fault_and_the_step():
    with pytest.raises(Failure, match=r"demo: No valid host \(in compute_schedule\)"):
        launching.follow(Cloud([server("ERROR")]), "1", {"name": "tiny"}, Progress(quiet=True), timeout_s=5)


def test_a_guest_without_its_address_is_not_called_ready():
    cloud = Cloud([server("ACTIVE", None, ["10.80.0.7"])], ["nova0-tiny ready: demo no-address\r\n"])
    with pytest.raises(Failure, match="received no address"):
        launching.follow(cloud, "1", {"name": "tiny"}, Progress(quiet=True), timeout_s=10)
    again = "nova0-tiny ready: demo no-address\nnova0-tiny ready: demo 10.80.0.7\n"
    assert not launching.has_no_address(again) and not launching.has_no_address("login: ")


def test_a_guest_that_is_paused_before_it_is_ready_is_said_with_the_reason():
    cloud = Cloud([server("ACTIVE", None, ["10.80.0.7"]), server("PAUSED")], [""])
    with pytest.raises(Failure, match="demo became PAUSED before it was ready: its disk is full"):
        launching.follow(cloud, "1", {"name": "tiny"}, Progress(quiet=True), timeout_s=10)


def test_a_guest_that_never_gets_ready_is_left_and_said():
    cloud = Cloud([server("ACTIVE", None, ["10.80.0.7"])], [""])
    with pytest.raises(Failure, match="nova0 log demo"):
        launching.follow(cloud, "1", {"name": "tiny"}, Progress(quiet=True), timeout_s=0.3)


def test_lines_to_copy_work_whatever_a_server_is_called():
    for one, line in ((server("ERROR"), "nova0 rm"), (server("ACTIVE"), "nova0 log")):
        cloud = Cloud([one | {"name": "-v 1; touch harmed"}], [""])
        with pytest.raises(Failure, match=f"`{line} -- '-v 1; touch harmed'`"):
            launching.follow(cloud, "1", {"name": "tiny"}, Progress(quiet=True), 0)
    images = [{"id": name, "name": name, "status": "active", "disk_format": "raw"} for name in ("a; touch harmed", "b")]
    with pytest.raises(Failure, match="`nova0 launch 'a; touch harmed'`"):
        launching.choose_image(images, None)


def test_an_unknown_image_is_refused_with_the_available_ones():
    images = [
        {"id": name, "name": name, "status": "active", "disk_format": kind}
        for name, kind in (("tiny", "ami"), ("tiny-kernel", "aki"), ("tiny-ramdisk", "ari"))
    ]
    with pytest.raises(Failure, match=r"no image 'nosuch': available: tiny$"):
        launching.choose_image(images, "nosuch")
    mine = {"id": "7", "name": "debian", "status": "active", "disk_format": "qcow2"}
    assert launching.choose_image([*images, mine], "debian") is mine


def test_a_server_whose_host_has_no_guest_of_it_says_what_to_do():
    there = server("ACTIVE") | {"OS-EXT-STS:power_state": 1}
    assert servers.reason(Cloud([there]), there) == ""
    advice = servers.reason(Cloud([there]), there | {"OS-EXT-STS:power_state": 0})
    assert "nova0 store accept --dry-run" in advice and "nova0 rm" not in advice, "the guest may run on another host"
    starting = server("SHUTOFF", "powering-on") | {"OS-EXT-STS:power_state": 0}
    assert servers.reason(Cloud([starting]), starting) == ""


def test_a_distribution_gets_enough_memory_and_a_disk_to_grow_into():
    sizes = {"nano": (64, 1), "tiny": (512, 1), "small": (2048, 20), "large": (8192, 80)}
    flavors = [{"id": name, "name": name, "vcpus": 1, "ram": ram, "disk": disk} for name, (ram, disk) in sizes.items()]
    debian = {"name": "debian", "size": 190 << 20, "min_ram": 0, "min_disk": 1}
    assert launching.choose_flavor(flavors, debian, None)["name"] == "small"
    assert launching.choose_flavor(flavors, debian | {"size": 1 << 20}, None)["name"] == "nano"
    assert launching.choose_flavor(flavors[:2], debian | {"min_ram": 256}, None)["name"] == "tiny"


@pytest.mark.parametrize("disk", [{"swap": 16}, {"OS-FLV-EXT-DATA:ephemeral": 1}])
def test_a_container_does_not_default_to_a_flavor_with_more_disks(disk):
    plain = {"id": "1", "name": "plain", "vcpus": 1, "ram": 128, "disk": 1, "swap": "", "OS-FLV-EXT-DATA:ephemeral": 0}
    flavors, image = [plain, plain | {"name": "disks", "ram": 64} | disk], {"name": "tiny"}
    assert launching.choose_flavor(flavors, image, None)["name"] == "disks"
    assert launching.choose_flavor(flavors, image | {"hw_vm_mode": "exe"}, None)["name"] == "plain"


def test_only_an_oci_image_that_does_not_fit_the_usual_flavor_gets_a_larger_one():
    def chosen(size_mb, min_disk, count=5):
        image = {"name": "app", "container_format": "docker", "img_oci_config": "{}", "hw_vm_mode": "exe"}
        return launching.choose_flavor(flavors[:count], image | {"size": size_mb << 20, "min_disk": min_disk}, None)[
            "id"
        ]

    sizes = {"nano": (64, 1), "tiny": (512, 1), "tight": (512, 2), "small": (2048, 20), "large": (8192, 80)}
    flavors = [{"id": name, "name": name, "vcpus": 1, "ram": ram, "disk": disk} for name, (ram, disk) in sizes.items()]
    assert [chosen(5, 1), chosen(300, 1), chosen(5, 0), chosen(300, 0)] == ["nano", "tiny", "nano", "tiny"]
    assert [chosen(5, 2), chosen(600, 2), chosen(9000, 19), chosen(600, 2, 3)] == ["small", "small", "large", "tight"]
