"""Images in the layouts of popular ones run with the options of their usual `docker run` commands."""

import json
import shutil

import pytest

from tests import oci
from tests.vm import popular_images
from tests.vm.conftest import KEPT
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_everyday import fetch
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(3600), oci.needs_tools]


@pytest.fixture(scope="module")
def lab(switch, tiny_image, tmp_path_factory):
    lab, directory = MixedLab(switch, None, tiny_image.manifest.parent, 1, "lxc"), tmp_path_factory.mktemp("registry")
    lab.images, endpoint = popular_images.build(KEPT / "popular"), f"{lab.first.address}:5443"
    lab.registry, lab.shared = f"docker://{endpoint}", tmp_path_factory.mktemp("shared")
    lab.options |= {
        "SSL_CERT_FILE": str(oci.certificate(directory, lab.first.address)),
        "REGISTRY_AUTH_FILE": str(directory / "auth.json"),
        "NOVA0_SHAREABLE_DIRECTORIES": str(lab.shared),
    }
    lab.skopeo = (*lab.enter(lab.first), "env", *(f"{name}={value}" for name, value in lab.options.items()), "skopeo")
    try:
        with oci.registry(directory, endpoint, lab.first.namespace, lab.images):
            run(*lab.skopeo, "login", "-u", oci.USER, "-p", oci.PASSWORD, endpoint)
            lab.start("--public", lab.first.address)
            yield lab
    finally:
        lab.end()


def page(switch, address, port):
    return fetch(switch, f"{address}:{port}").strip()


def test_nginx_serves_its_default_page_from_a_new_volume_and_a_shared_directory(lab, switch):
    # docker run --name site -v html:/usr/share/nginx/html -e NGINX_PORT=81 -p 8080:81 -d nginx
    lab.do("volume", "create", "html", 1)
    lab.launch(f"{lab.registry}/nginx", "site", "--volume", "html:/usr/share/nginx/html", "--env", "NGINX_PORT=81")
    lab.do("expose", "site", "81:8080")
    wait_until(lambda: "Welcome to nginx" in page(switch, lab.first.address, 8080), lambda: lab.do("log", "site"))
    assert '"GET / HTTP/1.1" 200' in lab.do("log", "site")

    # docker run --name pages -v /some/content:/usr/share/nginx/html:ro -p 8081:80 -d nginx
    lab.shared.chmod(0o755)
    (lab.shared / "index.html").write_text("mine")
    lab.do("share", "create", "content", lab.shared)
    lab.launch(f"{lab.registry}/nginx", "pages", "--share", "content:/usr/share/nginx/html:ro")
    lab.do("expose", "pages", "80:8081")
    wait_until(lambda: page(switch, lab.first.address, 8081) == "mine", lambda: lab.do("log", "pages"))
    lab.do("stop", "pages")
    assert "exited with status 0" in lab.do("log", "pages")


def test_an_s6_image_runs_its_service_with_puid(lab, switch):
    # docker run -e PUID=1234 -e PGID=100 -e TZ=Etc/UTC -v config:/config -p 8096:8096 --restart unless-stopped tv
    lab.do("volume", "create", "config", 1)
    variables = ("--env", "PUID=1234", "--env", "PGID=100", "--env", "TZ=Etc/UTC")
    lab.launch(f"{lab.registry}/s6", "tv", *variables, "--volume", "config:/config", "--restart", "unless-stopped")
    lab.do("expose", "tv", "8096:8096")
    wait_until(lambda: page(switch, lab.first.address, 8096) == "1234:100 Etc/UTC", lambda: lab.do("log", "tv"))
    lab.do("set", "tv", "--env", "PUID=1000")
    wait_until(lambda: page(switch, lab.first.address, 8096) == "1000:100 Etc/UTC", lambda: lab.do("log", "tv"))


def test_postgresql_keeps_its_data_through_an_update_and_a_rollback(lab, tmp_path):
    def sql(statement):
        script = f'PGPASSWORD=secret psql -qAt -h db -U postgres -c "{statement}" && echo done'
        return wait_until(lambda: lab.shell("db", script, check=False), lambda: lab.do("log", "db")).split()[:-1]

    def publish(*settings):
        run(
            "umoci", "config", "--image", image := f"{tmp_path}/layout:latest", *(f"--config.{one}" for one in settings)
        )
        run(*lab.skopeo, "copy", f"oci:{image}", f"{lab.registry}/postgres", timeout_s=300)

    # docker run --name db -e POSTGRES_PASSWORD=secret -v pgdata:/var/lib/postgresql/data -d postgres
    shutil.copytree(lab.images["postgres"].removesuffix(":latest"), tmp_path / "layout")
    lab.do("volume", "create", "pgdata", 1)
    options = ("--env", "POSTGRES_PASSWORD=secret", "--volume", "pgdata:/var/lib/postgresql/data")
    lab.launch(f"{lab.registry}/postgres", "db", *options)
    sql("CREATE TABLE t AS SELECT 1 AS n")
    assert "up to date" in lab.do("update", "db")

    publish("env=VERSION=2")
    update = json.loads(lab.do("update", "db", "--watch", 5, "--json"))
    assert lab.shell("db", "echo $VERSION") == "2" and sql("INSERT INTO t VALUES (2); SELECT n FROM t") == ["1", "2"]

    publish("env=VERSION=3", "cmd=sh", "cmd=-c", "cmd=rm -r $PGDATA/base; exit 1")
    assert "previous version runs again" in lab.refusal("lab1", "update", "db", "--rollback")
    assert lab.shell("db", "echo $VERSION") == "2" and sql("SELECT n FROM t") == ["1", "2"]

    lab.do("snapshot", "restore", "db", update["snapshot"], "--yes")
    assert lab.shell("db", "echo $VERSION") == "" and sql("SELECT n FROM t") == ["1"]
