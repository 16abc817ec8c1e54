"""Write a server's disk or a volume into a file that `nova0 import` or QEMU can use.

The server keeps running. On the controller, the command exports from any host. On a host, it exports that host's
own disks and needs no controller. With --from, it reads a backup and needs no cloud at all (docs/how-to/backup.md).
The export of a container is a tar archive of its files.

Example:
    $ sudo nova0 export web
    /home/lab/web.qcow2: 812.3 MB
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Progress, Result, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("file", metavar="FILE", nargs="?", help="the new file (default: SERVER.FORMAT)")
    parser.add_argument(
        "--format", choices=("qcow2", "raw"), default="qcow2", help="file format of a disk (default: qcow2)"
    )
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--disk", metavar="DEVICE", default="vda", help="the disk to export (default: vda)")
    what.add_argument("--volume", action="store_true", help="SERVER names a volume")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--local", action="store_true", help="use this host's records instead of the database")
    source.add_argument(
        "--from", dest="directory", metavar="DIR", help="read from a directory written by `nova0 backup --all PATH`"
    )
    parser.add_argument("--backup", metavar="NAME", help="with --from: the backup to read (default: the newest)")
    options.add_key_file(parser)


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    from nova0.cli.backups.commands import current_items
    from nova0.cli.backups.destinations import Opener
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door
    from nova0.processes.backups.client import Client
    from nova0.processes.backups.exporting import Export, refuse_existing

    if (args.backup or args.key_file) and not args.directory:
        raise Failure(f"{'--backup' if args.backup else '--key-file'} needs --from DIR", code=2)
    file = Path(args.file or f"{args.server.replace('/', '_')}.{args.format}").absolute()
    refuse_existing(file)
    if not file.parent.is_dir():
        raise Failure(f"the directory {file.parent} does not exist")
    kind, device = "volume" if args.volume else "server", args.disk.removeprefix("/dev/")
    progress = Progress(args.json)
    export = Export(kind, args.server, device, file if args.file else file.parent, args.format, progress)
    try:
        if args.directory:
            repository = Opener(args, args.directory).open()
            with repository.reading():
                export.from_backup(repository, args.backup, current_items(args, repository))
        else:
            with mesh_door.local_node(args, ("host",) if args.local else ("controller", "host")) as node:
                export.from_cloud(Client(node))
    finally:
        progress.end()
    file, size = export.file, export.file.stat().st_size

    def print_text() -> None:
        print(f"{file}: {size / 1e6:.1f} MB")
        for note in export.notes:
            say(note)

    return Result({"file": file, "bytes": size, "format": export.disk_format, "notes": export.notes}, print_text)
