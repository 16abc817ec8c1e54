"""Reads the archives of `docker save`, `podman save` and skopeo, and writes one of their images as an OCI archive.

An archive has one or two of these layouts, at its top or in a single directory:

- an OCI layout, with index.json and blobs/sha256/HEX;
- Docker's layout, whose manifest.json is a list that names the files of each image;
- the `dir` layout, whose manifest.json is a registry's manifest, with each blob in a file named HEX.
"""

from __future__ import annotations

import hashlib
import io
import posixpath
import re
import tarfile
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgspec

from nova0.disk_image import layout
from nova0.disk_image.layout import BadFormat
from nova0.disk_image.unpacking import compression
from nova0.disk_image.unpacking.archives import Listing
from nova0.disk_image.unpacking.image_layers import FileTree
from nova0.disk_image.unpacking.messages import IMAGE_NAME, MAX_IMAGES, MAX_JSON_BYTES, Contents, Saved
from nova0.disk_image.unpacking.workspace import BLOCK, Layer, Workspace, blocks_of

MAX_MANIFESTS = 1024
MAX_LAYERS = 1024
_MEDIA = "application/vnd.oci.image"
_REF_NAME = "org.opencontainers.image.ref.name"


class _Descriptor(msgspec.Struct):
    digest: str
    annotations: dict[str, str] | None = None


class _Manifest(msgspec.Struct):
    """Describes an index, or the manifest of one image."""

    manifests: list[_Descriptor] | None = None
    config: _Descriptor | None = None
    layers: list[_Descriptor] | None = None


