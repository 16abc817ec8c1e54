"""List the keys of `--json` output by running every command that has this flag against a fake cloud.

`python -m tests.compat.json_keys FOLDER` prints the list as JSON. It imports the command line once and forks for each
command, because starting a hundred interpreters would take most of the time.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any
from unittest import mock

from nova0.cli import compat, main
from nova0.cli.cloud.cloud import Cloud
from tests.compat.interface import Interface
from tests.compat.listing import REPO
from tests.iscsi import LUN, Nas
from tests.machine import Machine
from tests.oidc_dialects import Standard
from tests.ports import free_port
from tests.slapd import Slapd
from tests.waiting import wait_until

# The keys of the objects at these paths are data, such as host names, and not part of the interface.
DATA_KEYS = {
    "adopt": [".missing"],
    "agents describe": ["", ".*[].arguments", ".*[].units"],
    "backup-plan": ["[].last_runs"],
    "backup-plan add": [".last_runs"],
    "backup-plan set": [".last_runs"],
    "backup-plan show": [".last_runs"],
    "call": [""],
    "launch": [".stages"],
    "manage db archive": [".removed"],
    "mesh rotate": [".missing"],
    "metrics": ["[].samples[].labels"],
    "schedule explain": [".order[].weights", ".cells.order[].weights"],
    "schedule record": ["[].host.metrics"],
    "schedule simulate": [".reasons", ".servers"],
    # Whether the usage and the rows of `top --servers` exist depends on the time of the first sample.
    "show": [".usage", ".application.env"],
    "store accept": [".missing"],
    "top": [".servers[]"],
    "watch": [".arguments"],
}


def key_paths(value: Any, data_keys: list[str], path: str = "") -> Iterator[str]:
    """Yield the path of every key in a JSON value, in the notation of jq. Keys that are data are written as `*`."""
    if isinstance(value, list):
        for item in value:
            yield from key_paths(item, data_keys, f"{path}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            if path not in data_keys:
                yield f"{path}.{key}"
            yield from key_paths(item, data_keys, f"{path}.{'*' if path in data_keys else key}")


class Scenario:
    """Runs commands on the controller's machine and collects the keys of their output in `found`."""

    def __init__(self, controller: Machine) -> None:
        self.controller, self.found = controller, set[str]()
        self._commands = sorted([*main.names(), *((old,) for old in compat.COMMANDS)], key=len, reverse=True)

    def start(self, line: str, stdout: IO[str], stderr: IO[str], **variables: str) -> int:
        """Start a command line in a forked process and return its process ID."""
        if pid := os.fork():
            return pid
        try:
            os.dup2(stdout.fileno(), 1)
            os.dup2(stderr.fileno(), 2)
            os.environ.update(variables)
            os._exit(main.main(shlex.split(line)))
        except BaseException:
            traceback.print_exc()
        os._exit(70)

    def run(self, line: str, *, codes: tuple[int, ...] = (0,), **variables: str) -> str:
        """Run a command line, verify that its exit code is one of `codes`, and return its standard output."""
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            code = os.waitstatus_to_exitcode(os.waitpid(self.start(line, stdout, stderr, **variables), 0)[1])
            stdout.seek(0)
            stderr.seek(0)
            output = stdout.read()
            assert code in codes, f"`nova0 {line}` exited with {code}:\n{output}\n{stderr.read()}"
        return output

    def collect(self, command: str, document: Any) -> None:
        """Add the keys of one document that a command printed."""
        self.found.add(f"json nova0 {command}")
        self.found |= {f"json nova0 {command} {path}" for path in key_paths(document, DATA_KEYS.get(command, []))}

    def json(self, line: str, **more: Any) -> Any:
        """Run a command line with --json, collect the keys, and return the document."""
        words = tuple(shlex.split(line))
        document = json.loads(self.run(f"{line} --json", **more))
        self.collect(" ".join(next(one for one in self._commands if words[: len(one)] == one)), document)
        return document

    def each(self, lines: str, **more: Any) -> None:
        """Run several command lines with --json, in order."""
        for line in lines.strip().splitlines():
            self.json(line.strip(), **more)

    @contextlib.contextmanager
    def watching(self, *kinds: str) -> Iterator[None]:
        """Run `watch --json` during the block, until it has printed an event of each kind, and collect their keys."""

        def events() -> list[dict[str, Any]]:
            lines = Path("events").read_text().split("\n")[:-1]
            return [event for event in map(json.loads, lines) if event["event"] in ("watching", *kinds)]

        with open("events", "w") as stdout:
            pid = self.start("watch --json", stdout, sys.stderr)
        try:
            wait_until(events, "watch has started")
            yield
            wait_until(lambda: {event["event"] for event in events()} >= set(kinds), events)
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        for event in events():
            self.collect("watch", event)


