"""apt trusts the repository that `scripts/package` writes, and upgrades a running cloud from it."""

import functools
import http.server
import os
import runpy
import shutil
import subprocess
import tempfile
import threading
from types import SimpleNamespace

import pytest

from nova0 import __version__
from tests.tiers import REPO
from tests.upgrade.releases import V0_4_0

repository = SimpleNamespace(**runpy.run_path(str(REPO / "scripts/package.d/repository.py")))
KEY, OTHER_KEY = "release@example.org", "other@example.org"


@pytest.fixture(autouse=True)
def _keys(monkeypatch):
    with tempfile.TemporaryDirectory() as home:  # The path of gpg-agent's socket must be short.
        monkeypatch.setenv("GNUPGHOME", home)
        for key in (KEY, OTHER_KEY):
            subprocess.run(["gpg", "--batch", "--passphrase=", "--quick-gen-key", key, "ed25519"], check=True)
        yield
        subprocess.run(["gpgconf", "--kill", "gpg-agent"], check=True)


def empty_package(directory, version, arch):
    (directory / "tree/DEBIAN").mkdir(parents=True, exist_ok=True)
    control = f"Package: nova0\nVersion: {version}\nArchitecture: {arch}\nMaintainer: none\nDescription: none\n"
    (directory / "tree/DEBIAN/control").write_text(control)
    path = directory / f"nova0_{version}_{arch}.deb"
    subprocess.run(["dpkg-deb", "--nocheck", "--build", directory / "tree", path], check=True)
    return path


@pytest.mark.full
def test_apt_finds_the_newest_version_of_its_release_and_architecture(tmp_path):
    root, state = tmp_path / "repository", tmp_path / "apt"
    (state / "lists/partial").mkdir(parents=True)
    (state / "sources.list").write_text(f"deb [signed-by={root}/nova0.gpg] file:{root} bookworm main\n")
    (state / "apt.conf").write_text(
        f'Dir::State "{state}"; Dir::State::status "/dev/null"; Dir::Cache "{state}"; Dir::Etc "{state}";\n'
        'APT::Architecture "amd64"; APT::Architectures "amd64"; APT::Sandbox::User "root";\n'
    )
    apt = functools.partial(subprocess.check_output, env=os.environ | {"APT_CONFIG": f"{state}/apt.conf"}, text=True)
    for release, version, arch, offered in (
        ("12", "1.0", "amd64", ["1.0"]),
        ("12", "1.1", "amd64", ["1.1", "1.0"]),
        ("12", "1.2", "arm64", ["1.1", "1.0"]),
        ("13", "1.3", "amd64", ["1.1", "1.0"]),
    ):
        packages = {release: empty_package(tmp_path, version, arch)}
        repository.check(root, KEY, packages)
        repository.publish(root, KEY, packages)
        apt(["apt-get", "update", "--error-on=any"])
        assert [line.split("|")[1].strip() for line in apt(["apt-cache", "madison", "nova0"]).splitlines()] == offered
    for key, added, message in (
        (KEY, packages, "raise the version"),
        (OTHER_KEY, {}, "lacks the key"),
        ("nobody@example.org", {}, "cannot sign"),
    ):
        with pytest.raises(repository.RepositoryError, match=message):
            repository.check(root, key, added)


@pytest.fixture
def web_server(tmp_path):
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.root
@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("release", ["12", "13"])
def test_a_fresh_debian_installs_from_the_repository_and_upgrades_a_running_cloud(
    release, tiny_image, web_server, tmp_path
):
    former, before, after = tmp_path / "former", tmp_path / "before", tmp_path / "after"
    former.mkdir()
    source = subprocess.check_output(["git", "-C", REPO, "archive", V0_4_0.commit])
    subprocess.run(["tar", "-x", "-C", former], input=source, check=True)
    words = ["--release", release, "--tiny", tiny_image.manifest.parent]
    subprocess.run([former / "scripts/package", *words], check=True)
    repository.publish(before, KEY, {release: next(former.glob("dist/*.deb"))})
    shutil.copytree(before, after)
    words += ["--output", tmp_path / "dist", "--repository", after, "--key", KEY]
    subprocess.run([REPO / "scripts/package", *words], check=True)
    fresh = [REPO / "scripts/fresh", "--copy", before / "nova0.gpg", "tests/vm/apt_upgrade.sh", web_server, __version__]
    variables = {"NOVA0_FRESH_SUITE": repository.SUITES[release], "NOVA0_FRESH_KEEP_CLOUD": "yes"}
    assert subprocess.run(fresh, env=os.environ | variables, check=False).returncode == 0
