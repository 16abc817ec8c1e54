"""Import a disk file, a stopped libvirt domain, or a stopped server of another OpenStack cloud.

A disk file (qcow2, raw, VMDK, VHDX, VHD or VDI) becomes a server or a volume. It may be compressed or in an archive.
A domain, an OVA or an OVF file becomes a server, and a container export of Incus or Proxmox VE becomes a container.
The disk is copied into an image named after the server, and the source is not modified. The guest must get its address
by DHCP. A container keeps its start order, and `nova0 shell` enters it even without a network.

A domain keeps its firmware, disk bus, NIC model and TPM device, but not its UEFI variables or TPM contents. An OVF
gives the size, firmware and NIC model. Other disks become the volumes NAME-2, NAME-3 and so on. A disk file boots with
a BIOS from the virtio bus, unless --property says otherwise.

--from-cloud copies a server with its volumes, size, key pair and security groups (docs/how-to/from-openstack.md). If
something cannot be copied, the command names it, and the exit code is 1.

Ctrl-C removes everything that the import has created. After a failure, repeat the command to resume the import.

Example:
    $ nova0 import /var/lib/libvirt/images/wiki.qcow2 wiki
    Copy /var/lib/libvirt/images/wiki.qcow2 (20 GiB) into the cloud, and boot it as wiki (m1.small)? [y/N] y
    wiki is running at 10.0.0.7: see `nova0 log wiki`
    $ nova0 import --volume /srv/data.raw data
    $ nova0 import --from-cloud old web
"""

from __future__ import annotations

import argparse
import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

from nova0.cli.output import Progress, Result

if TYPE_CHECKING:
    from nova0.cli.imports.job import Job

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="FILE|DOMAIN|SERVER", help="disk file, archive, libvirt domain or server")
    name = parser.add_argument("name", metavar="NAME", help="new server or volume (optional with --from-cloud)")
    name.required = False  # With nargs="?", Python 3.11 would reject an option between the two arguments.
    parser.add_argument("--from-cloud", metavar="CLOUD", help="copy a server from this cloud of your clouds.yaml")
    parser.add_argument("--from-region", metavar="REGION", help="region of that cloud (default: as in clouds.yaml)")
    parser.add_argument("--abort", action="store_true", help="remove the unfinished import with the given name")
    parser.add_argument("--volume", action="store_true", help="create a volume instead of a server")
    parser.add_argument(
        "--flavor", metavar="FLAVOR", help="flavor (default: the smallest that fits, or the server's size)"
    )
    parser.add_argument("--exact-size", action="store_true", help="keep the source's CPUs, memory and disk size")
    parser.add_argument("--network", metavar="NETWORK", help="network, or none for no network (default: private)")
    parser.add_argument(
        "--connect", metavar="URI", default="qemu:///system", help="libvirt connection URI (default: qemu:///system)"
    )
    parser.add_argument(
        "--property",
        action="append",
        metavar="KEY=VALUE",
        help="image property, such as hw_firmware_type=uefi or hw_disk_bus=sata (repeatable)",
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.failure import Failure

    for text in args.property or ():
        if "=" not in text or not text.startswith(("hw_", "os_")):
            raise Failure(f"--property {text}: expected KEY=VALUE, with a key that starts with hw_ or os_", code=2)
    if args.from_region and not args.from_cloud:
        raise Failure("--from-region requires --from-cloud", code=2)
    if args.from_cloud and (args.volume or args.connect != args.parser.get_default("connect")):
        raise Failure("--from-cloud cannot be combined with --volume or --connect", code=2)
    if args.exact_size and (args.flavor or args.volume):
        raise Failure("--exact-size cannot be combined with --flavor or --volume", code=2)
    if not (args.name or args.from_cloud or args.abort):
        raise Failure("specify the NAME of the new server or volume", code=2)
    properties = dict(text.split("=", 1) for text in args.property or ())
    with ExitStack() as stack:
        if args.abort:
            return _abort(args, _job(args, stack, args.name or args.source))
        return (_from_cloud if args.from_cloud else _from_file)(args, stack, properties)


def _job(args: argparse.Namespace, stack: ExitStack, name: str) -> Job:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.imports import journal
    from nova0.cli.imports.job import Job

    cloud, kind = Cloud.of(args), "volume" if args.volume else "server"
    opened = stack.enter_context(journal.opened(cloud.project_id, kind, name))
    return Job(cloud, opened, kind, name, Progress(quiet=args.json))


def _from_file(args: argparse.Namespace, stack: ExitStack, properties: dict[str, str]) -> Result | int:
    from nova0.cli import terminal
    from nova0.cli.failure import Failure
    from nova0.cli.imports import from_file, new_server
    from nova0.cli.operations import importing
    from nova0.cli.servers import servers

    found = importing.find(args.source, args.connect, must_boot=not args.volume, stack=stack, quiet=args.json)
    warning = found.warning
    for note in found.notes:
        terminal.complain(f"warning: {terminal.cell(note)}")
    found.properties.update(properties)
    job = _job(args, stack, args.name)
    if args.volume:
        if found.further or args.flavor or args.network:
            raise Failure("--volume requires a single disk and cannot be combined with --flavor or --network", code=2)
        volume = from_file.create_volume(job, found, yes=args.yes)
        attach = f"nova0 volume attach {servers.typed(job.name)} SERVER"
        return Result(volume, f"imported volume {job.name} ({found.size_gb} GiB): attach it with `{attach}`")
    plan = from_file.plan(job, found, args.flavor, has_exact_size=args.exact_size)
    if warning:
        print(warning, file=sys.stderr)
    return _report(args, job, new_server.create(job, plan, args.network, yes=args.yes))


def _from_cloud(args: argparse.Namespace, stack: ExitStack, properties: dict[str, str]) -> int:
    from nova0.cli.imports import from_cloud, new_server
    from nova0.cli.imports.source_cloud import SourceCloud

    source = SourceCloud(args.from_cloud, args.from_region)
    server = from_cloud.find(source, args.source)
    job = _job(args, stack, args.name or server["name"])
    job.source = source
    original = from_cloud.SourceServer(job, source, server["id"], properties)
    plan = original.plan(args.flavor, has_network=args.network != "none")
    return _report(args, job, new_server.create(job, plan, args.network, yes=args.yes))


def _abort(args: argparse.Namespace, job: Job) -> Result:
    from nova0.cli import asking
    from nova0.cli.failure import Failure

    if not job.record.fingerprint:
        raise Failure(f"you have no unfinished import of the {job.kind} {job.name} on this machine")
    if job.has_started():
        job.finish()
        raise Failure(f"the server {job.name} has already started and may have new data, so it was kept")
    asking.confirm(f"Delete everything that the unfinished import of {job.name} has created?", args.yes)
    job.abort()
    return Result({"name": job.name}, f"removed the unfinished import of {job.name}")


def _report(args: argparse.Namespace, job: Job, summary: dict[str, Any]) -> int:
    from nova0.cli.failure import Failure
    from nova0.cli.servers import host_dependencies, servers

    host_dependencies.warn(job.cloud, summary["id"])
    addresses = "".join(f" at {one}" for one in summary["addresses"])
    line = f"{job.name} is running{addresses}: see `nova0 log {servers.typed(job.name)}`"
    Result(summary, lambda: print(line)).show(args.json)
    if summary["not_copied"]:
        raise Failure(f"{job.name} was imported without {'; '.join(summary['not_copied'])}")
    return 0
