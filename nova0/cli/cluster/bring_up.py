"""`nova0 up` and the tail of `nova0 join`, step by step: role, processes, seeds, clouds.yaml, farewell line."""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import os
import shlex
import shutil
import signal
import sys
import time
from pathlib import Path
from typing import Any

from nova0 import __version__
from nova0.cli import asking
from nova0.cli.checks import configuration, proxies
from nova0.cli.cloud import clouds, new_cloud, seed, ssh_key
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.cluster import controllers, first_start, host_names, leaving
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.machine import processes, settings, start, wait
from nova0.cli.machine import role as roles
from nova0.cli.machine.person import Person, caller
from nova0.cli.machine.role import Role
from nova0.cli.output import Progress
from nova0.cli.servers import built_images
from nova0.system import atomic_file, outside, paths


def up(args: argparse.Namespace) -> int:
    """Exit code of `nova0 up`."""
    began = time.monotonic()
    conf = settings.load(args)
    state_path = Path(conf.state_path)
    already = _already(state_path)
    if already:
        others = first_start.not_as_it_runs(args, state_path)
        if others:
            other = " and ".join(others)
            raise Failure(
                f"nova0 is already running without this {other}: run `nova0 down` (guests keep running) and retry"
            )
        print(already)
        return 0
    if paths.is_replicated(state_path) and (others := _fixed_by_failover(args, state_path)):
        raise Failure(f"{others[0]} cannot be used while failover is enabled: run `nova0 failover disable` first")
    host_names.refuse_bad(args.host, conf)
    roles.make_state(state_path)
    leaving.refuse_if_leaving(state_path)
    if args.new_store or args.this_store:
        _say_which_store(args, state_path)
    controllers.finish_joining(state_path)
    # A machine that has run before must start its guests even if a port or an address is unavailable.
    is_new = roles.load(state_path) is None or "--port" in first_start.not_as_it_runs(args, state_path)
    role = first_start.role_of(args, state_path, conf)

    assert processes
    host = host_names.settle(args.host, role, state_path, conf)
    if is_new:
        first_start.check_port(role)
    if "controller" in role.runs:
        first_start.ensure_cluster(state_path, host)
    is_new_cloud = roles.load(state_path) is None and not args.this_store
    return run(
        role,
        state_path,
        daemon=args.daemon,
        seeding=not args.no_seed,
        began=began,
        needs_ports=is_new,
        is_new_cloud=is_new_cloud,
    )


def _fixed_by_failover(args: argparse.Namespace, state_path: Path) -> list[str]:
    """Return the given options that would change the database or the API's address."""
    changed = [one for one in first_start.not_as_it_runs(args, state_path) if one in ("--port", "--public", "--vip")]
    return changed + ["--new-store"] * args.new_store


def _say_which_store(args: argparse.Namespace, state_path: Path) -> None:
    """The operator's word on a store that a start refuses."""
    from nova0.controller.db import access, witness
    from nova0.controller.db.backends import factory

    if args.new_store and args.this_store:
        raise Failure("--new-store and --this-store contradict each other: choose one", code=2)
    if args.this_store:
        witness.want_this(state_path)
        return
    with access.refusals():
        location = factory.configured(state_path)
        if not isinstance(location, Path) and witness.look(location) is not None:
            raise Failure("--new-store does not erase a PostgreSQL database: set the option `store` to an empty one")
    asking.confirm(
        f"Start with an empty database in {state_path}? The cloud will forget all servers, networks, images and "
        "users. Guests keep running.",
        args.yes,
    )
    aside = witness.want_new(state_path)
    if aside:
        print(f"the old database was moved to {aside}")


