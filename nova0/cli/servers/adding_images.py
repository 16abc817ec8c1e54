"""`nova0 image add`: a file or an address, verified, unpacked and looked into here, then given to the cloud.

What is fetched lies in a file without a name, so that nothing of it stays however this ends. The cloud hears of an
image only when its bytes are known to be right; an upload that fails takes its image away again.

If the controller may download the URL, it does this work in an operation that continues without the client.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import signal
import tempfile
import uuid
from collections.abc import Generator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import unquote, urlsplit

import requests

from nova0 import oci_layout
from nova0.cli import terminal
from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.output import Progress
from nova0.cli.servers import image_kinds, platforms, servers
from nova0.cli.servers.short_names import is_distribution
from nova0.controller.image import distributions
from nova0.disk_image import layout
from nova0.disk_image.unpacking import detection, runner
from nova0.disk_image.unpacking.messages import Hardware
from nova0.objects import oci
from nova0.objects.architecture import X86_64
from nova0.objects.image import WARNING_PROPERTY
from nova0.system import free_space

BLOCK = 1 << 20
MOST_TEXT_BYTES = distributions.MAX_TEXT_BYTES
SPARE_BYTES = free_space.RESERVE_BYTES  # left free where it is fetched to: the cloud's own store may lie there
TIMEOUT_S = (10, 60)  # connect, read
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_ZEROES = bytes(BLOCK)
_TAR_SUFFIX = re.compile(r"\.(tar|tgz|txz|tzst)\b", re.IGNORECASE)


@dataclass(frozen=True, kw_only=True)
class Source:
    """`checksums`: SHA-256 or SHA-512 of the file as it is offered, in hex; all must be right."""

    place: str  # path or address
    name: str
    checksums: tuple[str, ...] = ()
    properties: dict[str, str] = field(default_factory=dict)
    min_ram_mb: int = 0
    is_named: bool = False  # Whether the user chose the name. Otherwise a saved container image is named after its tag.

    @property
    def is_remote(self) -> bool:
        return "://" in self.place


def check_sha256(sha256: str | None) -> None:
    if sha256 is not None and not re.fullmatch(r"[0-9a-fA-F]{64}", sha256):
        raise Failure(f"--sha256 {sha256:.80}: a SHA-256 has 64 hexadecimal digits", code=2)


def source_of(word: str, sha256: str | None, mirror: str | None, arch: str = X86_64) -> Source:
    """What FILE, URL or short name means; for a short name the checksum is looked up. Raises Failure."""
    check_sha256(sha256)
    checksums = (sha256.lower(),) if sha256 is not None else ()
    if not is_distribution(word):
        if "://" in word and urlsplit(word).scheme not in ("http", "https"):
            raise Failure(
                f"{word}: only http and https URLs are supported; download the file first, then add it", code=2
            )
        file = unquote(urlsplit(word).path) if "://" in word else word
        return Source(place=word, name=detection.SUFFIXES.sub("", Path(file).name), checksums=checksums)
    try:
        release = distributions.locate(word, mirror, arch, _text)
    except distributions.Unavailable as error:
        raise Failure(str(error)) from None
    return Source(
        place=release.url,
        name=word.lower(),
        checksums=(*checksums, release.checksum),
        properties=release.properties,
        min_ram_mb=distributions.MIN_RAM_MB,
    )


def add(cloud: Cloud, source: Source, *, public: bool, progress: Progress) -> dict[str, Any]:
    """The image as the cloud has it then. Raises Failure, with nothing left anywhere."""
    with closing(add_each(cloud, source, public=public, progress=progress)) as images:
        return next(images)


def add_each(
    cloud: Cloud, source: Source, *, public: bool, progress: Progress
) -> Generator[dict[str, Any], None, None]:
    """Add and yield each image of the source. Only an archive of container images has several. Raise Failure."""
    if not source.name:
        raise Failure(f"{source.place} has no file name: use --name", code=2)
    if source.is_named or not _TAR_SUFFIX.search(source.place):
        refuse_taken(cloud, source.name)
    body: dict[str, Any] = {
        "name": source.name,
        "container_format": "bare",
        "min_ram": source.min_ram_mb,
        "visibility": "public" if public else "shared",
        **source.properties,
    }
    if _controller_may_download(cloud, source) and (image := _import_on_controller(cloud, source, body, progress)):
        yield image
        return
    architecture = source.properties.get("architecture") or platforms.main_architecture(cloud)
    platform, names = f"linux/{oci_layout.platform_of(architecture)}", [source.name if source.is_named else ""]
    with ending_by_signals(), _opened(source, progress) as offered:
        while names:
            with ExitStack() as stack:
                name = names.pop(0)
                [disk], hardware = unpack(stack, offered, source.place, progress, platform=platform, image_name=name)
                attributes = hardware.image_properties() | _attributes(disk, source.place, architecture) | body
                if disk.saved:
                    if source.properties.keys() - {"architecture"}:
                        raise Failure("--user and --uml do not apply to a saved container image", code=2)
                    attributes |= {"name": name or disk.saved.tag or source.name, "container_format": oci.ARCHIVE}
                    names += disk.saved.others
                for one in (attributes["name"], *names):
                    refuse_taken(cloud, one)
                warn(attributes, progress)
                with _new_image(cloud, attributes) as image_id:
                    image = upload(cloud, image_id, disk.file, progress)
            yield image


def prepare(stack: ExitStack, file: BinaryIO, place: str, progress: Progress) -> tuple[BinaryIO, dict[str, Any]]:
    """Return the only disk in a file, and the image attributes that describe it. Raise Failure."""
    [disk], hardware = unpack(stack, file, place, progress)
    return disk.file, hardware.image_properties() | _attributes(disk, place)


def add_pulled(cloud: Cloud, archive: BinaryIO, attributes: dict[str, Any], progress: Progress) -> dict[str, Any]:
    """Measure and upload the OCI archive of a pull, and return the new image. Raise Failure."""
    with ExitStack() as stack:
        [disk], _ = unpack(stack, archive, attributes["name"], progress, measure_only=True)
    with _new_image(cloud, attributes | _attributes(disk, attributes["name"])) as image_id:
        return upload(cloud, image_id, archive, progress)


def warn(image: dict[str, Any], progress: Progress) -> None:
    """Print which files of an image a host will skip or change, if there are any."""
    if warning := image.get(WARNING_PROPERTY):
        progress.end()
        terminal.complain(f"warning: {terminal.cell(warning)}")


def _attributes(disk: runner.Disk, place: str, architecture: str = "") -> dict[str, Any]:
    min_disk = 0 if disk.disk_format == "iso" else -(-disk.virtual_size // layout.GIB)
    try:
        properties = oci_layout.unpacked_properties(disk, place, architecture)
    except oci_layout.InvalidImage as error:
        raise Failure(str(error)) from None
    min_disk = disk.contents.min_disk_gb if disk.contents else min_disk
    return {"disk_format": disk.disk_format, "min_disk": min_disk, **properties}


def unpack(
    stack: ExitStack, file: BinaryIO, place: str, progress: Progress, **options: Any
) -> tuple[list[runner.Disk], Hardware]:
    """Return the disks in the file from this path or URL. They exist until `stack` closes. Raise Failure.

    `options` are those of `runner.unpack`.
    """
    scratch = scratch_directory() or tempfile.gettempdir()

    def watch(used: int) -> None:
        progress.stage("unpacking", amount(used, 0))
        if used and shutil.disk_usage(scratch).free < SPARE_BYTES:
            raise Failure(f"not enough disk space to unpack {place}: set TMPDIR to a directory on a larger disk")

    size, kind, directory = file.seek(0, os.SEEK_END), detection.identify(file.fileno()), None
    if kind == "ovf" and "://" not in place:
        directory = Path(place).absolute().parent
        size = sum(path.lstat().st_size for path in directory.glob("*.vmdk"))
    if kind in detection.READY:
        progress.stage("inspecting")
    try:
        limit = runner.size_limit(size)
        return runner.unpack(
            stack,
            file,
            place,
            scratch=scratch,
            max_bytes=limit,
            watch=watch,
            directory=directory,
            **options,
        )
    except layout.BadFormat as error:
        raise Failure(str(error)) from error


def _controller_may_download(cloud: Cloud, source: Source) -> bool:
    """Return whether to offer the URL to the controller, which accepts no passwords and decompresses nothing."""
    if not source.is_remote:
        return False
    url = urlsplit(source.place)
    if "@" in url.netloc or detection.PACKED_SUFFIX.search(url.path):
        return False
    try:
        return "web-download" in cloud.get("image", "/info/import")["import-methods"]["value"]
    except Failure:
        return False


def _import_on_controller(
    cloud: Cloud, source: Source, body: dict[str, Any], progress: Progress
) -> dict[str, Any] | None:
    """Import the URL and return the image. Return None, leaving no image, if the client must download the file."""
    request = {"uri": source.place, "checksums": source.checksums, "detect_format": True, "delete_on_failure": True}
    try:
        with ending_by_signals(), _new_image(cloud, {"disk_format": "raw", **body}) as image_id:
            operation_id = workflows.start(cloud, "import-image", {"image_id": image_id, **request})["id"]
    except Failure:  # The controller refuses this URL, or is too old to have the operation.
        refuse_taken(cloud, source.name)  # The empty image remains if its deletion failed.
        return None
    hint = f"the import continues; see `nova0 operation wait {operation_id}` or `nova0 operation cancel --help`"
    try:
        for operation in workflows.states(cloud, operation_id):
            progress.stage(operation["stage"], amount(operation["done"], operation["total"]))
    except KeyboardInterrupt:
        raise Failure(f"interrupted: {hint}", code=130) from None
    except NoCloud as error:
        raise Failure(f"{error.message}. When the controller is back, {hint}") from None
    if operation["status"] == "failed" and any(one["outcome"] == "not downloaded" for one in operation["results"]):
        return None
    workflows.check(cloud, operation)
    return dict(cloud.get("image", f"/images/{image_id}"))


def refuse_taken(cloud: Cloud, name: str) -> None:
    """Two images of a name could not be told apart by `launch`. Raises Failure."""
    there = [image for image in cloud.pages("image", "/images", "images", name=name) if image["name"] == name]
    if there:
        state = "" if there[0]["status"] == "active" else f", {there[0]['status']}"
        advice = "Choose another name"
        if there[0]["owner"] == cloud.project_id or cloud.is_admin:
            target = servers.typed(name) if len(there) == 1 else there[0]["id"]
            advice += f", or, if that data is no longer needed, run `nova0 image rm {target}` first"
        raise Failure(f"an image named {name} already exists{state}. {image_kinds.describe(cloud, there[0])}. {advice}")


def _interrupt(number: int, frame: Any) -> None:
    raise KeyboardInterrupt


def ending_by_signals(numbers: Sequence[int] = _SIGNALS) -> AbstractContextManager[None]:
    """A closed terminal and a `kill` end what runs as Ctrl-C does, cleaning up."""
    return _signals(_interrupt, numbers)


@contextmanager
def _signals(handler: Any, numbers: Sequence[int] = _SIGNALS) -> Iterator[None]:
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


@contextmanager
def _opened(source: Source, progress: Progress) -> Iterator[BinaryIO]:
    """The bytes as they are offered, their checksum found right."""
    if source.is_remote:
        with _nameless() as file:
            _fetch(source, file, progress)
            yield file
        return
    try:
        if Path(source.place).exists() and not Path(source.place).is_file():  # a pipe would be waited for
            raise Failure(f"{source.place} is not a regular file")
        file = open(source.place, "rb")  # noqa: SIM115 - closed below
    except OSError as error:
        known = f"; short names: {', '.join(distributions.DISTRIBUTIONS)}" if "/" not in source.place else ""
        raise Failure(f"{source.place}: {error.strerror}{known}") from error
    with file:
        if source.checksums:
            check = _Checksum(source)
            total = os.fstat(file.fileno()).st_size
            for done, block in _counted(iter(lambda: file.read(BLOCK), b"")):
                check.update(block)
                progress.stage("verifying", amount(done, total))
            check.compare()
        yield file


def scratch_directory() -> str | None:
    """Return the directory for large temporary files, or None for the default. /tmp may be in memory."""
    return None if os.environ.get("TMPDIR") or not os.access("/var/tmp", os.W_OK) else "/var/tmp"  # noqa: S108


def _nameless() -> Any:
    """Return a file that disappears with this process."""
    return tempfile.TemporaryFile(dir=scratch_directory())


class _Checksum:
    def __init__(self, source: Source) -> None:
        self._place = source.place
        self._hashes = {
            checksum: hashlib.new("sha512" if len(checksum) == 128 else "sha256") for checksum in source.checksums
        }

    def update(self, block: bytes) -> None:
        for known in self._hashes.values():
            known.update(block)

    def compare(self) -> None:
        """Raises Failure where one is not as expected."""
        for checksum, known in self._hashes.items():
            if known.hexdigest() != checksum:
                raise Failure(
                    f"{self._place}: checksum mismatch: its {known.name.upper()} is {known.hexdigest()}, but should "
                    f"be {checksum}. Nothing was added"
                )


def _counted(blocks: Iterator[bytes]) -> Iterator[tuple[int, bytes]]:
    done = 0
    for block in blocks:
        done += len(block)
        yield done, block


def amount(done: int, total: int) -> str:
    """120 of 340 MB."""
    return f"{done // 10**6} of {total // 10**6} MB" if total else f"{done // 10**6} MB"


def _fetch(source: Source, file: BinaryIO, progress: Progress) -> None:
    check = _Checksum(source)
    progress.stage("fetching", urlsplit(source.place).netloc.rpartition("@")[2])
    with _asked(source.place) as answer:
        if not source.checksums:
            _refuse_open_way(source.place, answer)
        length = answer.headers.get("Content-Length", "")
        total = int(length) if re.fullmatch(r"[0-9]{1,18}", length) else 0
        _refuse_no_room(file, total)
        done = 0
        for done, block in _counted(answer.iter_content(BLOCK)):
            if done > runner.MAX_UNPACKED_BYTES:  # also of zeroes, which take no room
                raise Failure(f"{source.place} exceeds the image size limit of {runner.MAX_UNPACKED_BYTES >> 30} GiB")
            check.update(block)
            write_sparse(file, block)
            progress.stage("fetching", amount(done, total))
        file.truncate(done)
        if total and done != total:
            raise Failure(f"{source.place} ended after {done} of {total} bytes: try again")
    check.compare()


def _text(url: str) -> str:
    """A short page. Raises Failure."""
    with _asked(url) as answer:
        _refuse_open_way(url, answer)
        text = bytearray()
        for block in answer.iter_content(BLOCK):
            text += block
            if len(text) > MOST_TEXT_BYTES:
                raise Failure(f"{url} exceeds the limit of {MOST_TEXT_BYTES >> 20} MiB for an index or checksum file")
    return text.decode(errors="replace")


def _refuse_open_way(url: str, answer: requests.Response) -> None:
    led = [step.url for step in (*answer.history, answer) if not step.url.startswith("https:")]
    if url.lower().startswith("https:") and led:
        raise Failure(f"{url} redirects to the insecure URL {led[0]}: nothing was fetched")


@contextmanager
def _asked(url: str) -> Iterator[requests.Response]:
    """An answer whose body is still to be read, as it lies there. Raises Failure."""
    try:
        with requests.get(url, stream=True, timeout=TIMEOUT_S, headers={"Accept-Encoding": "identity"}) as answer:
            if answer.status_code != 200:
                raise Failure(f"{url}: {answer.status_code} {answer.reason}: check the URL")
            answer.raw.headers.pop("Content-Encoding", None)  # some say so of a packed file, which would be unpacked
            yield answer
    except requests.RequestException as error:
        why = str(error).rpartition(": ")[2].strip("()'\"")
        raise Failure(f"{url} cannot be fetched ({why}): check the network connection and https_proxy") from error


def _refuse_no_room(file: BinaryIO, more: int) -> None:
    room = os.fstatvfs(file.fileno())
    free = room.f_bavail * room.f_frsize
    if free < more + SPARE_BYTES:
        raise Failure(
            f"not enough disk space for the download ({free >> 20} MiB free): set TMPDIR to a directory on a larger "
            "disk"
        )


def write_sparse(file: BinaryIO, block: bytes) -> None:
    """Zeroes take no room."""
    if block == _ZEROES[: len(block)]:
        file.seek(len(block), os.SEEK_CUR)
        return
    _refuse_no_room(file, len(block))
    file.write(block)


class _Body:
    """A file as requests sends it, showing how far it is."""

    def __init__(self, file: BinaryIO, progress: Progress) -> None:
        file.seek(0)
        self._file, self._progress, self._done = file, progress, 0
        self._total = os.fstat(file.fileno()).st_size

    def __len__(self) -> int:
        return self._total

    def __iter__(self) -> Iterator[bytes]:
        return iter(lambda: self.read(BLOCK), b"")

    def read(self, size: int = BLOCK) -> bytes:
        block = self._file.read(max(size, BLOCK))
        self._done += len(block)
        self._progress.stage("uploading", amount(self._done, self._total))
        return block


def upload(cloud: Cloud, image_id: str, file: BinaryIO, progress: Progress) -> dict[str, Any]:
    """Upload the data of a queued image, and return the image."""
    cloud.put_bytes(f"/images/{image_id}/file", _Body(file, progress))
    return dict(cloud.get("image", f"/images/{image_id}"))


@contextmanager
def _new_image(cloud: Cloud, body: dict[str, Any]) -> Iterator[str]:
    """Create an empty image and yield its ID. Delete the image if the block raises an exception."""
    image_id = str(uuid.uuid4())  # known before the cloud knows it: an interrupt may come at any moment
    try:
        cloud.post("image", "/images", {"id": image_id, **body})
        yield image_id
    except BaseException as error:
        with _signals(signal.SIG_IGN):  # this much is still done
            try:
                cloud.delete("image", f"/images/{image_id}")
            except NotFound:
                pass  # it never came to be
            except Failure as failure:
                raise Failure(f"{failure.message}. An empty image {image_id} may have been left behind") from error
        raise