class _DockerEntry(msgspec.Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None
    repo_tags: list[str] | None = None


class _RootFs(msgspec.Struct):
    diff_ids: list[str] | None = None


class _Config(msgspec.Struct):
    os: str
    architecture: str
    rootfs: _RootFs


@dataclass
class _Image:
    digest: str  # This is the digest of the configuration, which Docker shows as the image ID.
    config: str  # This field and the next have paths in the archive.
    layers: list[str]
    diff_ids: list[str]
    platform: str
    tags: list[str]

    @property
    def names(self) -> list[str]:
        return [*self.tags, self.digest[7:19]]


def directory_of(listing: Listing) -> str | None:
    """Return the directory of a saved container image, or None if the archive is something else."""
    marks = [name for name in listing.files if posixpath.basename(name) in ("oci-layout", "manifest.json")]
    for name in sorted((name for name in marks if name.count("/") < 2), key=len)[:4]:
        if name.endswith("oci-layout") or re.search(rb'"Layers"|"application/vnd\.(oci|docker)\.', listing.head(name)):
            return posixpath.dirname(name)
    return None


class SavedArchive:
    """The methods raise BadFormat, or ValueError if the archive is damaged."""

    def __init__(self, space: Workspace, label: str, listing: Listing, directory: str) -> None:
        self._space, self._label, self._listing, self._directory = space, label, listing, directory
        self._images: dict[str, _Image] = {}
        self._manifests = 0
        self._find_images()

    def measure(self) -> Contents:
        """Return the contents of the only image in an archive that a pull has written."""
        if len(self._images) != 1:
            raise BadFormat(f"{self._label} is not a container image")
        tree, [image] = FileTree(self._space), self._images.values()
        for path in image.layers:
            tree.apply(self._uncompressed(path))
        return tree.contents()

    def convert(self) -> tuple[Layer, Contents, Saved]:
        """Write the image that the job selects as an OCI archive, and verify its layers."""
        image, others = self._choose()
        tree, result = FileTree(self._space), self._space.new(self._label)
        with io.BufferedWriter(Layer(result.fileno(), ""), BLOCK) as file, tarfile.open(fileobj=file, mode="w") as tar:
            writer, layers = _Writer(tar), []
            for path, diff_id in zip(image.layers, image.diff_ids, strict=True):
                if tree.apply(self._uncompressed(path)) != diff_id:
                    raise ValueError(f"the layer {path[:200]} does not match its checksum")
                layers.append(self._copy_layer(writer, path, diff_id))
            config = self._read(image.config)
            manifest = {"config": writer.blob("config.v1+json", config), "layers": layers}
            entry = writer.blob("manifest.v1+json", _document("manifest", manifest))
            index = _document("index", {"manifests": [entry | {"annotations": {_REF_NAME: "latest"}}]})
            for name, data in (("index.json", index), ("oci-layout", b'{"imageLayoutVersion":"1.0.0"}')):
                writer.file(name, len(data), io.BytesIO(data))
        (config_file := self._space.new(self._label, [config])).complete()
        saved = Saved(config=config_file.fileno(), tag=(*image.tags, "")[0], others=[one.names[0] for one in others])
        return result, tree.contents(), saved

    def _choose(self) -> tuple[_Image, list[_Image]]:
        """Return the image with the job's name or else the first, and the other images for the same platform."""
        job, platforms = self._space.job, sorted({one.platform for one in self._images.values()})
        if not platforms:
            raise BadFormat(f"{self._label} has no container image with all its layers: pull it, and save it again")
        images = [one for one in self._images.values() if one.platform == job.platform]
        if not job.platform:
            raise BadFormat(f"{self._label} is a saved container image: add it with `nova0 image add`")
        if not images:
            raise BadFormat(
                f"{self._label} is a container image for {', '.join(platforms)[:200]}, but the hosts need "
                f"{job.platform}: pull or build it with `--platform {job.platform}`, and save it again"
            )
        if len(images) > MAX_IMAGES:
            raise BadFormat(f"{self._label} has more than {MAX_IMAGES} images: save fewer of them in each archive")
        if not job.image_name or len(images) == 1:
            return images[0], images[1:]
        for image in images:
            if {_short(job.image_name), f"{_short(job.image_name)}:latest"} & set(image.names):
                return image, []
        names = ", ".join(one.names[0] for one in images)
        raise BadFormat(f"{self._label} has several images, so the name must be one of these: {names}")

    def _find_images(self) -> None:
        # Docker's list comes first, because it has the tags, and some releases of Docker 25 write a wrong index.
        described = self._read("manifest.json") if self._has("manifest.json") else b"[]"
        found: list[_DockerEntry] | _Manifest = msgspec.json.decode(described, type=list[_DockerEntry] | _Manifest)
        if isinstance(found, _Manifest):
            return self._follow(found, [], 0)
        for entry in found:
            self._add(entry.config, entry.layers or [], entry.repo_tags or [])
        if self._has("index.json"):
            self._follow(msgspec.json.decode(self._read("index.json"), type=_Manifest), [], 0)

    def _follow(self, manifest: _Manifest, tags: list[str], depth: int) -> None:
        """Add the images of an index. An export from containerd lacks the blobs of other platforms."""
        if manifest.config:
            self._add(self._blob(manifest.config), [self._blob(one) for one in manifest.layers or ()], tags)
        for entry in manifest.manifests or ():
            self._count(depth)
            notes = entry.annotations or {}
            name = notes.get("io.containerd.image.name") or notes.get(_REF_NAME, "")
            if self._has(path := self._blob(entry, ".manifest.json")):
                own = [name] if ":" in name or "/" in name else []  # A bare tag such as "latest" is not a name.
                self._follow(msgspec.json.decode(self._read(path), type=_Manifest), tags or own, depth + 1)

    def _add(self, config: str, layers: list[str], tags: list[str]) -> None:
        self._count(0)
        if len(layers) > MAX_LAYERS:
            raise BadFormat(f"{self._label} has an image with more than {MAX_LAYERS} layers")
        if not all(map(self._has, (config, *layers))):
            return
        data = self._read(config)
        with suppress(msgspec.DecodeError):  # Signatures and other artifacts have no image configuration.
            found, digest = msgspec.json.decode(data, type=_Config), f"sha256:{hashlib.sha256(data).hexdigest()}"
            platform, diff_ids = f"{found.os}/{found.architecture}", found.rootfs.diff_ids or []
            if platform != "unknown/unknown" and len(diff_ids) == len(layers):  # An attestation has that platform.
                image = self._images.setdefault(digest, _Image(digest, config, layers, diff_ids, platform, []))
                image.tags += [tag for tag in map(_short, tags) if IMAGE_NAME.match(tag)]

    def _count(self, depth: int) -> None:
        self._manifests += 1
        if self._manifests > MAX_MANIFESTS or depth > 4:
            raise BadFormat(f"{self._label} has more than {MAX_MANIFESTS} manifests, or too many nested indexes")

    def _copy_layer(self, writer: _Writer, path: str, diff_id: str) -> dict[str, Any]:
        """Copy a layer. It is decompressed unless it uses gzip, because hosts may have an old umoci."""
        (size, opener), packing = self._listing.files[self._resolved(path)], self._packing(path)
        if packing == "gzip":
            digest = hashlib.sha256()
            for block in blocks_of(opener()):
                digest.update(block)
            return writer.stream("layer.v1.tar+gzip", f"sha256:{digest.hexdigest()}", size, opener())
        if packing not in compression.FORMATS:
            return writer.stream("layer.v1.tar", diff_id, size, opener())
        plain = self._space.new(self._label, self._uncompressed(path))
        descriptor = writer.stream("layer.v1.tar", diff_id, plain.complete(), plain)
        self._space.release(plain)
        return descriptor

    def _uncompressed(self, path: str) -> Iterator[bytes]:
        if (packing := self._packing(path)) not in compression.FORMATS:
            yield from blocks_of(self._open(path))
            return
        copy = self._space.new(f"a layer of {self._label}", blocks_of(self._open(path)))
        yield from compression.decompressed(self._space, copy, packing)
        self._space.release(copy)

    def _packing(self, path: str) -> str:
        return layout.packed(self._open(path).read(tarfile.BLOCKSIZE))

    def _blob(self, descriptor: _Descriptor, suffix: str = "") -> str:
        algorithm, _, value = descriptor.digest.partition(":")
        return path if self._has(path := f"blobs/{algorithm}/{value}") else value + suffix

    def _resolved(self, path: str) -> str:
        """Return a file's name in the listing. Docker writes a layer that occurs twice as a symbolic link."""
        name = posixpath.normpath(posixpath.join(self._directory, path))
        return self._listing.links.get(name, name)

    def _has(self, path: str) -> bool:
        return self._resolved(path) in self._listing.files

    def _open(self, path: str) -> Any:
        return self._listing.files[self._resolved(path)][1]()

    def _read(self, path: str) -> bytes:
        if len(data := self._open(path).read(MAX_JSON_BYTES + 1)) > MAX_JSON_BYTES:
            raise BadFormat(f"{self._label} has a manifest or configuration of more than {MAX_JSON_BYTES >> 20} MiB")
        return bytes(data)


class _Writer:
    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive, self._names = archive, set[str]()

    def file(self, name: str, size: int, data: Any) -> None:
        if name not in self._names:
            self._names.add(name)
            member = tarfile.TarInfo(name)
            member.size = size
            self._archive.addfile(member, data)

    def stream(self, kind: str, digest: str, size: int, data: Any) -> dict[str, Any]:
        """Write a blob, and return its descriptor."""
        self.file(f"blobs/sha256/{digest[7:]}", size, data)
        return {"mediaType": f"{_MEDIA}.{kind}", "digest": digest, "size": size}

    def blob(self, kind: str, data: bytes) -> dict[str, Any]:
        return self.stream(kind, f"sha256:{hashlib.sha256(data).hexdigest()}", len(data), io.BytesIO(data))


def _document(kind: str, fields: dict[str, Any]) -> bytes:
    return msgspec.json.encode({"schemaVersion": 2, "mediaType": f"{_MEDIA}.{kind}.v1+json", **fields})


def _short(tag: str) -> str:
    """Remove the prefixes that Docker and Podman add to a short name."""
    return tag.removeprefix("docker.io/library/").removeprefix("docker.io/").removeprefix("localhost/")
