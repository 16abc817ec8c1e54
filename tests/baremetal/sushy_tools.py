"""Runs sushy-tools, the Redfish emulator of the OpenStack project, with TLS and a password."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.aws.programs import from_pypi
from tests.ports import free_port

USERNAME, PASSWORD = "operator", "bmc-Secret-4711"
# The fake systems delay each power change by up to 11 s, unless their random number is replaced.
_PROGRAM = """
import pathlib, sys, types, bcrypt
hashed = bcrypt.hashpw(sys.argv[2].encode(), bcrypt.gensalt(4)).decode()
pathlib.Path("users").write_text(f"{sys.argv[1]}:{hashed}")
del sys.argv[1:3]
from sushy_tools.emulator import main
from sushy_tools.emulator.resources.systems import fakedriver
fakedriver.random = types.SimpleNamespace(randint=lambda low, high: 0)
main.main()
"""


class Emulator:
    def __init__(
        self, directory: Path, settings: dict[str, object], address: str = "127.0.0.1", prefix: tuple[str, ...] = ()
    ) -> None:
        programs = from_pypi("sushy-tools", "sushy-tools==2.2.0")
        self.port, self.certificate, self.log = free_port(), directory / "bmc.pem", directory / "bmc.log"
        self.url = f"https://{address}:{self.port}"
        request = (
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout bmc.key -out bmc.pem -subj /CN=b"
        )
        subprocess.run(
            ["openssl", *request.split(), "-addext", f"subjectAltName=IP:{address}"],
            cwd=directory,
            check=True,
            capture_output=True,
        )
        settings = settings | {
            "SUSHY_EMULATOR_LISTEN_IP": address,
            "SUSHY_EMULATOR_LISTEN_PORT": self.port,
            "SUSHY_EMULATOR_SSL_CERT": str(self.certificate),
            "SUSHY_EMULATOR_SSL_KEY": str(directory / "bmc.key"),
            "SUSHY_EMULATOR_AUTH_FILE": str(directory / "users"),
            "SUSHY_EMULATOR_STATE_DIR": str(directory / "bmc-state"),
        }
        (directory / "bmc.conf").write_text("".join(f"{name} = {value!r}\n" for name, value in settings.items()))
        with open(self.log, "w") as log:
            self._process = subprocess.Popen(
                [*prefix, programs / "python", "-c", _PROGRAM, USERNAME, PASSWORD, "--config", directory / "bmc.conf"],
                cwd=directory,
                env={**os.environ, "TMPDIR": str(directory), "no_proxy": "*"},
                stdout=log,
                stderr=log,
            )

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
