"""Wheel, sdist and editable checkout into an empty environment: a `nova0` that works from any folder."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from nova0.host.network import requirements
from nova0.host.virt.fake import FakeDriver
from nova0.host.virt.libvirt.driver import LibvirtDriver
from tests.tiers import sample

REPO = Path(__file__).parents[2]
MODULE_OF = {  # distribution -> module, where they differ
    "pyzmq": "zmq", "pyyaml": "yaml", "argon2-cffi": "argon2", "oslo.config": "oslo_config",
    "libvirt-python": "libvirt", "ruamel.yaml": "ruamel", "pyvmomi": "pyVmomi",
    "google-re2": "re2", "openstacksdk": "openstack", "oslo.utils": "oslo_utils", "dnspython": "dns",
}  # fmt: skip


def run(*words, **more) -> str:
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=600, **more)
    assert done.returncode == 0, f"{words}\n{done.stdout[-2000:]}\n{done.stderr[-2000:]}"
    return done.stdout


def declared(*extras: str) -> set[str]:
    """Modules that setup.py asks for."""
    call = next(
        node for node in ast.walk(ast.parse((REPO / "setup.py").read_text()))
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "setup"
    )  # fmt: skip
    keywords = {keyword.arg: keyword.value for keyword in call.keywords}
    wanted = ast.literal_eval(keywords["install_requires"])
    for extra in extras:
        wanted += ast.literal_eval(keywords["extras_require"])[extra]
    names = [re.split(r"[<>=!\[ ]", requirement)[0].lower() for requirement in wanted]
    return {MODULE_OF.get(name, name.replace("-", "_")) for name in names}


@pytest.mark.covers("S022")
def test_what_is_imported_is_declared_and_what_is_declared_is_imported():
    own, of_heat, heat = set(), set(), REPO / "nova0/controller/heat"
    for path in [*REPO.glob("nova0/**/*.py"), *REPO.glob("agents/*.py")]:
        imported = of_heat if path.parent == heat / "runner" else own  # The runner uses Heat's environment.
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imported |= {alias.name.partition(".")[0] for alias in node.names}
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                imported.add(node.module.partition(".")[0])
    pins = re.findall(r"^(?:openstack-|python-)?(\S+)==", (heat / "requirements.txt").read_text().lower(), re.MULTILINE)
    assert of_heat - set(sys.stdlib_module_names) <= {MODULE_OF.get(name, name.replace("-", "_")) for name in pins}
    foreign = own - set(sys.stdlib_module_names) - {"nova0"}
    with_others = {"greenlet", "libvirt_qemu", "botocore", "urllib3"}  # come with gevent, libvirt-python and boto3
    with_others |= {"keystoneauth1"}  # comes with openstacksdk
    with_others |= {"josepy"}  # comes with acme
    with_others |= {"rados", "rbd"}  # come with Ceph, for the system's Python
    extras = ("libvirt", "large", "plot", "postgresql", "fixture", "s3", "redfish", "vmware")
    assert foreign - declared(*extras) - with_others == set()
    # setup.py only limits the version of pyasn1, for ldap3. The module zoneinfo imports tzdata.
    assert declared(*extras) - foreign == {"pyasn1", "tzdata"}


def test_the_scripts_install_what_drivers_and_networks_need():
    """They run before there is any Python package, so the names stand there too."""
    script = (REPO / "scripts/prepare.sh").read_text()
    installed = script.partition("\nhost_packages() {")[2].partition("\n}")[0].split()
    needed = {package for _, package in requirements.PROGRAMS}
    for driver in (LibvirtDriver, FakeDriver):
        needed |= set(driver.packages.values())
    assert "qemu-utils" in needed and needed - set(installed) == set()


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """A wheel and an sdist made from a copy of the tree, so that nothing is written into it."""
    folder = tmp_path_factory.mktemp("built")
    copy = folder / "copy"
    copy.mkdir()
    names = ["setup.py", "pyproject.toml", "MANIFEST.in", "README.md", "LICENSE", "CHANGELOG.md", "mkdocs.yml"]
    names += ["nova0", "agents", "conf", "docs", "scripts", "tests"]
    run("cp", "-r", *[REPO / name for name in names if (REPO / name).exists()], copy)
    run(sys.executable, "setup.py", "-q", "sdist", "-d", folder, cwd=copy)
    run(sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", folder, next(folder.glob("nova0-*.tar.gz")))
    return folder


def test_the_wheel_holds_agents_and_data_and_no_tests(built):
    names = zipfile.ZipFile(next(built.glob("*.whl"))).namelist()
    for wanted in (
        "nova0/agents/compute.py",
        "nova0/cli/commands/up.py",
        "nova0/controller/db/migrations/0001_first.sql",
        "nova0/host/image/tiny/guest/init.sh",
    ):
        assert wanted in names, wanted
    assert not [name for name in names if name.startswith(("tests/", "agents/"))]


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    """An empty virtual environment. The first form installs the dependencies, which are the same for all forms."""
    directory = tmp_path_factory.mktemp("venv")
    run(sys.executable, "-m", "venv", "--without-pip", directory)
    return directory


@pytest.mark.covers("S019", "S022")
@pytest.mark.parametrize("form", sample(["wheel", "sdist", "editable"], gate=["wheel"]))
def test_an_empty_environment_gets_a_nova0_that_works_from_any_folder(built, environment, form, tmp_path):
    python, nova0 = environment / "bin/python", environment / "bin/nova0"
    pip = sys.executable, "-m", "pip", "--python", python
    if nova0.exists():
        run(*pip, "uninstall", "--yes", "nova0")
    if form == "editable":
        copy = tmp_path / "checkout"
        run("cp", "-r", built / "copy", copy)
        what = ["-e", str(copy)]
    else:
        what = [str(next(built.glob("*.whl" if form == "wheel" else "*.tar.gz")))]
    run(*pip, "install", "-q", "--no-compile", *what)
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    assert "launch" in run(nova0, "--help", cwd=elsewhere)
    assert "not installed" in run(nova0, "version", cwd=elsewhere)  # libvirt is an extra
    assert "compute_driver" in run(nova0, "config", "show", cwd=elsewhere)
    assert "prepare" in run(nova0, "agents", "describe", "compute", cwd=elsewhere)
    found = run(
        python, "-c",
        "from importlib.metadata import entry_points as e; print(*[type(a.load()).__name__ + a.name "
        "for a in e(group='nova0.agents')])",
        cwd=elsewhere,
    )  # fmt: skip
    assert "compute" in found and "conductor" in found
    assert "No broken requirements" in run(*pip, "check", cwd=elsewhere)