def run_everything(cli: Scenario) -> None:
    """Run every command that has --json, in an order in which each finds something to show."""
    second = Machine(cli.controller.folder.with_name("lab2"))
    Path("token").write_text(cli.json("token")["token"])
    with contextlib.closing(Nas(Path.cwd())) as nas:
        words = ("--token-file", os.path.abspath("token"), "--fake", "--daemon", "--host", second.name)
        joined = second.run("join", *words, "--json", NOVA0_VOLUME_BACKENDS=f"auto,nas:iscsi:{nas.settings}")
        cli.collect("join", json.loads(joined.stdout))
        wait_until(lambda: cli.run("manage service list").count("enabled") >= 2, "the second host has registered")
        cli.each(f"volume manage media nas {LUN}\nvolume unmanage media")
    _servers(cli)
    _oidc(cli)
    _addons(cli)
    _directory(cli)
    _dns(cli)
    _shares(cli)
    _applications(cli)
    _volumes(cli)
    _administration(cli)
    cli.each("standby add lab2\nstandby status\ncontrollers\nfailover disable\ntls status\naddon list")
    cli.json("failover status", codes=(1,))
    cli.json("standby rm")
    _clients(cli)
    _with_stand_ins(cli)
    cli.json(f"alert add http://127.0.0.1:{free_port()}/")
    cli.json("alert test", codes=(1,))
    cli.each("alert list\nalert show webhook\nalert mute\nalert set webhook --reminders off\nalert rm webhook")
    _mesh(cli)
    _loss_of_a_host(cli, second)
    cli.each("mesh rotate --root-key state/mesh/root.key --yes\nnode rekey")
    _bare_metal(cli)
    _cells(cli)
    os.kill(cli.json("up --fake --ephemeral --daemon --port 0")["pid"], signal.SIGTERM)


