"""Write the controller's store, keys and images into one file, while it runs.

The store is that of one moment, from SQLite or PostgreSQL, and is compared row by row. Guests' disks are not in it,
nor the bytes of images that are only in S3 or at a URL: it says how many those are.
Who has the file has the cloud's keys and passwords: it is of mode 0600. An earlier backup of that name is replaced once
the new one is whole; no other file is (docs/backup.md).

Example:
    $ sudo nova0 backup /srv/nova0.tar
    /srv/nova0.tar: 5210 rows, 3 images, the cluster's keys; 912.4 MB
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the backup, a tar file")
    parser.add_argument("--no-images", action="store_true", help="leave the bytes of images out")


def run(args: argparse.Namespace) -> int:
    import tempfile
    from pathlib import Path

    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.output import Progress, show_json
    from nova0.cli.store import access
    from nova0.controller.db.transfer import archive

    state_path, file = settings.state_path(args), Path(args.file).absolute()
    location = access.own(state_path)
    if not (state_path / "mesh/signer.key").exists():
        raise Failure(f"no controller's keys are in {state_path}: run this on the controller (see `nova0 agents`)")
    if not file.parent.is_dir():
        raise Failure(f"there is no folder {file.parent}: make it, or name another")
    if file.exists() and not (file.is_file() and archive.is_backup(file)):
        raise Failure(f"{file} is there and is no backup of nova0's: name another file")
    progress = Progress(args.json)
    try:
        with (
            access.connected(location) as source,
            tempfile.TemporaryDirectory(".new", ".nova0", file.parent) as scratch,
        ):
            manifest, gone = archive.write(
                file, source, state_path, Path(scratch), images=not args.no_images, progress=progress.stage
            )
    finally:
        progress.end()
    size = file.stat().st_size
    if args.json:
        images = {"images": manifest.images, "left_out": gone, "images_elsewhere": manifest.elsewhere}
        show_json({"file": file, "bytes": size, "rows": manifest.rows} | images)
        return 0
    print(f"{file}: {manifest.rows} rows, {manifest.images} images, the cluster's keys; {size / 1e6:.1f} MB")
    for line in archive.left_out(manifest.elsewhere):
        print(line)
    for image in gone:
        print(f"image {image} is left out: it was deleted meanwhile")
    return 0
