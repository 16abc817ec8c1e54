"""Back up the controller, or with --all the whole cloud, while it runs.

Without options, the command writes the database, the keys and the images into one tar file, and reports what is not
included. It replaces an earlier backup of that name, but no other file.

With --all, it adds a backup to a repository, including the disks of all servers and volumes. Later backups read only
changed blocks. The exit code is 1 if anything could not be saved. Every backup contains the cloud's keys and passwords,
so encrypt it or keep it secret. `nova0 backup-plan add --all` does this every night (docs/how-to/backup.md).

Example:
    $ sudo nova0 backup --all /srv/backups --prune 7
    backup 000008-20261228T030000Z: the controller, 3 servers, 1 volume; 212.4 MB read from disks, 96.0 MB added
    pruned 1 backup, 88.1 MB
"""

import argparse

from nova0.cli.backups import options
from nova0.cli.output import Progress, Result, counted

JSON = True
_STAGES = {"copy": "copying the database", "check": "verifying the copy", "pack": "writing the archive"}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        nargs="?",
        metavar="PATH",
        help=f"a tar file, or with --all, --verify, --prune or --list {options.DESTINATION}",
    )
    parser.add_argument("--all", action="store_true", help="also save the disks of all servers and volumes")
    parser.add_argument("--verify", action="store_true", help="check the data of all backups in the directory")
    parser.add_argument("--prune", metavar="N", type=int, help="delete all but the newest N backups")
    parser.add_argument("--list", action="store_true", help="list the backups in the directory")
    parser.add_argument("--no-images", action="store_true", help="exclude image data")
    parser.add_argument("--encrypt", action="store_true", help="encrypt a new repository, as is the default in S3")
    options.add_key_file(parser)


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.controller.data_files import references
    from nova0.controller.db import access
    from nova0.controller.recovery import archive
    from nova0.deprecation import warn_user
    from nova0.processes.backups.scratch import scratch_directory
    from nova0.system import atomic_file

    if args.file is None and (args.all or args.prune is not None or not (args.verify or args.list)):
        raise Failure("name a PATH: only --list and --verify default to the destination of the plan", code=2)
    if args.prune is not None and args.prune < 1:
        raise Failure("--prune must keep at least 1 backup", code=2)
    if args.encrypt and not args.all:
        raise Failure("--encrypt needs --all: the tar file of the controller cannot be encrypted", code=2)
    if args.all or args.verify or args.prune or args.list:
        from nova0.cli.backups import commands

        if args.no_images and not args.all:
            raise Failure("--no-images applies only when a backup is written", code=2)
        return commands.backup(args)
    if args.key_file:
        raise Failure("--key-file needs --all, --verify, --prune or --list", code=2)
    state_path, file = settings.state_path(args), Path(args.file).absolute()
    location = access.own(state_path)
    if not (state_path / "mesh/signer.key").exists():
        raise Failure(f"{state_path} has no controller keys: run this on the controller (see `nova0 agents`)")
    if not file.parent.is_dir():
        raise Failure(f"the directory {file.parent} does not exist")
    if file.is_dir():
        raise Failure(f"{file} is a directory: add --all to back up the whole cloud into it, or name a file")
    if file.exists() and not (file.is_file() and archive.is_backup(file)):
        raise Failure(f"{file} exists and is not a nova0 backup: choose another file")
    progress = Progress(args.json)
    try:
        with (
            access.connected(location) as source,
            scratch_directory(state_path) as scratch,
        ):
            manifest, gone = archive.write(
                file,
                source,
                state_path,
                scratch,
                images=not args.no_images,
                progress=lambda stage, _: progress.stage(_STAGES.get(stage, stage)),
            )
            counts, notes = archive.count_disks(source), archive.notes(source)
            # Like `nova0 image list`, the summary does not count kernels and ramdisks.
            parts = source.rows("SELECT id FROM image WHERE container_format IN ('aki', 'ari')")
            image_count = manifest.images - sum(f"{archive.IMAGES}/{id}" in manifest.files for (id,) in parts)
    finally:
        progress.end()
    if atomic_file.is_readable_by_others(file):
        warn_user(
            f"the file system of {file} ignores file modes, so every user of this machine can read the cloud's keys"
        )
    size = file.stat().st_size
    images = {"images": manifest.images, "left_out": gone, "images_elsewhere": manifest.elsewhere}
    disks = {"servers_left_out": counts["server"], "volumes_left_out": counts["volume"]}
    disks["objects_left_out"] = counts["S3 object"]

    def print_text() -> None:
        print(f"{file}: the database, {counted(image_count, 'image')}, the cluster's keys; {size / 1e6:.1f} MB")
        omitted = f"{counted(counts['server'], 'server')} and {counted(counts['volume'], 'volume')}"
        print(f"not in the backup: the disks of {omitted}; `nova0 backup --all DIR` includes them")
        for noun in (data.noun for data in references.declared() if data.is_backed_up and counts.get(data.noun)):
            print(f"not in the backup: the data of {counted(counts[noun], noun)}; --all includes it too")
        for line in archive.left_out(manifest.elsewhere) + notes:
            print(line)
        for image in gone:
            print(f"image {image} was skipped because it was deleted during the backup")

    return Result({"file": file, "bytes": size, "rows": manifest.rows, "notes": notes} | images | disks, print_text)