def _servers(cli: Scenario) -> None:
    Path("disk.raw").write_bytes(bytes(1 << 20))
    cli.each("""
        launch tiny web --host lab1
        launch tiny db --host lab1
        replicate db --off
        ps --all
        ps --local
        list
        guests
        guests release
        trace web
        stop web
        start web
        restart web
        rescue web
        unrescue web
        rebuild web tiny --yes
        resize web m1.micro --confirm
        snapshot web copy
        snapshot create web monday
        snapshot list web
        snapshot show web monday
        snapshot restore web monday --yes
        snapshot rm web monday
        shelve web
        unshelve web
        expire web 12h
        lock web --reason important
        unlock web
        tag web red
        untag web red
        set web --description shop
        migrate db lab2
        drain lab2
        net trace web db --port 22
        expose web 80
        expose
        show web
        expose web 80 --rm
        network lan 192.0.2.200-192.0.2.209
        expose web --lan
        expose web --lan --rm
        balancer create front --port 80 web
        balancer add front db
        balancer remove front db
        balancer set front --port 81
        balancer list
        balancer show front
        balancer delete front --yes
        network add backend
        network
        network rm backend
        flavor add big --cpus 16 --memory 80G --disk 1G
        flavor
        flavor rm big
        hosts
        schedule explain web
        schedule explain --flavor m1.tiny
        schedule record --hosts
        schedule simulate --hosts 2 --servers 3
        image add disk.raw --name extra
        image add --list
        profile create small --memory 1G
        profile list
        profile show small
        profile delete small
        image list
        image show tiny
        flavor show m1.tiny
        network show private
        image quota demo
        aws quota demo
        quota demo
        host ratios
        host app-cpus
        registry add registry.test:5000
        registry list
        registry rm registry.test:5000
        aws env
        cert issue certificate.pem
        cert root
        cert
        import disk.raw imported --yes
        cdrom web --eject
        rm imported
        image rm extra
        host show lab1
        start-order web 1
        firewall list
        secret create web certificate.pem
        secret list
        secret show web
        secret rm web --yes
    """)
    _logins(cli)
    cli.each("undrain lab2\nundrain lab2 --move-back")
    cli.json(f"cert revoke {cli.json('cert')[0]['serial']}")
    cli.json(f"firewall rm {cli.json('firewall add web 443')['id']}")
    done = next(one["id"] for one in cli.json("operation list") if one["kind"] == "drain")
    cli.json(f"operation wait {done}")
    cli.json("operation list --all")
    ask = Cloud.ask  # No operation of a simulated host lasts long enough, so the request to cancel it is left out.
    with mock.patch.object(Cloud, "ask", lambda *given, **more: "POST" in given or ask(*given, **more)):
        cli.json(f"operation cancel {done}")
    cli.run("flavor add big --cpus 8 --memory 60G --disk 1G")
    cli.run("manage quota admin cores=-1 ram=-1")
    for name in ("big1", "big2"):
        cli.run(f"launch tiny {name} --flavor big --host lab1")
    assert cli.json("rebalance")["moves"]
    cli.run("rm big1 big2")
    cli.run("flavor rm big")
    cli.run("vpn demo --client laptop", codes=(1,))  # The VPN is stored, but a fake host cannot run it.
    cli.json("vpn demo --list")
    _vpn(cli)


def _vpn(cli: Scenario) -> None:
    """Run the verbs of `vpn` without waiting for its server."""
    from nova0.cli.cloud import vpns

    running = {"error": None, "endpoint_address": "192.0.2.1"}
    with mock.patch.object(vpns.Project, "_applied", lambda project, vpn, otherwise: vpn | running):
        for verb in ("create phone", "list", "revoke phone", "delete"):
            cli.json(f"vpn {verb} --project demo")


def _logins(cli: Scenario) -> None:
    """Run the SSH commands with a stand-in for ssh, because a simulated server has no guest."""
    from nova0.cli.servers import secure_shell

    with mock.patch.object(secure_shell, "command_line", return_value=["true"]):
        cli.each("shell web\ncp disk.raw web:")
        cli.collect("exec", json.loads(cli.run("exec --json web uname")))


def _clients(cli: Scenario) -> None:
    own = {"OS_CLIENT_CONFIG_FILE": os.path.abspath("laptop.yaml")}
    with mock.patch("sys.stdin", io.StringIO(cli.json("client --local")["credentials"])):
        url = cli.json("client add --name laptop", **own)["url"]
    auth = {"auth_url": f"{url}/identity/v3", "application_credential_id": "0", "application_credential_secret": "0"}
    Path("laptop.yaml").write_text(json.dumps({"clouds": {"laptop": {"auth": auth, "nova0_login": url}}}))
    cli.json("logout --name laptop", **own)


