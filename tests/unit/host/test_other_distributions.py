"""A host that has apt but is not Debian builds its images from the archive of Debian."""

import hashlib
import os
import shutil
import subprocess

import pytest

from nova0.host.image import debian
from nova0.host.image.tiny import CannotBuild, packages
from nova0.system import packages as system_packages

pytestmark = pytest.mark.skipif(not shutil.which("apt-get"), reason="needs apt")


def repository(directory, depends, files=()):
    """Create an unsigned repository of packages with these dependencies, and return its line for sources.list."""
    index = ""
    for name, needed in depends.items():
        control = f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: Test\nDescription: Test\n"
        control += f"Depends: {needed}\n" if needed else ""
        for path, text in {"DEBIAN/control": control, **dict(files)}.items():
            (file := directory / name / path).parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
        subprocess.run(["dpkg-deb", "--build", directory / name], check=True, capture_output=True)
        data = (directory / f"{name}.deb").read_bytes()
        index += f"{control}Filename: ./{name}.deb\nSize: {len(data)}\nSHA256: {hashlib.sha256(data).hexdigest()}\n\n"
    (directory / "Packages").write_text(index)
    return f"deb [trusted=yes] copy:{directory} ./\n"


@pytest.fixture
def ubuntu(tmp_path, monkeypatch):
    """Simulate a host whose apt offers only Debian's keyring. Return the path of a script in place of mmdebstrap."""
    for directory in ("etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt", "bin"):
        (tmp_path / directory).mkdir(parents=True)
    keyring = {str(packages.KEYRING.relative_to("/")): "the keys of Debian"}
    (tmp_path / "etc/apt/sources.list").write_text(
        repository(tmp_path / "ubuntu", {"debian-archive-keyring": ""}, keyring)
    )
    settings = f'Dir "{tmp_path}"; Dir::State::status "/dev/null"; APT::Sandbox::User "root";'
    (tmp_path / "apt.conf").write_text(settings)
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    subprocess.run(["apt-get", "update"], check=True, capture_output=True)
    monkeypatch.setattr(system_packages, "os_release", lambda root=None: {"ID": "ubuntu", "ID_LIKE": "debian"})
    monkeypatch.setattr(packages, "ROOT", tmp_path)
    monkeypatch.setattr(debian.os, "geteuid", lambda: 0)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    (tmp_path / "bin/mmdebstrap").touch(0o755)
    return tmp_path / "bin/mmdebstrap"


def test_the_first_container_is_verified_with_a_keyring_that_is_not_installed(ubuntu, tmp_path):
    ubuntu.write_text('#!/bin/sh\nfor word; do case $word in --keyring=*) cat "${word#*=}"/*.gpg; esac; done; exit 1')
    with pytest.raises(CannotBuild, match="mmdebstrap failed: the keys of Debian"):
        debian.build_container(tmp_path / "out")


def test_a_keyring_that_cannot_be_downloaded_is_named(ubuntu, tmp_path):
    (tmp_path / "etc/apt/sources.list").write_text("")
    with pytest.raises(CannotBuild, match=r"apt-get install .*debian-archive-keyring"):
        debian.build_container(tmp_path / "out")


@pytest.mark.parametrize("parts", [[], ["linux-binary-6-cloud-amd64", "linux-modules-6-cloud-amd64"]])
def test_the_whole_kernel_of_tiny_comes_from_the_mirror_that_mmdebstrap_uses(ubuntu, tmp_path, parts):
    """In Debian unstable, the kernel's package is empty and depends on its parts."""
    kernel = "linux-image-6-cloud-amd64"
    depends = {"linux-image-cloud-amd64": kernel, kernel: ", ".join(["kmod", *parts])}
    line = repository(tmp_path / "debian", depends | dict.fromkeys(["kmod", *parts], ""))
    ubuntu.write_text(f'#!/bin/sh\nfor to; do :; done; mkdir -p $to/etc/apt; echo "{line}" > $to/etc/apt/sources.list')
    archive = packages.Archive("amd64", tmp_path / "work")
    assert archive.kernel_package() == kernel
    files = archive.download([kernel], tmp_path / "work/archives")
    assert {file.name.partition("_")[0] for file in files} == {kernel, *parts}


def test_a_host_without_apt_gets_no_advice_for_apt(tmp_path, monkeypatch):
    monkeypatch.setattr(system_packages, "os_release", lambda root=None: {"ID": "fedora"})
    monkeypatch.setattr(debian.os, "geteuid", lambda: 0)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CannotBuild, match="nova0 image add") as caught:
        debian.build_container(tmp_path / "out")
    assert "apt-get" not in str(caught.value)
