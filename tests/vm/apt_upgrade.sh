#!/bin/sh
# The steps of test_apt_repository.py, in `scripts/fresh`. URL/before has the former release, and URL/after has both.
set -eu
export DEBIAN_FRONTEND=noninteractive

if [ "$1" != cloud ]; then
    url=$1 version=$2
    . /etc/os-release
    use() {
        echo "deb [signed-by=/etc/apt/keyrings/nova0.gpg] $url/$1 $VERSION_CODENAME main" \
            > /etc/apt/sources.list.d/nova0.list
        apt-get update -q --error-on=any
    }
    echo 'Acquire::http::Proxy::127.0.0.1 "DIRECT";' > /etc/apt/apt.conf.d/99-loopback
    install -D -m 644 /srv/nova0.gpg /etc/apt/keyrings/nova0.gpg
    use before
    apt-get install -qy --no-install-recommends nova0
    use after
    apt-get install -qy --no-install-recommends --download-only nova0
    exec unshare --net "$0" cloud "$version" # The cloud's bridges and rules stay out of the machine's network.
fi

version=$2
trap '[ $? = 0 ] || tail -n 30 /var/lib/nova0/log/*.log; nova0 destroy --yes --force --quiet' EXIT
ip link set lo up
mkdir -p /etc/nova0
printf '[DEFAULT]\nmy_ip = 127.0.0.1\n[mesh]\nmdns = false\n[libvirt]\nvirt_type = qemu\n' > /etc/nova0/nova0.conf
nova0 --version | grep -F 0.4.0
nova0 up --daemon
nova0 launch tiny demo
nova0 ssh demo 'echo kept > /tmp/data'
boot=$(nova0 ssh demo cat /proc/sys/kernel/random/boot_id)
controller=$(cat /var/lib/nova0/run/controller.lock)

apt-get install -qy --no-install-recommends nova0
nova0 --version | grep -F "$version"
[ -s /usr/share/doc/nova0/CHANGELOG.md ]
[ "$(cat /var/lib/nova0/run/controller.lock)" != "$controller" ]
nova0 ssh demo grep kept /tmp/data
[ "$(nova0 ssh demo cat /proc/sys/kernel/random/boot_id)" = "$boot" ]
nova0 launch tiny second
nova0 ssh second true