def _with_stand_ins(cli: Scenario) -> None:
    """Run the commands whose work needs systemd, packages, a CA or the loss of the controller, without that work."""
    from nova0.cli.cluster import tls

    call = tls.call
    with (
        mock.patch("nova0.host.virt.redfish.boot_iso.build"),
        mock.patch("nova0.host.image.debian.build"),
        mock.patch("nova0.cli.cluster.promotion.promote"),
        mock.patch("nova0.cli.cluster.failover.enable"),
        mock.patch("nova0.cli.cluster.failover.recover", return_value=["lab2"]),
        mock.patch.object(tls, "call", lambda args, method, **more: call(args, "status")),
    ):
        cli.each("node build\nimage build debian --output built\nstandby promote\ntls acme --off\ntls renew")
        cli.each("failover enable\nfailover recover")
    with (
        mock.patch.multiple("nova0.cli.machine.unit", runs_systemd=mock.DEFAULT, enable=mock.DEFAULT),
        mock.patch("os.geteuid", return_value=0),
    ):
        cli.json("enable")


def _oidc(cli: Scenario) -> None:
    from nova0.cli.cloud import login

    def approve_at_once(form: dict[str, str]) -> dict[str, str]:
        device = provider.start_device(form)
        provider.approve("ann", device["verification_uri"])
        return device

    with contextlib.closing(Standard()) as provider, mock.patch.object(login, "time"):
        provider.methods, provider.device = ("none",), approve_at_once
        cli.json(f"sso add portal --issuer {provider.issuer} --client-id nova0 --public-client")
        cli.run("sso-rule add staff --provider portal --project demo")
        cli.json(f"login {cli.controller.entry()['auth']['auth_url']} --provider portal --name portal")
        cli.run("sso rm portal --yes")


def _addons(cli: Scenario) -> None:
    """Run the commands without downloading or starting Heat."""
    from nova0.cli.cluster import addons

    running = cli.json("addon show heat") | {"status": "running"}
    with mock.patch.multiple(addons, _download=mock.Mock(), administrator=mock.Mock(), listed=lambda _: [running]):
        cli.each("addon install heat\naddon enable heat")
    cli.json("addon disable heat")
    _ceph(cli)


def _ceph(cli: Scenario) -> None:
    """Run the commands against the status of a finished change, because simulated hosts run no Ceph."""
    from nova0.cli.cluster import ceph
    from nova0.controller.ceph.status import Disk, Status

    disk = Disk("id", "lab1", "", 4 << 30, 0, True, "ready", True, "16.2.15", "")._asdict()
    status, admin = Status("running", data="safe", capacity_gb=3)._asdict() | {"disks": [disk]}, mock.Mock()
    admin().ask().json.return_value = {"warnings": []}
    with mock.patch.multiple(ceph, administrator=admin, fetch=lambda _: status):
        cli.each("ceph status\nceph add lab1\nceph replace lab1 --yes\nceph rm lab1 --yes\nceph grow 8G\nceph restart")


def _directory(cli: Scenario) -> None:
    with Slapd(Path("slapd").absolute()) as server:
        cli.each(f"""
            ldap add campus {server.options()}
            sso list
            sso show campus
            sso users campus
            sso set campus --check-interval 1h
            sso check campus
            sso-rule add staff --project demo
            sso-rule add staff --own-project sandbox
            class add --group staff --name seminar
            sso-rule list
            sso-rule rm staff --project demo
            sso rm campus --yes
        """)


def _dns(cli: Scenario) -> None:
    Path("lab.zone").write_text("www 60 IN A 192.0.2.1\n")
    cli.each("""
        dns create one.example
        dns import lab.zone --zone two.example
        dns set db.one.example A 192.0.2.2
        dns list
        dns show one.example
        dns unset db.one.example A
        dns delete one.example --yes
        dns delete two.example --yes
    """)