def run(
    role: Role,
    state_path: Path,
    *,
    daemon: bool,
    seeding: bool,
    began: float,
    needs_ports: bool = True,
    is_new_cloud: bool = False,
) -> int:
    """Start the processes of `role`, seed, say where everything is; then stay unless `daemon`.

    With `needs_ports`, a listener that cannot be bound ends the start. Otherwise its process keeps trying.
    """
    configuration.warn_at_start()
    _public_url(role)
    _renew_certificates(state_path)
    signal.signal(signal.SIGTERM, _as_interrupt)
    progress = Progress(quiet=True)
    supervisor = start.start(role, state_path, daemon=daemon)
    try:
        door = FrontDoor(state_path, began, needs_ports=needs_ports)
        running = start.wait_ready(role, state_path, supervisor, seen=door.seen)
        roles.save(state_path, role)
        progress, has_tiny, failure = Progress(), True, door.failure
        if seeding and door.demo:
            try:
                admin = Cloud(door.admin_entry, "nova0-admin")
                admin.sign_in()
                if is_new_cloud:
                    new_cloud.prepare(admin, door.demo.project_id)
                has_tiny = _seed(role, state_path, door.demo, admin, progress)
            except Failure as error:
                failure = error
    except BaseException:
        progress.end()
        with contextlib.suppress(ProcessLookupError):
            supervisor.terminate()
            supervisor.wait()
        raise
    progress.end()
    _say_if_not_found()
    if failure:  # The agents keep running, because a guest may be the router or the time server that the fix needs.
        print(f"nova0: all processes are running, but the API check failed: {failure.message}", file=sys.stderr)
    else:
        _farewell(role, state_path, running.facts, time.monotonic() - began, door.answered_s, has_tiny)
    if daemon:
        return failure.code if failure else 0
    sys.stdout.flush()
    try:
        return running.follow()
    except KeyboardInterrupt:
        print(wait.STOPPED, file=sys.stderr)
        return wait.EXIT_STOPPED


def _renew_certificates(state_path: Path) -> None:
    """Replace the dated certificates of an earlier release, and the copies of the CA that `nova0 up` has written."""
    if not (state_path / "tls/ca.key").exists():
        return
    from nova0.controller import tls

    try:
        tls.remove_dates(state_path / "tls")
        body = (state_path / "tls/ca.pem").read_bytes()
        for path in (Path(one["path"]) for one in outside.everything(state_path, outside.CA)):
            if outside.is_as_written(state_path, path) and path.read_bytes() != body:
                owner = path.stat()
                with atomic_file.writing(path, 0o644) as file:
                    file.write(body)
                    os.fchown(file.fileno(), owner.st_uid, owner.st_gid)
                outside.remember(state_path, outside.CA, path, body)
    except (OSError, ValueError) as error:
        print(f"nova0: the certificates in {state_path / 'tls'} could not be renewed: {error}", file=sys.stderr)


def _say_if_not_found() -> None:
    """Without mDNS all works but that machines find each other by themselves."""
    from nova0.cli.checks import links
    from nova0.config import CONF
    from nova0.drivers.findings import WARNING

    finding = links.multicast() if CONF.mesh.mdns else None
    if finding is not None and finding.level == WARNING:
        print(f"nova0: multicast: {finding.found}: {finding.remedy}", file=sys.stderr)


def _as_interrupt(number: int, frame: Any) -> None:
    raise KeyboardInterrupt


def _already(state_path: Path) -> str:
    if processes.holder(state_path, "up") is None:
        return ""
    facts = processes.facts(state_path, "controller") or processes.facts(state_path, "host")
    if facts is None:
        return "nova0 is already starting: check its status with `nova0 agents`"
    where = f" at {facts['api_url']}" if facts.get("api_url") else ""
    if processes.runs_other_version(state_path):
        return (
            f"nova0 is already running{where}, but with another version than the installed {__version__}: nothing "
            "changed. Run `nova0 down` and `nova0 up` to switch; guests keep running"
        )
    return f"nova0 is already running{where}: nothing changed (`nova0 down` stops it; guests keep running)"


def _public_url(role: Role) -> None:
    address = role.environment.get("NOVA0_PUBLIC_ADDRESS")
    if address:
        from nova0.processes.node_options import reachable_address

        address = reachable_address(address)
        port = role.environment.get("NOVA0_API__OSAPI_LISTEN_PORT", "8774")
        shown = f"[{address}]" if ":" in address else address
        role.environment["NOVA0_API__PUBLIC_URL"] = f"https://{shown}:{port}"


