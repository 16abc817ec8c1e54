"""mDNS names between network namespaces, with dnspython and zeroconf as clients and Avahi as the rival."""

import json
import subprocess
import sys
from contextlib import closing, contextmanager
from functools import partial
from ipaddress import IPv4Interface

import dns.message
import pytest
from gevent import socket

from nova0.host.lan_names.mdns import GROUP, PORT, Responder
from nova0.objects.network.lan_names import LanName, LanPlan
from tests.vm.hosts import Switch, run
from tests.vm.test_everyday import lab as lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
WEB = LanName("web", ("10.77.0.200",))
RESOLVE = """
import sys, zeroconf
with zeroconf.Zeroconf(["10.77.0.1"]) as client:
    resolver = zeroconf.AddressResolver(sys.argv[1] + ".")
    resolver.request(client, 1500)
    print(*resolver.parsed_addresses())
"""


def resolve(switch, name):
    return run("ip", "netns", "exec", switch.namespace, sys.executable, "-c", RESOLVE, name).strip()


@contextmanager
def avahi(place, name, directory):
    """Run Avahi with a private /run, and yield the name that it has got."""
    config, log = directory / "avahi.conf", directory / "avahi.log"
    config.write_text(f"[server]\nhost-name={name}\nenable-dbus=no\n[wide-area]\nenable-wide-area=no\n")
    (directory / "passwd").write_text("avahi:x:0:0::/:/bin/false\n")
    (directory / "group").write_text("avahi:x:0:\n")
    script = (
        "mount -t tmpfs none /run && mount --bind passwd /etc/passwd && mount --bind group /etc/group && "
        f"exec {sys.prefix}/avahi/usr/sbin/avahi-daemon -f {config} --no-drop-root --no-chroot --no-rlimits 2>{log}"
    )
    log.write_text("")
    command = ["ip", "netns", "exec", place.namespace, "unshare", "--mount", "sh", "-c", script]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            yield wait_until(lambda: log.read_text().partition("Host name is ")[2].partition(".")[0], log.read_text)
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def pair(switch):
    with closing(Switch(f"{switch.prefix}m")) as own:
        yield own.host(), own.host()


@contextmanager
def responder(host, *names, **more):
    with host.inside():
        made = Responder(IPv4Interface(f"{host.address}/24"), lambda: None)
    with closing(made):
        made.apply(LanPlan(new=names, **more))
        wait_until(lambda: made.held() | made.lost == set(names))
        yield made


def test_a_name_is_left_to_avahi_whether_it_starts_later_or_earlier(pair, tmp_path):
    host, other = pair
    with responder(host, WEB) as earlier, avahi(other, "Web", tmp_path) as name, responder(host, WEB) as later:
        assert (name, earlier.lost, later.lost) == ("Web", {WEB}, {WEB})


@pytest.mark.parametrize(("claimed", "given"), [("own", "own"), ("web", "web-2")])
def test_a_guests_avahi_gets_only_its_own_name(pair, tmp_path, claimed, given):
    host, guest = pair
    names = WEB, LanName("own", (guest.address,))
    start = partial(responder, host, *names, guest_addresses=(guest.address,))
    with start() as earlier, avahi(guest, claimed, tmp_path) as name, start() as later:
        assert name == given and earlier.held() == later.held() == set(names)


def test_an_established_name_survives_another_cloud_a_stale_host_and_bad_packets(pair):
    (host, other), moved = pair, LanName("web", ("10.77.0.201",))
    with responder(host, WEB) as first:
        with responder(other, moved) as second:
            assert second.lost == {moved}
        first.apply(LanPlan(confirmed=(WEB,), host_addresses=(other.address,)))
        with responder(other, moved, host_addresses=(host.address,)) as second:
            assert second.held() == {moved}
        with other.inside():
            client = socket.socket(type=socket.SOCK_DGRAM)
        with client:
            client.bind((other.address, 0))
            client.settimeout(30)
            query = dns.message.make_query("WEB.local", "A").to_wire()
            for packet in (
                b"\xff" * 900,
                query[:12] + b"\xc0\x0c" * 9,
                *(query[:end] for end in range(len(query) + 1)),
            ):
                client.sendto(packet, (GROUP, PORT))
            assert str(dns.message.from_wire(client.recv(1500)).answer[0]).lower() == "web.local. 10 in a 10.77.0.200"


def test_a_server_and_a_load_balancer_answer_on_the_lan(lab, switch, tmp_path):
    def nova0(line):
        return lab.nova0("lab1", *line.split(), timeout_s=330)

    def listeners():
        return [name for name, host in lab.hosts.items() if GROUP in host.run("ss", "-uln")]

    lab.start()
    nova0("network lan 10.77.0.200-10.77.0.209")
    nova0("launch tiny web")
    assert not listeners()
    with avahi(lab.hosts["lab2"], "web", tmp_path):
        web = json.loads(nova0("expose web --lan --json"))
    assert web["lan_name"] == "web-2.local" and resolve(switch, "web-2.local") == web["lan_address"]
    shop = json.loads(nova0("balancer create shop --port 80 web --lan --json"))
    wait_until(lambda: "shop.local" in nova0("balancer show shop"))
    assert resolve(switch, "shop.local") == shop["lan_address"]
    # The probes for shop have outlasted the announcements of web-2, to which Avahi would have yielded.
    with avahi(switch, "web-2", tmp_path) as name:
        assert name == "web-2"
        wait_until(lambda: "web-3.local" in nova0("show web"))
    nova0("migrate web")

    nova0("down")
    lab.nova0("lab2", "down")
    assert not resolve(switch, "web-3.local")
    lab.nova0("lab2", "up", "--daemon", check=False)
    wait_until(lambda: resolve(switch, "web-3.local") == web["lan_address"], "a host answers without the controller")
    nova0("up --daemon")
    nova0("rename web wiki")
    wait_until(lambda: resolve(switch, "wiki.local") and not resolve(switch, "web-3.local"))
    nova0("balancer delete shop --yes")
    nova0("expose wiki --lan --rm")
    wait_until(lambda: not listeners())