def _applications(cli: Scenario) -> None:
    """Update a simulated OCI container between images that were uploaded, because the scenario has no registry."""
    cloud, config = Cloud.named(state_path=cli.controller.folder / "state"), json.dumps({"Cmd": ["serve"]})
    for version in range(4):
        attributes = {"name": f"app{version}", "disk_format": "raw", "container_format": "docker"}
        image = cloud.post("image", "/images", attributes | {"img_oci_config": config})
        with open("disk.raw", "rb") as file:
            cloud.put_bytes(f"/images/{image['id']}/file", file)
    cli.run("launch app0 app")
    cli.each("set app --env A=b\nshow app\nps --updates")
    cli.run("stop app")
    for version in (1, 2, 3):
        cli.json(f"update app app{version}")
    cli.run("rm app")
    cli.collect("run", json.loads(cli.run("run --json --dry-run -p 8080:80 nginx")))


def _shares(cli: Scenario) -> None:
    host = cli.controller.name
    cli.run(f"launch tiny media --host {host}")
    cli.each(f"""
        share create media /mnt --read-only --host {host}
        share attach media media --restart
        share list
        share show media
        share detach media media --restart
    """)
    assert "/mnt" in cli.run("share show media")
    cli.json("share rm media")
    cli.run("rm media")


def _volumes(cli: Scenario) -> None:
    cli.each("""
        volume create data 1
        volume extend data 2
        volume attach data web
        volume list
        volume show data
        show web
        copy web twin --no-volumes
        rename twin second
        rm second
        volume detach data
    """)
    [on_first_host] = [one["os-vol-host-attr:host"].startswith("lab1") for one in cli.json("volume list")]
    cli.json(f"volume migrate data {'lab2' if on_first_host else 'lab1'}")
    cli.each("""
        volume snapshot data before
        volume list --snapshots
        volume revert data --yes
        volume snapshot data spare
        volume snapshot list
        volume snapshot show spare
        volume snapshot rm spare --yes
        volume backup data monday
        volume backups
        volume restore monday restored
        volume rm restored --yes
        backup-plan add web
        backup-plan
        usage --all
    """)
    Path("shared").mkdir()
    Path("shared/notes").write_text("text")
    cli.each(f"share create saved {os.path.abspath('shared')} --host lab1\nshare set saved --backup")
    [own], whole = cli.json("backup-plan"), cli.json("backup-plan add --all --to nightly --encrypt --test-every 0")
    for plan in (own["id"], whole["id"]):
        cli.each(f"backup-plan run {plan}\nbackup-plan set {plan} --keep 2\nbackup-plan show {plan}")
    backup = cli.json("backup list")["backups"][0]["name"]
    cli.each(f"backup protect {backup}\nbackup unprotect {backup}")
    cli.each("backup files --share saved\nbackup fetch --share saved /notes\nshare rm saved")
    cli.each("backup-plan\nbackup-plan restore web --list\nbackup-plan restore web --yes")
    cli.json(f"backup-plan rm {cli.json('backup-plan add --volume data')['id']}")


def _administration(cli: Scenario) -> None:
    Path("os101.csv").write_text("user\nalice\n")
    cli.each("""
        version
        config show
        page
        ui
        class add os101.csv --dry-run
        class add os101.csv --expires 30d
        class launch os101 tiny homework
        class list
        class list os101
        class expire os101 60d
        class rm os101 --yes
        operation list
        manage db version
        manage db sync-clock --yes
        manage db purge --days 0 --dry-run
        manage db archive deleted.jsonl --days 0 --yes
        manage flavor create big --vcpus 4 --ram 8192 --disk 40
        manage flavor list
        manage project create lab
        manage project list
        manage user create bob --project lab
        manage user list
        manage network create lab --project lab --cidr 10.20.0.0/24
        manage network list
        manage network audit
        manage placement audit
        manage quota lab instances=30
        manage service list
        backup backup.tar
        backup --all backups --verify --prune 1 --list
        backup list backups
        backup verify backups
        backup test backups --server web
        backup prune backups --keep 1
        export web --format raw
        restore backups --disks
        restore backups --server web --as web-restored
        rm web-restored
        store copy state/store.sqlite copy.sqlite
        store accept
        store files
        adopt
    """)
    cli.json(f"backup rm backups {cli.json('backup list backups')['backups'][0]['name']} --yes")
    cli.each("doctor --fake\nstatus\nupgrade-check", codes=(0, 1, 2))
    cli.each("restore backup.tar --yes\nmanage db sync", NOVA0_STATE_PATH=os.path.abspath("restored"))


