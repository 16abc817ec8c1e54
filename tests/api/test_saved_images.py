"""Each archive of Docker, Podman and skopeo becomes an OCI image in the form that a pull stores."""

import gzip
import io
import json
import shutil
import subprocess
import tarfile

import pytest
from test_adding_images import names
from test_adding_images import nova0 as nova0
from test_image import make
from test_image_import import stage
from test_image_unpacking import START, finish

from tests.foreign_images import ROOT, piped, tar, zipped
from tests.saved_images import LAYERS, config, containerd, digest, docker_25, legacy
from tests.tiers import sample

pytestmark = [pytest.mark.once, pytest.mark.skipif(not shutil.which("umoci"), reason="needs the OCI tools")]
TWO = {config(): ["app:1", "app:latest"], config(command="/other"): ["localhost/other:latest"]}


@pytest.fixture(autouse=True)
def _delete_images(cloud):
    yield
    for image in cloud.demo.get("/image/v2/images").json()["images"]:
        cloud.demo.delete(f"/image/v2/images/{image['id']}")


def skopeo(directory, target, *options):
    """Return what skopeo writes for this target, in which the file is called `made`. Podman has the same code."""
    (directory / "source.tar").write_bytes(tar(legacy({config(): ["app:1"]})))
    subprocess.run(["skopeo", "copy", "-q", *options, "docker-archive:source.tar", target], cwd=directory, check=True)
    made = directory / "made"
    return made.read_bytes() if made.is_file() else subprocess.check_output(["tar", "-c", "made"], cwd=directory)


ARCHIVES = {
    "docker 24": lambda _: tar(legacy({config(): ["app:1"]})),
    "docker 24, gzip": lambda _: gzip.compress(tar(legacy({config(): ["docker.io/library/app:1"]}))),
    "docker 25": lambda _: tar(docker_25()),
    "docker 25 with an empty index, xz": lambda _: piped("xz", tar(docker_25(has_index=False))),
    "containerd": lambda _: tar(containerd()),
    "containerd with zstd layers, zip": lambda _: zipped(containerd(lambda layer: piped("zstd", layer))),
    "docker-archive": lambda place: skopeo(place, "docker-archive:made:localhost/app:1"),
    "oci-archive": lambda place: skopeo(place, "oci-archive:made:app:1", "--dest-compress-format=zstd"),
    "oci-dir without a tag": lambda place: skopeo(place, "oci:made:latest"),
    "docker-dir without a tag": lambda place: skopeo(place, "dir:made", "--dest-compress"),
}


def upload(cloud, data, name="file", **options):
    stage(cloud.demo, image := make(cloud.demo, disk_format="raw", name=name), data)
    answer = cloud.demo.post(START, {"image_id": image["id"], **options})
    path = f"/nova0/v1/operations/{answer.json()['operation']['id']}"
    return *finish(cloud.demo, image, path), cloud.demo.get(path).json()["operation"]["results"]


