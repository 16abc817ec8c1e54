"""Compare what commands do with what they did in each release. `python -m tests.compat.test_behaviour` records one."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from nova0.cli.cloud import dns_zones
from nova0.cli.main import build_parser, discover, main
from nova0.testing import EphemeralCloud
from tests.machine import clean_environment
from tests.upgrade.releases import RELEASES, V0_1_0, V0_2_0, V0_3_0, V0_4_0, Environment

HERE = Path(__file__).parent


def observed(python, home, **variables):
    command = [python, "-P", HERE / "behaviour.py"]
    done = subprocess.run(command, env=clean_environment(home) | variables, cwd="/", capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("release", "variables"),
    [
        (V0_1_0, {"NOVA0_COMPAT": "0.1"}),
        (V0_1_0, {"NOVA0_COMPAT": "0.2, 0.1"}),
        (V0_2_0, {}),
        (V0_3_0, {}),
        (V0_4_0, {}),
    ],
    ids=["0.1", "0.1 and 0.2", "0.2", "0.3", "0.4"],
)
def test_commands_have_the_exit_codes_and_effects_of_a_release(release, variables, tmp_path):
    recorded = json.loads((HERE / f"behaviour-{release.name}.json").read_text())
    assert json.loads(observed(sys.executable, tmp_path, **variables)) == recorded


def test_an_unknown_compatibility_level_is_refused(monkeypatch, capsys):
    monkeypatch.setenv("NOVA0_COMPAT", "0.0")
    assert main(["version"]) == 2 and "set it to 0.1, 0.2, 0.3 or a list" in capsys.readouterr().err
    with pytest.raises(ValueError, match="NOVA0_COMPAT"):
        EphemeralCloud()


@pytest.mark.parametrize(("compat", "target"), [("", "nas.lab.example."), ("0.2", "nas.lab.example."), ("0.3", "nas.")])
def test_a_dns_target_of_one_label_is_a_full_name_as_in_release_0_3_on_request(compat, target, monkeypatch):
    monkeypatch.setenv("NOVA0_COMPAT", compat)
    assert dns_zones.records("lab.example.", "CNAME", ["nas"]) == [target]
    assert dns_zones.records("lab.example.", "MX", ["10 nas", "20 mail.org"]) == [f"10 {target}", "20 mail.org."]


def test_an_old_abbreviation_selects_the_older_flag():
    args = build_parser(discover("launch")).parse_args(["launch", "--con=file", "--d", "--wai", "--cont", "--di", "2G"])
    assert (args.config_file, args.debug, args.wait_ready, args.container) == ("file", True, True, True) and args.disk


def test_if_missing_creates_a_server_once_in_a_cloud_without_an_external_network(tmp_path):
    with EphemeralCloud(external_network=False) as cloud:
        environment = clean_environment(tmp_path) | cloud.environment | {"NOVA0_STATE_PATH": str(tmp_path / "state")}

        def nova0(*words):
            command = [sys.executable, "-m", "nova0.cli.main", *words, "--json"]
            done = subprocess.run(command, env=environment, capture_output=True, text=True)
            return json.loads(done.stdout), done.stderr

        first, second = (nova0("launch", "tiny", "web", "--if-missing")[0] for _ in range(2))
        assert (first["created"], second["created"], second["id"]) == (True, False, first["id"])
        assert first.keys() == second.keys() and second["addresses"] == first["addresses"]
        assert "--if-missing" in nova0("launch", "tiny", "web")[1]
        assert [network["name"] for network in nova0("network")[0]] == ["private"]


if __name__ == "__main__":
    chosen = {one.name: one for one in RELEASES}[sys.argv[1]]
    with tempfile.TemporaryDirectory() as directory:
        os.environ.pop("PYTHONPATH", None)
        text = observed(Environment(Path(directory, "environment"), chosen).python, Path(directory))
    (HERE / f"behaviour-{chosen.name}.json").write_text(text)