def _mesh(cli: Scenario) -> None:
    cli.each("""
        agents
        agents describe
        agents tasks lab1/controller
        ping
        top --once
        top --servers --once
        mesh graph
        call compute@lab1 inventory
        cast user/nobody hello
        operator create ann --out ann.key
        operator list
        operator renew --key ann.key
        operator revoke ann --yes
    """)
    cli.found |= {f"metric {family['name']}" for family in cli.json("metrics lab1/controller")}


def _loss_of_a_host(cli: Scenario, second: Machine) -> None:
    with cli.watching("server", "cast", "member"):
        cli.json("launch tiny stranded --host lab2 --network private")
        cli.json("down", **second.environment)
    cli.each("""
        evict lab2 --yes
        evict --list
    """)
    cli.json("fence lab2 --force")
    cli.each("evacuate-host lab2 --yes")


def _bare_metal(cli: Scenario) -> None:
    agent = Machine(cli.controller.folder.with_name("metal"))
    agent.environment["PYTHONPATH"] = str(REPO)
    Path("token").write_text(cli.json("token")["token"])
    joining = ("--token-file", os.path.abspath("token"), "--daemon", "--host", agent.name)
    try:
        agent.run("join", *joining, "--driver", "tests.baremetal.simulated:SimulatedDriver")
        cli.json("node add one https://bmc.invalid/1 --class small", **agent.environment)
        cli.json("node list", **agent.environment)
        for line in ("node wipe one --yes", "node rm one"):
            wait_until(lambda: cli.json("node list", **agent.environment)[0]["state"] == "available")
            cli.json(line, **agent.environment)
        cli.collect("leave", agent.json("leave", "--purge", "--yes"))
        assert not agent.state.exists(), "The nodes' credentials must be purged too."
    finally:
        agent.remove()


def _cells(cli: Scenario) -> None:
    east = Machine(cli.controller.folder.with_name("east"))
    try:
        started = east.json("up", "--fake", "--daemon", "--public", "127.0.0.1", "--port", str(free_port()))
        assert started["running"] and started["api_url"].startswith("https://127.0.0.1:")
        cli.collect("up", started)
        Path("token").write_text(cli.json("cell token", **east.environment)["token"])
        cli.each("cell add east --token-file token\ncell list\nlaunch tiny far --cell east")
        cli.each("show far\nschedule explain far")
        cli.json("cell list", **east.environment)
        for line in ("disable east", "enable east", "weight east -5", "rm east --force"):
            cli.json(f"cell {line}")
        cli.each("cell token\ncell revoke", **east.environment)
        assert not cli.json("destroy --purge --yes", **east.environment)["running"]
    finally:
        east.remove()


def current(controller: Machine) -> Interface:
    """Run the scenario on a cloud that `fake_cloud` started, and return the keys that it found."""
    command = [sys.executable, "-m", "tests.compat.json_keys", str(controller.folder)]
    environment = {**controller.environment, "OS_CLOUD": "nova0-admin"}
    output = subprocess.check_output(command, cwd=REPO, env=environment, stdin=subprocess.DEVNULL, timeout=600)
    return {name: {} for name in json.loads(output)}


if __name__ == "__main__":
    for module in ("nova0.cli.cloud.cloud", "nova0.cli.machine.mesh_door", "nova0.cli.store.offline"):
        importlib.import_module(module)
    importlib.import_module("nova0.controller.api.application").load()
    scenario = Scenario(Machine(Path(sys.argv[1])))
    with contextlib.chdir(scenario.controller.folder):
        run_everything(scenario)
    json.dump(sorted(scenario.found), sys.stdout)
