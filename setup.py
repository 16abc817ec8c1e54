"""Packaging: `pip install .` gives the `nova0` command; `nova0[libvirt]` adds the hypervisor driver."""

import re
from pathlib import Path

from setuptools import find_packages, setup

here = Path(__file__).parent
version = re.search(r'__version__ = "([^"]+)"', (here / "nova0/__init__.py").read_text()).group(1)

setup(
    name="nova0",
    version=version,
    description="A small compute cloud without a broker: agents find each other and talk directly",
    long_description=(here / "README.md").read_text() if (here / "README.md").exists() else "",
    long_description_content_type="text/markdown",
    license="Apache-2.0",
    python_requires=">=3.11",
    packages=[*find_packages(include=["nova0", "nova0.*"]), "nova0.agents"],
    package_dir={"nova0.agents": "agents"},
    package_data={"nova0": ["**/*.sql", "**/*.sh", "**/*.json", "**/*.cil", "webui/**/*", "py.typed"]},
    data_files=[],
    install_requires=[
        "pyzmq>=26",
        "gevent>=24.10",
        "msgspec>=0.20",
        "msgpack>=1",
        "bottle>=0.13",
        "peewee>=4.5",
        "zeroconf>=0.154",
        "cryptography>=42",
        "oslo.config>=9",
        "oslo.utils>=7.3",
        "jsonschema>=4.20",
        "google-re2>=1.1",
        "argon2-cffi>=23",
        "pycdlib>=1.14",
        "ifaddr>=0.2",
        "requests>=2.31",
        "wsproto>=1.2",
        "prometheus_client>=0.20",
        "PyYAML>=6",
        "ruamel.yaml>=0.18",
        "anycrc>=2",
        "os-traits>=3",
        "os-resource-classes>=1.1",
    ],
    extras_require={
        "large": ["numpy>=1.26"],
        "plot": ["matplotlib>=3.7"],
        "libvirt": ["libvirt-python>=9"],
        "vmware": ["pyvmomi>=8.0.3"],
        "postgresql": ["psycopg[binary]>=3.2,<4"],
        "redfish": ["sushy>=5.14,<6"],
        "s3": ["boto3>=1.36,<2"],
        "fixture": ["pytest>=8", "openstacksdk>=4", "boto3>=1.36,<2"],
        "test": [
            "psycopg[binary]>=3.2,<4",
            "boto3>=1.36,<2",
            "sushy>=5.14,<6",
            "pytest>=8",
            "pytest-timeout>=2.3",
            "pytest-xdist>=3.8",
            "hypothesis>=6",
            "schemathesis>=4.32,<4.33",
            "openapi-spec-validator>=0.9,<0.10",
            "atheris>=3; sys_platform == 'linux'",
            "tempest==47.0.0",
            "gunicorn>=23",
            "playwright>=1.50",
            "axe-playwright-python>=0.1.5",
            "numpy>=1.26",
            "pyvmomi>=8.0.3",
            "configobj",  # cloud-init's modules import this package and the next two
            "jinja2",
            "jsonpatch",
        ],
        "lint": ["ruff>=0.6", "mypy>=1.11", "import-linter>=2.18", "types-requests", "types-PyYAML"],
    },
    entry_points={
        "console_scripts": ["nova0=nova0.cli.main:main"],
        "pytest11": ["nova0=nova0.testing.pytest_plugin"],
        "nova0.agents": [
            "conductor=nova0.agents.conductor:ConductorAgent",
            "images=nova0.agents.images:ImagesAgent",
            "compute=nova0.agents.compute:ComputeAgent",
            "network=nova0.agents.network:NetworkAgent",
            "volume=nova0.agents.volume:VolumeAgent",
        ],
        "nova0.volume_drivers": [
            "file=nova0.host.volumes.file.driver:FileVolumeDriver",
            "rbd=nova0.host.volumes.rbd.driver:RbdVolumeDriver",
            "fake=nova0.host.volumes.fake:FakeVolumeDriver",
        ],
        "nova0.drivers": [
            "libvirt=nova0.host.virt.libvirt.driver:LibvirtDriver",
            "vmware=nova0.host.virt.vmware.driver:VMwareDriver",
            "fake=nova0.host.virt.fake:FakeDriver",
            "lxc=nova0.host.virt.lxc.driver:LxcDriver",
            "uml=nova0.host.virt.uml.driver:UmlDriver",
            "redfish=nova0.host.virt.redfish.driver:RedfishDriver",
        ],
    },
)