class FrontDoor:
    """What is done the moment a process is ready: its notes are said, the API is signed in to."""

    def __init__(self, state_path: Path, began: float, *, needs_ports: bool) -> None:
        self._state_path, self._began, self._needs_ports = state_path, began, needs_ports
        self.demo: Cloud | None = None
        self.failure: Failure | None = None  # This is the reason why the API refused the sign-in.
        self.admin_entry: dict[str, Any] = {}
        self._shown: set[str] = set()  # notes; both processes of a machine may have the same
        self.answered_s = 0.0  # from the start of `up` to the first answered call

    def seen(self, name: str, facts: dict[str, Any]) -> None:
        for note in facts.get("notes") or []:
            if note not in self._shown:
                print(note, flush=True)
            self._shown.add(note)
        if (error := facts.get("listen_error")) and self._needs_ports:
            raise Failure(error)
        if problem := facts.get("api_problem"):  # A sign-in would send the password to whatever has the port.
            self.failure = Failure(problem)
            return
        if error:
            print(f"nova0: {error}", file=sys.stderr)
        if name == "controller":
            entries = write_clouds(self._state_path, facts["api_url"])
            self.demo, self.admin_entry = Cloud(entries["nova0"], "nova0"), entries["nova0-admin"]
            try:
                self.demo.sign_in()
            except Failure as failure:
                self.demo = None
                if facts.get("failover"):
                    print(f"the API is not available until a controller leads: {failure.message}", flush=True)
                    facts["is_waiting"] = True
                else:
                    self.failure = failure
            self.answered_s = time.monotonic() - self._began


def _seed(role: Role, state_path: Path, demo: Cloud, admin: Cloud, progress: Progress) -> bool:
    """Create the first key, network and image. Return False, after a warning, if the image could not be built."""
    person = caller()
    progress.stage("SSH key and network")
    key_file = ssh_key.path_of(person, state_path)
    public_key = ssh_key.ensure(key_file, person, state_path)
    if not seed.keypair(demo, public_key):
        progress.end()
        own = f"nova0: a different key pair named `{seed.KEY}` already exists, so {key_file} was not imported"
        print(own, file=sys.stderr)
    try:
        seed.owner(admin, demo.project_id, public_key)
    except Failure as failure:
        progress.end()
        print(f"nova0: the user admin did not get its SSH key or start project: {failure.message}", file=sys.stderr)
    if not role.seeded:
        seed.network(demo)
        seed.rules(demo)
        role.seeded = True
        roles.save(state_path, role)
    progress.stage("image")
    is_root_filesystem = (mode := role.vm_mode()) in built_images.BUILDABLE
    try:
        if is_root_filesystem:
            seed.root_filesystem(admin, mode, progress)
        else:
            seed.image(
                admin,
                state_path / "build/tiny",
                role.is_simulated(),
                lambda line: progress.stage("image", line),
                xen=mode == "xen",
            )
    except Exception as error:  # Without a network or apt, the cloud is up all the same.
        if isinstance(error, Failure) and not isinstance(error, built_images.BuildFailure):
            raise
        progress.end()
        advice = f"Run `nova0 {built_images.command(mode)}` later" if is_root_filesystem else seed.WITHOUT_TINY
        print(f"nova0: the cloud works, but the image tiny is missing: {error}. {advice}", file=sys.stderr)
        return False
    return True


def write_clouds(state_path: Path, api_url: str) -> dict[str, dict[str, Any]]:
    """Into the caller's clouds.yaml; beside the state where somebody else's entries have our names there."""
    person = caller()
    known = clouds.passwords(state_path)
    usual, beside = clouds.path_of(person, state_path), state_path / "clouds.yaml"
    taken = clouds.of_others(usual, known)
    path = beside if taken else usual
    if clouds.of_others(path, known):
        raise Failure(f"the entries {', '.join(taken)} in {path} belong to another cloud: rename them")
    if taken:
        print(
            f"nova0: {usual} already has other entries named {', '.join(taken)}, so this cloud's entries were written "
            f"to {path}",
            file=sys.stderr,
        )
    ca_file = _write_ca(state_path, path, person) if api_url.startswith("https:") else None
    entries = {name: clouds.entry(api_url, user, known[user], ca_file) for name, user in clouds.NAMES.items()}
    clouds.merge(path, entries, person)
    outside.remember(state_path, outside.CLOUDS, path)
    if path != beside and beside.exists():
        clouds.take_out(beside, known, person)
    return entries


