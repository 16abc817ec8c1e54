"""The series for Prometheus, the example rules, and the commands that show usage, with real processes."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import requests

from tests.contract.lab import running
from tests.ports import free_port
from tests.waiting import wait_until

RULES = Path(__file__).parents[2] / "conf/prometheus-rules.yml"
PROMTOOL = Path(sys.prefix, "promtool/usr/bin/promtool")
needs_promtool = pytest.mark.skipif(not PROMTOOL.exists(), reason="needs promtool, which `scripts/test full` unpacks")


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    """Start a cloud in which one server has a volume."""
    with running(tmp_path_factory.mktemp("prometheus"), NOVA0_SERVER_METRICS_INTERVAL="1") as lab:
        lab.owner, lab.metrics_port = lab.tenant(), free_port()
        lab.server, lab.volume = lab.owner.need("servers"), lab.owner.need("volumes")
        attachment = {"volumeAttachment": {"volumeId": lab.volume}}
        lab.owner.call("POST", f"/v2.1/servers/{lab.server}/os-volume_attachments", attachment)
        yield lab


def scrape(lab, **options):
    """Restart the controller with these options, and return its series once it has sampled the volume."""
    lab.controller.run("down")
    lab.controller.environment |= {"NOVA0_MESH__METRICS_LISTEN": str(lab.metrics_port - 1), **options}
    lab.controller.run("up", "--daemon")
    wait_until(lambda: lab.owner.call("GET", "/nova0/v1/metrics/volumes")["volumes"], "the volume is sampled")
    with requests.Session() as session:
        session.trust_env = False
        wait_until(lambda: "nova0_host_cpus" in session.get(f"http://127.0.0.1:{lab.metrics_port}/metrics").text)
        return session.get(f"http://127.0.0.1:{lab.metrics_port}/metrics").text


def test_the_listener_has_series_of_servers_only_with_the_option_and_other_nodes_never_do(lab):
    text = scrape(lab, NOVA0_API__API_WORKERS="1")
    assert 'nova0_host_cpu_seconds_total{host="lab2"}' in text and 'nova0_pool_free_bytes{host="lab2",pool=' in text
    assert lab.server not in text and lab.volume not in text
    assert f'nova0_server_cpus{{server="{lab.server}"}}' in lab.controller.run("metrics", "--servers").stdout
    [row] = json.loads(lab.controller.run("top", "--servers", "--all", "--once", "--json").stdout)["servers"]
    assert row["id"] == lab.server and row["memory_mib"] > 0
    assert row["name"] in lab.controller.run("top", "--servers", "--all", "--once", "--sort", "disk").stdout
    assert "requires --servers" in lab.controller.run("top", "--sort", "cpu", code=1).stderr

    text = scrape(lab, NOVA0_EXPORT_SERVER_METRICS="true")
    assert f'nova0_server_memory_used_bytes{{server="{lab.server}"}}' in text and row["name"] not in text
    assert f'nova0_volume_disk_written_bytes_total{{volume="{lab.volume}"}}' in text
    assert lab.server not in lab.host.run("metrics", "lab1/controller").stdout


@needs_promtool
def test_promtool_accepts_the_series(lab):
    lines = scrape(lab, NOVA0_EXPORT_SERVER_METRICS="true").splitlines(keepends=True)
    usage = "".join(line for line in lines if re.search("nova0_(host|pool|server|volume|backup|health)_", line))
    subprocess.run([PROMTOOL, "check", "metrics"], input=usage, text=True, check=True)


@needs_promtool
def test_promtool_accepts_the_rules_and_they_fire(tmp_path):
    subprocess.run([PROMTOOL, "check", "rules", RULES], check=True)
    series = {
        'up{job="nova0"}': "0x200",
        'nova0_health_issues{check="liveness"}': "1x200",
        'nova0_backup_plan_last_success_timestamp_seconds{plan="p"}': "-700000x200",
        'nova0_host_cpu_seconds_total{host="h"}': "0+119x200",
        'nova0_host_cpus{host="h"}': "2x200",
        "nova0_pool_free_bytes": "5x200",
        "nova0_pool_size_bytes": "100x200",
    }
    for kind in ("host", "server", "volume"):
        series |= {
            f"nova0_{kind}_filesystem_used_bytes": "900+0.4x200",
            f"nova0_{kind}_filesystem_size_bytes": "1000x200",
        }
    count = RULES.read_text().count("- alert:")
    firing = {"expr": 'count(ALERTS{alertstate="firing"})', "eval_time": "3h", "exp_samples": [{"value": count}]}
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    test = {
        "rule_files": [str(RULES)],
        "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [firing]}],
    }
    (tmp_path / "test.yml").write_text(json.dumps(test))
    subprocess.run([PROMTOOL, "test", "rules", tmp_path / "test.yml"], check=True)
