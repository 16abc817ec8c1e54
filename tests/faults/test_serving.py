"""The APIs on ports of their own, alone, behind filters and under gunicorn; and a process's report. Real processes."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest
import requests

from tests.faults.processes import Cloud
from tests.ports import free_port
from tests.waiting import wait_until

pytestmark = pytest.mark.once
FILTERS = """
def named(name):
    def factory(app):
        def filtered(environ, start_response):
            passed = environ["passed"] = environ.get("passed", "") + name
            def start(status, headers, *more):
                return start_response(status, [*headers, (f"X-{name}", passed)], *more)
            return app(environ, start)
        return filtered
    return factory
a, b = named("a"), named("b")
"""


@contextmanager
def started(folder, hosts=0, **options):
    cloud = Cloud(folder, hosts=hosts)
    cloud.controller.options |= {f"NOVA0_API__{name.upper()}": str(value) for name, value in options.items()}
    cloud.controller.options["PYTHONPATH"] = os.pathsep.join(filter(None, (str(folder), os.environ.get("PYTHONPATH"))))
    try:
        yield cloud
    finally:
        cloud.stop()


def log_of(cloud):
    return (cloud.controller.state / "controller.log").read_text()


@pytest.mark.covers("S060", "S064", "S067", "S057", "S041", "S068")
@pytest.mark.parametrize("workers", [0, 1])
def test_an_api_has_its_own_port_behind_the_operators_filters_and_a_process_reports(tmp_path, workers):
    (tmp_path / "mine.py").write_text(FILTERS)
    port = free_port()
    options = {"own_ports": f"image:{port},unheard-of", "wsgi_filters": "mine:a,mine:b", "api_workers": workers}
    with started(tmp_path, **options) as cloud:
        session, own = cloud.start().session, f"http://127.0.0.1:{port}"
        catalog = session.get(f"{cloud.url}/identity/v3/auth/catalog", headers={"Host": "evil.example"}).json()[
            "catalog"
        ]
        urls = {one["type"]: one["endpoints"][0]["url"] for one in catalog}
        assert (urls["image"], urls["network"]) == (own, f"{cloud.url}/network")
        assert session.get(own).json()["versions"][0]["links"][0]["href"] == f"{own}/v2/"
        shown = session.get(f"{own}/v2/images/{cloud.image}")
        assert (shown.json()["name"], shown.headers["X-b"]) == ("blank", "ab")
        assert session.get(f"{own}/v2.1/servers").status_code == session.get(f"{own}/identity/v3").status_code == 404
        assert "own_ports: ignoring unknown API 'unheard-of'" in log_of(cloud)
        request = shown.headers["X-Openstack-Request-Id"]
        wait_until(
            lambda: re.search(rf"\[{request} {cloud.project} \w+ ", log_of(cloud)), "its line names user and project"
        )
        pid = int(re.findall(r"is ready, pid (\d+)", log_of(cloud))[0]) if workers else cloud.controller.child.pid
        os.kill(pid, signal.SIGUSR2)
        file = wait_until(lambda: next(cloud.controller.state.glob("log/*.report"), None), "a report")
        assert file.stat().st_mode & 0o777 == 0o600 and session.get(own).status_code == 300
        for wanted in ("gevent ", "api.wsgi_filters", "mine:a", "in run", "channel.py" if workers else "engine.py"):
            assert wanted in file.read_text()
        assert session.headers["X-Auth-Token"] not in file.read_text()


@pytest.mark.covers("S054", "S055", "S064")
def test_one_api_is_served_alone_and_tls_is_chosen_for_each_port(tmp_path):
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=lab", "-addext",
         "subjectAltName=IP:127.0.0.1", "-keyout", tmp_path / "key", "-out", tmp_path / "cert"],
        check=True, capture_output=True,
    )  # fmt: skip
    secure, plain = free_port(), free_port()
    options = {"enabled_apis": "identity,ec2", "own_ports": f"identity:{secure},image:{plain}"}
    options |= {"enabled_ssl_apis": "identity", "tls_cert_file": tmp_path / "cert", "tls_key_file": tmp_path / "key"}
    with started(tmp_path, **options) as cloud:
        cloud.controller.start()

        def get(url):
            return requests.get(url, verify=tmp_path / "cert", timeout=30)

        assert get(f"https://127.0.0.1:{secure}/v3").json()["version"]["links"][0]["href"].startswith("https:")
        for url in (f"http://127.0.0.1:{plain}/versions", f"https://127.0.0.1:{cloud.port}/v2.1"):
            assert "not listed in enabled_apis" in get(url).text
        with pytest.raises(requests.ConnectionError):
            get(f"http://127.0.0.1:{secure}/v3")
        assert "enabled_apis: ignoring unknown API 'ec2'" in log_of(cloud)


def test_a_filter_that_is_not_there_is_named(tmp_path):
    with started(tmp_path, wsgi_filters="absent:filter") as cloud:
        cloud.controller.start()
        assert cloud.controller.died() and "wsgi_filters: absent:filter" in log_of(cloud)


@pytest.mark.covers("S024", "S356")
@pytest.mark.full
def test_gunicorn_serves_them_through_a_restart_of_the_controller(tmp_path):
    with started(tmp_path, hosts=1, external_workers=True) as cloud:
        own, other = cloud.start().url, f"127.0.0.1:{free_port()}"
        words = [sys.executable, "-m", "gunicorn", "-k", "gevent", "-b", other, "nova0.processes.wsgi:application"]
        environment = os.environ | {"NOVA0_STATE_PATH": str(cloud.controller.state), "HOME": str(tmp_path)}
        with subprocess.Popen(words, env=environment, cwd=tmp_path) as gunicorn:
            try:
                cloud.url = f"http://{other}"

                def status(url=cloud.url):
                    with suppress(requests.ConnectionError):
                        return cloud.session.get(f"{url}/v2.1/servers", timeout=60).status_code

                wait_until(lambda: status() == 200, "gunicorn answers")
                cloud.image = cloud._image()
                assert cloud.rested(cloud.boot())["status"] == "ACTIVE"
                assert (cloud.controller.state / "run/api-workers.sock").stat().st_mode & 0o777 == 0o600
                cloud.controller.kill()
                wait_until(lambda: status() == 503, "it misses its controller")
                cloud.controller.start()
                assert (status(), status(own)) == (200, 200)
                subject = {"X-Subject-Token": cloud.session.headers["X-Auth-Token"]}
                assert cloud.session.delete(f"{own}/identity/v3/auth/tokens", headers=subject).ok
                assert status() == 401, "at once"
            finally:
                gunicorn.send_signal(signal.SIGINT)
