"""The command pulls from a registry with plain HTTP or a private CA after the steps of the manual."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from test_adding_images import nova0 as nova0

from tests import oci
from tests.foreign_images import tar
from tests.ports import free_port
from tests.saved_images import LAYERS, Layout, config

pytestmark = [oci.needs_tools, pytest.mark.once, pytest.mark.full]


@pytest.mark.parametrize("has_tls", [True, False], ids=["private CA", "plain HTTP"])
def test_the_refusal_names_the_setting_that_allows_the_pull(has_tls, nova0, tmp_path):
    layout, layers, endpoint = Layout(), (*LAYERS, tar({"big": {"gid": 197121}})), f"127.0.0.1:{free_port()}"
    subprocess.run(["tar", "-xC", tmp_path], input=tar(layout.finish(layout.image(config(layers), layers))), check=True)
    certificate, settings = (
        oci.certificate(tmp_path, "127.0.0.1"),
        Path(nova0.environment["HOME"], ".config/containers"),
    )
    add = ("image", "add", f"docker://{endpoint}/app", "--registry-user", oci.USER)
    with oci.registry(
        tmp_path, endpoint, None, {"app": f"{tmp_path}:1"}, **{} if has_tls else {"http": {"addr": endpoint}}
    ):
        refusal = nova0(*add, input=oci.PASSWORD, code=1)
        assert (f"certs.d/{endpoint}/ca.crt" if has_tls else "insecure in registries.conf") in refusal
        (settings / "certs.d" / endpoint).mkdir(parents=True)
        if has_tls:
            shutil.copy(certificate, settings / "certs.d" / endpoint / "ca.crt")
        else:
            (settings / "registries.conf").write_text(f'[[registry]]\nlocation = "{endpoint}"\ninsecure = true\n')
        assert "1 file, such as /big" in nova0(*add, input=oci.PASSWORD)
    image = json.loads(nova0("image", "show", f"{endpoint}/app:latest", "--json"))
    assert (image["min_disk"], image["img_unpacked_bytes"]) == (1, str(5 * 4096))