def unpacked(cloud, image, directory):
    """Apply the stored archive as a host does, and return the files."""
    with tarfile.open(fileobj=io.BytesIO(cloud.demo.get(f"/image{image['file']}").content), mode="r:") as archive:
        for member in archive:
            (path := directory / "layout" / member.name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(archive.extractfile(member).read())
    subprocess.run(
        ["umoci", "raw", "unpack", "--rootless", "--image", "layout:latest", "root"], cwd=directory, check=True
    )
    root = directory / "root"
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.parametrize("kind", sample(ARCHIVES, ["containerd", "docker-archive"]))
def test_an_uploaded_archive_becomes_an_oci_image(kind, cloud, tmp_path):
    image, error, _ = upload(cloud, ARCHIVES[kind](tmp_path), name_after_tag=True)
    assert (error, image["name"]) == (None, "file" if "without a tag" in kind else "app:1")
    assert (image["container_format"], image["disk_format"], image["min_disk"]) == ("docker", "root-tar", 1)
    assert json.loads(image["img_oci_config"]) == {"Cmd": ["/bin/app"]} and image["hw_vm_mode"] == "exe"
    assert kind.startswith("oci-") or image["img_oci_digest"] == digest(config())  # skopeo rewrites it for OCI.
    assert unpacked(cloud, image, tmp_path) == {"etc/hostname": b"box\n", "bin/app": b"2"}


def test_the_command_adds_each_image_under_its_tag(cloud, nova0, tmp_path):
    (path := tmp_path / "both.tar").write_bytes(tar(legacy(TWO)))
    assert "one of these: app:1, other:latest" in nova0("image", "add", path, "--name", "mine", code=1)
    assert "do not apply" in nova0("image", "add", path, "--user", "kim", code=2)
    assert "/other" in json.loads(nova0("image", "add", path, "--name", "other", "--json"))["img_oci_config"]
    nova0("image", "rm", "other")
    output = nova0("image", "add", path)
    assert names(cloud) == {"app:1": "active", "other:latest": "active"} and "ssh" not in output
    assert "app:1 already exists" in nova0("image", "add", path, code=1)
    assert "nova0 image add" in nova0("import", path, "web", "--yes", code=1)


def test_a_repeated_layer_a_given_name_and_a_warning(cloud, nova0, tmp_path):
    layers = (*LAYERS, tar({"big": {"uid": 197609}}), LAYERS[1])
    (path := tmp_path / "app.tar").write_bytes(tar(legacy({config(layers): None}, layers)))
    assert "warning: " in (output := nova0("image", "add", path, "--name", "mine")) and "1 file, such as /big" in output
    [image] = cloud.demo.get("/image/v2/images?name=mine").json()["images"]
    assert image["img_unpack_warning"] in output


def test_an_import_warns_before_it_asks(nova0, tmp_path):
    (path := tmp_path / "ct.tar").write_bytes(tar(ROOT | {"var/dev/random": {"type": tarfile.CHRTYPE, "devmajor": 1}}))
    assert "1 file, such as /var/dev/random" in nova0("import", path, "ct", "--exact-size", "--network", "none", code=2)


def test_an_upload_names_the_other_images(cloud):
    results = upload(cloud, tar(legacy(TWO)), name_after_tag=True)[2]
    assert [(one["name"], one["outcome"]) for one in results] == [("app:1", "imported"), ("other:latest", "not added")]
    assert "/other" in upload(cloud, tar(legacy(TWO)), "other:latest")[0]["img_oci_config"]


GOOD = legacy({config(): ["app:1"]})
REFUSED = {
    "another CPU": (legacy({config(architecture="arm64"): None}), "--platform linux/amd64"),
    "a missing layer": ({name: GOOD[name] for name in list(GOOD)[1:]}, "no container image with all its layers"),
    "a changed layer": (GOOD | {"1/layer.tar": LAYERS[0]}, "does not match its checksum"),
    "a cut manifest": (GOOD | {"manifest.json": GOOD["manifest.json"][:-5]}, "damaged"),
    "a nested manifest": (GOOD | {"manifest.json": b'[{"Layers":[],"a":' + b"[" * 100_000}, "damaged"),
    "an outside path": (GOOD | {"manifest.json": b'[{"Config":"../../etc/passwd","Layers":[]}]'}, "no container image"),
    "an invalid command": (legacy({config(command=7): None}), "configuration is invalid"),
    "docker 1.9": ({"0/layer.tar": LAYERS[0], "repositories": b"{}"}, "`docker load`"),
}


@pytest.mark.parametrize("kind", sample(REFUSED, ["a changed layer"]))
def test_an_unusable_archive_is_refused_with_the_reason(kind, cloud):
    image, error, _ = upload(cloud, tar(REFUSED[kind][0]))
    assert REFUSED[kind][1] in error and image["status"] == "queued"
