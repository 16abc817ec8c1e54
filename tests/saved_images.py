"""Builds the archives that the releases of Docker write. skopeo writes the other layouts in the tests themselves."""

import gzip
import hashlib
import json
import tarfile

from tests.foreign_images import tar

OCI = "application/vnd.oci.image"
LAYERS = (tar({"etc/hostname": b"box\n", "bin/app": b"1", "old": bytes(40960)}), tar({".wh.old": b"", "bin/app": b"2"}))


def digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def config(layers=LAYERS, command="/bin/app", architecture="amd64", system="linux"):
    rootfs = {"type": "layers", "diff_ids": [digest(layer) for layer in layers]}
    return json.dumps(
        {"os": system, "architecture": architecture, "config": {"Cmd": [command]}, "rootfs": rootfs}
    ).encode()


def legacy(images, layers=LAYERS):
    """Return the files of `docker save` before release 25. `images` maps each configuration to its tags."""
    files = {}
    for number, layer in enumerate(layers):
        link = {"type": tarfile.SYMTYPE, "linkname": f"../{layers.index(layer)}/layer.tar"}
        files[f"{number}/layer.tar"] = layer if layers.index(layer) == number else link
    listed = [
        {"Config": f"{digest(one)[7:]}.json", "RepoTags": tags, "Layers": list(files)} for one, tags in images.items()
    ]
    return files | {f"{digest(one)[7:]}.json": one for one in images} | {"manifest.json": json.dumps(listed).encode()}


class Layout:
    """Collects the files of an OCI layout."""

    def __init__(self):
        self.files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def blob(self, kind, data):
        data = data if isinstance(data, bytes) else json.dumps({"schemaVersion": 2, **data}).encode()
        self.files[path_of(data)] = data
        return {"mediaType": f"{OCI}.{kind}", "digest": digest(data), "size": len(data)}

    def image(self, settings, layers):
        blobs = [self.blob("layer.v1.tar", layer) for layer in layers]
        return self.blob("manifest.v1+json", {"config": self.blob("config.v1+json", settings), "layers": blobs})

    def finish(self, entry, name="docker.io/library/app:1"):
        notes = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name.rpartition(":")[2]}
        index = {"schemaVersion": 2, "manifests": entry and [entry | {"annotations": notes}]}
        return self.files | {"index.json": json.dumps(index).encode()}


def path_of(data):
    return f"blobs/sha256/{digest(data)[7:]}"


def docker_25(has_index=True):
    layout = Layout()
    entry = layout.image(config(), LAYERS)
    listed = [{"Config": path_of(config()), "RepoTags": ["app:1", "app:latest"], "Layers": list(map(path_of, LAYERS))}]
    return layout.finish(entry if has_index else None) | {"manifest.json": json.dumps(listed).encode()}


def containerd(compress=gzip.compress):
    """Return an index of four platforms, of which two are incomplete, and an attestation."""
    layout, layers = Layout(), [compress(layer) for layer in LAYERS]
    entries = [
        {"mediaType": f"{OCI}.manifest.v1+json", "digest": digest(b"missing"), "size": 7},
        layout.image(config([b"{}"], architecture="unknown", system="unknown"), [b"{}"]),
        layout.image(config([b"absent"], architecture="s390x"), [b"absent"]),
        layout.image(config(architecture="arm64"), layers),
        layout.image(config(), layers),
    ]
    del layout.files[path_of(b"absent")]
    return layout.finish(layout.blob("index.v1+json", {"manifests": entries}))
