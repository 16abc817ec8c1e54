"""A home lab's first hour with real guests, using only `nova0` commands. The switch is another machine on the LAN."""

import json

import pytest

from tests.vm.hosts import run
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
WEB_SERVER = "#!/bin/sh\nmkdir -p /var/www\necho hello >/var/www/index.html\nhttpd -h /var/www\n"
FETCH = (
    "import http.client, sys; c = http.client.HTTPConnection(sys.argv[1], timeout=3); "
    "c.request('GET', sys.argv[2]); print(c.getresponse().read().decode(), end='')"
)


@pytest.fixture
def lab(switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    yield made
    made.end()


def fetch(switch, address, path="/"):
    """Return a web page as a machine on the LAN gets it, or "" if that fails."""
    return run("ip", "netns", "exec", switch.namespace, "python3", "-c", FETCH, address, path, check=False)


def test_from_up_to_a_server_on_the_lan_in_four_commands(lab, switch, tmp_path):
    def nova0(host, *words, **more):
        return lab.nova0(host, *map(str, words), timeout_s=330, **more)

    script, page = tmp_path / "web.sh", tmp_path / "news.html"
    script.write_text(WEB_SERVER)
    lab.start("--public", lab.first.address)  # This runs the first two commands, `up` and `join`.
    nova0("lab1", "network", "lan", "10.77.0.200-10.77.0.209")
    size = ("--cpus", 2, "--memory", "200M", "--disk", "2G")
    web = json.loads(nova0("lab1", "launch", "tiny", "web", *size, "--lan", "--user-data", script, "--wait", "--json"))
    address = web["lan_address"]
    wait_until(lambda: fetch(switch, address) == "hello\n", "the LAN reaches the web server")

    nova0("lab2", "client", "add", said=nova0("lab1", "client", "--with-key").split()[-1])
    page.write_text("copied\n")
    nova0("lab2", "cp", page, "web:/var/www/")
    assert nova0("lab2", "exec", "web", "--", "nproc") == "2\n"
    assert fetch(switch, address, "/news.html") == "copied\n"

    hosts = json.loads(nova0("lab1", "hosts", "--json"))
    assert all(0 < one["memory_used_mb"] < one["memory_mb"] and one["cpu_percent"] is not None for one in hosts)
    nova0("lab1", "migrate", "web")
    wait_until(lambda: fetch(switch, address) == "hello\n", "the address has followed the server")

    nova0("lab1", "expose", "web", "--lan", "--rm")
    wait_until(lambda: not fetch(switch, address), "the LAN address is gone")
    nova0("lab1", "expose", "web", "80:8080")
    wait_until(lambda: fetch(switch, f"{lab.first.address}:8080") == "hello\n", "the exposed port has its rule")

    script.write_text("#!/bin/sh\nsleep 5\nexit 3\n")
    assert "exited with status 3" in lab.refusal("lab2", "launch", "tiny", "bad", "--user-data", str(script), "--wait")
    assert nova0("lab2", "exec", "bad", "--", "hostname") == "bad\n"