def _write_ca(state_path: Path, beside: Path, person: Person) -> Path:
    """The cloud's CA where clients find it; under another name where that file is somebody else's."""
    body = (state_path / "tls/ca.pem").read_bytes()
    path = beside.with_name("nova0-ca.pem")
    if path.exists() and path.read_bytes() != body and not outside.is_as_written(state_path, path):
        path = path.with_name(f"nova0-ca-{hashlib.sha256(body).hexdigest()[:12]}.pem")
    if not path.exists() or path.read_bytes() != body:
        person.make_folder(path.parent)
        with atomic_file.writing(path, 0o644) as file:
            file.write(body)
            person.own(file.fileno())
    outside.remember(state_path, outside.CA, path, body)
    return path


def _farewell(
    role: Role, state_path: Path, facts: dict[str, Any], took_s: float, answered_s: float, has_tiny: bool
) -> None:
    if "controller" not in role.runs:
        print(f"this host is up after {took_s:.1f} s: `nova0 agents` lists the cluster's nodes")
        try:
            clouds.find("nova0", state_path)
        except NoCloud:
            print(
                "to use the cloud from this machine, run the command that `sudo nova0 client` prints on the controller"
            )
        return
    where = facts["controller"]["api_url"]
    if facts["controller"].get("is_waiting"):
        print(f"this controller has started after {took_s:.1f} s: `nova0 controllers` shows its state")
        return
    print(f"nova0 is up after {took_s:.1f} s: {where} (first API response after {answered_s:.1f} s)")
    beside = state_path / "clouds.yaml"
    path = beside if beside.exists() else clouds.path_of(caller(), state_path)
    usual = path.parent == caller().home / ".config/openstack"
    if not usual and str(path) != os.environ.get("OS_CLIENT_CONFIG_FILE"):
        print(f"clouds.yaml: {path} (export OS_CLIENT_CONFIG_FILE={shlex.quote(str(path))})")
    print(f"try: {_try(role, has_tiny)}")
    print(f"web UI: {where}/ (`nova0 ui` shows how to sign in)")
    if (behind := proxies.of(where)) is not None:
        print(f"nova0: {behind.found}: `{behind.remedy}` first", file=sys.stderr)
    # Others can read the machine's journal, and a copy of the replicated database may still be catching up.
    if "JOURNAL_STREAM" in os.environ or paths.is_replicated(state_path):
        print("second host: `sudo nova0 token` prints the join command")
        return
    if facts["controller"].get("alone"):
        return
    from nova0.cli.cluster import join_drivers, joining_token, membership

    token, drivers = membership.mint(state_path), join_drivers.of_machine(role)
    print(f"second host: {joining_token.line(token, fake=role.is_simulated(), drivers=drivers)}")


def _try(role: Role, has_tiny: bool) -> str:
    """A first line to copy: programs by names that the caller's shell finds."""
    nova0, found = os.path.abspath(sys.argv[0]), shutil.which("nova0")
    if os.path.basename(nova0) != "nova0" or (found and os.path.samefile(found, nova0)):
        nova0 = "nova0"
    steps = ["openstack --os-cloud nova0 server list"] if shutil.which("openstack") else []
    if has_tiny:
        steps.append(f"{nova0} launch tiny first")
    elif (mode := role.vm_mode()) in built_images.BUILDABLE:
        steps += [f"{nova0} {built_images.command(mode)}", f"{nova0} launch {built_images.name_of('tiny', mode)} first"]
    else:
        steps += [f"{nova0} image add alpine", f"{nova0} launch alpine first"]
    return "; ".join([*steps, f"{nova0} {'ps' if role.is_simulated() else 'ssh first'}"])
