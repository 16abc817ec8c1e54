#!/bin/sh
# Builds the root file system $1: Debian 13 with Docker, Compose and Podman, and a Compose project in /srv/site.
# It has no cloud-init and no network configuration, and it needs no registry.
set -eu
packages=systemd-sysv,dbus,iproute2,apparmor,busybox-static,docker.io,docker-cli,docker-compose
packages=$packages,podman,crun,aardvark-dns,nftables
tree=$(mktemp -d -p "${1%/*}")
chmod 755 "$tree"
mmdebstrap --quiet --variant=minbase --include=$packages --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' trixie "$tree"
mkdir -p "$tree/srv/site" "$tree/etc/systemd/system.conf.d"
printf '[Manager]\nDefaultTimeoutStartSec=600\n' > "$tree/etc/systemd/system.conf.d/slow.conf"
tar -C "$tree/usr" -cf "$tree/srv/site/busybox.tar" bin/busybox
cat > "$tree/srv/site/compose.yaml" <<'YAML'
services:
  backend:
    image: busybox:local
    restart: always
    stop_signal: SIGKILL
    command: [busybox, sh, -c, "echo from-the-backend > /data/index.html; exec busybox httpd -f -h /data"]
    volumes: ["data:/data"]
  frontend:
    image: busybox:local
    restart: always
    stop_signal: SIGKILL
    command: [busybox, nc, -ll, -p, "80", -e, busybox, nc, backend, "80"]
    ports: ["8080:80"]
    mem_limit: 64m
volumes:
  data:
YAML
: > "$tree/etc/machine-id"
tar -C "$tree" --numeric-owner --xattrs -cf "$1.part" .
rm -rf --one-file-system "$tree"
mv "$1.part" "$1"
