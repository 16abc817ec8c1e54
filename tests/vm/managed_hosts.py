"""Runs real network managers on a test host without installing them on the machine.

scripts/test unpacks their Debian packages. A `ManagedHost` is the host's network namespace plus private mount and UTS
namespaces, in which those files are overlaid on /usr and /etc. Run as a program, this module is the host's agent.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import msgspec

PACKAGES = Path(sys.prefix, "network-managers")
REQUIRED = ("systemd", "systemd-resolved", "network-manager", "ifupdown", "dbus-daemon")
_SETUP = """
set -e
mount -t tmpfs sandbox "$1"
mkdir "$1/usr" "$1/usr.work" "$1/etc" "$1/etc.work"
for package in "$2"/*; do
    for top in usr etc lib bin sbin; do
        case $top in usr|etc) to="$1/$top" ;; *) to="$1/usr/$top" ;; esac
        if [ -d "$package/$top" ]; then mkdir -p "$to"; cp -a "$package/$top/." "$to"; fi
    done
done
for top in usr etc; do
    mount -t overlay sandbox -o "lowerdir=/$top,upperdir=$1/$top,workdir=$1/$top.work" "/$top"
done
mount -t tmpfs -o mode=0755 sandbox /run
mount -t tmpfs -o mode=0755 sandbox /var/lib
mount -o remount,bind,ro /sys  # The daemons then do not wait for udev.
rm -rf /etc/resolv.conf /etc/machine-id /etc/systemd/network /etc/NetworkManager /etc/network/interfaces*
mkdir -p /run/dbus /run/systemd /run/network /etc/systemd/network /etc/NetworkManager/system-connections
echo 0123456789abcdef0123456789abcdef > /etc/machine-id
echo 'hosts: files dns' > /etc/nsswitch.conf
sed -i '/^systemd-/d' /etc/passwd /etc/group
for user in network:64101 resolve:64102; do
    echo "systemd-${user%:*}:x:${user#*:}:${user#*:}::/:/bin/false" >> /etc/passwd
    echo "systemd-${user%:*}:x:${user#*:}:" >> /etc/group
done
cat > /run/bus.conf <<END
<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen><auth>EXTERNAL</auth>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
</policy></busconfig>
END
echo ready
exec cat
"""
_DAEMONS = {  # Each has its command, and a command that succeeds once it is ready.
    "dbus": ("dbus-daemon --config-file=/run/bus.conf --nofork --nosyslog", "test -S /run/dbus/system_bus_socket"),
    "networkd": ("/usr/lib/systemd/systemd-networkd", "test -e /run/systemd/netif/state"),
    "resolved": ("/usr/lib/systemd/systemd-resolved", "resolvectl dns"),
    "NetworkManager": ("NetworkManager --no-daemon", "nmcli general status"),
}
_ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin", "LC_ALL": "C"}


class ManagedHost:
    def __init__(self, host, scratch: Path) -> None:
        self.host, self._processes = host, {}
        command = ["ip", "netns", "exec", host.namespace, "unshare", "--uts", "--mount", "--propagation", "private"]
        command += ["sh", "-c", _SETUP, "sh", str(scratch), str(PACKAGES)]
        self._holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self._holder.stdout.readline() == "ready\n"
        for kind in ("net", "mnt", "uts"):
            assert os.readlink(f"/proc/{self._holder.pid}/ns/{kind}") != os.readlink(f"/proc/self/ns/{kind}")
        self.enter = ["nsenter", f"--target={self._holder.pid}", "--net", "--mount", "--uts", f"--wdns={Path.cwd()}"]

    def shell(self, script: str, check: bool = True) -> str:
        command = [*self.enter, "sh", "-ec", script]
        done = subprocess.run(command, env=_ENVIRONMENT, input="", capture_output=True, text=True, timeout=120)
        assert not (check and done.returncode), done.stderr + done.stdout
        return done.stdout

    def write(self, path: str, text: str) -> None:
        self.shell(f"mkdir -p {Path(path).parent}; cat > {path} <<'END'\n{text}\nEND")

    def start(self, *daemons: str) -> None:
        from tests.waiting import wait_until

        for name in daemons:
            command, is_ready = _DAEMONS[name]
            self._processes[name] = subprocess.Popen([*self.enter, *command.split()], env=_ENVIRONMENT)
            wait_until(lambda test=is_ready: self.shell(f"{test} >/dev/null && echo yes", check=False), name)

    def stop(self, name: str) -> None:
        with self._processes.pop(name) as process:
            process.terminate()

    def start_agent(self, **options: object) -> None:
        """Start or restart the agent. `options` are those of `serve`."""
        if "agent" in self._processes:
            self.stop("agent")
        words = [self.host.name, self.host.address, str(self.host.state_dir), json.dumps(options)]
        self._processes["agent"] = subprocess.Popen(
            [*self.enter, sys.executable, "-m", __name__, *words],
            env=_ENVIRONMENT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.call("tend")

    def call(self, method: str, *arguments: object):
        """Call a method of the agent's network driver, and return its result or the message of its NetworkError."""
        agent = self._processes["agent"]
        agent.stdin.write(msgspec.json.encode([method, arguments]) + b"\n")
        agent.stdin.flush()
        return json.loads(agent.stdout.readline() or b'"the agent has exited"')

    def close(self) -> None:
        for process in (*reversed(self._processes.values()), self._holder):
            with process:
                process.kill()


def serve(host: str, address: str, state_dir: Path, roll_back_s=30, controller="reachable", interface="") -> None:
    """Answer `ManagedHost.call`. After a move, the controller can be "lost", or "fatal", which kills the agent."""
    from nova0.host.network import links
    from nova0.host.network.linux import LinuxNetworkDriver
    from nova0.host.network.physical import cards, segments
    from nova0.objects.errors import NetworkError
    from nova0.objects.network.topology import NetworkView
    from tests.vm.networks import CLUSTER

    def reaches_controller() -> bool:
        is_moved = "br-up0" in links.look(host, CLUSTER).names
        if is_moved and controller == "fatal":
            os.kill(os.getpid(), 9)
        return not is_moved or controller == "reachable"

    cards.ROLL_BACK_S = roll_back_s
    physical = {"lan": interface} if interface else segments.default_mapping(host, CLUSTER, address)
    driver = LinuxNetworkDriver(host, CLUSTER, state_dir, address, physical_networks=physical)
    driver.reaches_controller = reaches_controller
    driver.open()
    for method, arguments in map(json.loads, sys.stdin):
        try:
            result = getattr(driver, method)(*(msgspec.convert(view, NetworkView) for view in arguments))
        except NetworkError as error:
            result = error.message
        print(msgspec.json.encode(result).decode(), flush=True)


if __name__ == "__main__":
    serve(sys.argv[1], sys.argv[2], Path(sys.argv[3]), **json.loads(sys.argv[4]))
