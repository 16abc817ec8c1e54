"""Builds OCI images from Debian's packages, in the layouts of the official nginx and PostgreSQL images and of the
s6-based ones that take PUID. It needs root, mmdebstrap and Debian's archive."""

import glob
import shutil

from tests.vm.hosts import run

NGINX_ENTRYPOINT = """#!/bin/sh
set -e
for template in /etc/nginx/templates/*.template; do
    name=$(basename "$template" .template)
    envsubst "$(printf '${%s} ' $(env | cut -d= -f1))" <"$template" >"/etc/nginx/conf.d/$name"
done
exec "$@"
"""
NGINX_CONFIG = """user www-data; worker_processes auto; pid /run/nginx.pid; error_log /var/log/nginx/error.log notice;
events {}
http { access_log /var/log/nginx/access.log; include /etc/nginx/conf.d/*.conf; }
"""
NGINX_TEMPLATE = "server { listen ${NGINX_PORT}; root /usr/share/nginx/html; }\n"
POSTGRES_ENTRYPOINT = """#!/bin/bash
set -eu
if [ "$(id -u)" = 0 ]; then
    chmod 700 "$PGDATA"
    find "$PGDATA" /run/postgresql ! -user postgres -exec chown postgres {} +
    exec gosu postgres "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --username=postgres --pwfile=<(echo "${POSTGRES_PASSWORD:?is required}")
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
"""
S6_INIT = """#!/bin/sh
set -e
groupmod -o -g "${PGID:-911}" abc
usermod -o -u "${PUID:-911}" abc
chown -R abc:abc /app /config
rm -rf /run/service
cp -a /etc/services.d /run/service
exec s6-svscan /run/service
"""
S6_SERVICE = """#!/bin/sh
exec s6-setuidgid abc sh -c 'echo "$(id -u):$(id -g) $TZ" >/config/index.html; exec busybox httpd -f -p 8096 -h /config'
"""


def build(directory, *names):
    """Return these images, or all, by name. They stay in the directory, and a later call finds them there."""
    builders = {"nginx": _nginx, "postgres": _postgres, "s6": _s6}
    builders = {name: builders[name] for name in names or builders}
    for name, builder in builders.items():
        if not (directory / name / "done").exists():
            shutil.rmtree(directory / name, ignore_errors=True)
            (directory / name).mkdir(parents=True)
            root, image = directory / name / "root", f"{directory / name}/layout:latest"
            settings = builder(root)
            run("umoci", "init", "--layout", f"{directory / name}/layout")
            run("umoci", "new", "--image", image)
            run("umoci", "insert", "--image", image, str(root), "/", timeout_s=600)
            run("umoci", "config", "--image", image, *(f"--config.{one}" for one in settings))
            shutil.rmtree(root)
            (directory / name / "done").touch()
    return {name: f"{directory / name}/layout:latest" for name in builders}


def _install(root, packages):
    run("mmdebstrap", "--quiet", "--variant=essential", f"--include={packages}", "bookworm", str(root), timeout_s=1800)


def _write(root, path, text):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)
    (root / path).chmod(0o755)


def _nginx(root):
    _install(root, "nginx,gettext-base")
    _write(root, "docker-entrypoint.sh", NGINX_ENTRYPOINT)
    _write(root, "etc/nginx/nginx.conf", NGINX_CONFIG)
    _write(root, "etc/nginx/templates/default.conf.template", NGINX_TEMPLATE)
    for name, stream in (("access.log", "stdout"), ("error.log", "stderr")):
        run("ln", "-sf", f"/dev/{stream}", f"{root}/var/log/nginx/{name}")
    command = ("cmd=nginx", "cmd=-g", "cmd=daemon off;")
    return "entrypoint=/docker-entrypoint.sh", *command, "env=NGINX_PORT=80", "stopsignal=SIGQUIT"


def _postgres(root):
    _install(root, "postgresql,gosu")
    _write(root, "usr/local/bin/docker-entrypoint.sh", POSTGRES_ENTRYPOINT)
    data, [programs] = "/var/lib/postgresql/data", glob.glob("usr/lib/postgresql/*/bin", root_dir=root)
    run(
        "chroot",
        str(root),
        "sh",
        "-c",
        f"rm -r /var/lib/postgresql/*; install -d -o postgres -g postgres -m 1777 {data}",
    )
    run("chroot", str(root), "install", "-d", "-o", "postgres", "-g", "postgres", "-m", "3777", "/run/postgresql")
    variables = (f"env=PGDATA={data}", f"env=PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/{programs}")
    return "entrypoint=docker-entrypoint.sh", "cmd=postgres", *variables, f"volume={data}", "stopsignal=SIGINT"


def _s6(root):
    _install(root, "s6,execline,busybox,passwd")
    run("chroot", str(root), "useradd", "-u", "911", "-U", "-d", "/config", "-M", "abc")
    _write(root, "init", S6_INIT)
    _write(root, "etc/services.d/web/run", S6_SERVICE)
    _write(root, "app/program", "")
    return "entrypoint=/init", "volume=/config"  # The image does not have that directory.
