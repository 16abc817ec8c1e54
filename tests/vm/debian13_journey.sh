#!/bin/sh
# The README's commands with a Debian guest under KVM. test_debian13.py runs this script in `scripts/fresh --vm`, on a
# LAN whose router, at the address $1, serves DHCP and knows the name printer.lan.example.
set -eu
router=$1
. tests/vm/debian13_common.sh
host_resolves() { resolvectl flush-caches && getent ahostsv4 printer.lan.example | grep 192.0.2.9; }

# The only resolver is systemd-resolved on loopback. It has no upstream server yet, and answers from /etc/hosts.
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl restart systemd-resolved # It has taken an upstream server from the replaced file.
echo '192.0.2.7 wiki.host.example' >> /etc/hosts
allow_a_slow_machine

step "the demo"
scripts/demo
nova0 stop demo

step "a Debian guest"
nova0 image add /srv/debian.qcow2 --user debian
# The README's sizes do not fit into this machine.
nova0 launch debian web --cpus 1 --memory 1G --disk 4G --timeout 1800
log_in() { echo 'echo "logged in as $(id -un) on $(hostname)"' | nova0 shell web; }
retry log_in | grep "logged in as debian on web"
web=$(virsh list --name)
virsh dumpxml "$web" | grep "<domain type='kvm'"
virsh dominfo "$web" | grep 'Security label:.*(enforcing)'
ls -l "/proc/$(cat "/run/libvirt/qemu/$web.pid")/fd" | grep /dev/vhost-net
retry nova0 ssh web "ip -4 -o address show scope global | grep dynamic && df -BG --output=size / | grep 4G &&
    getent ahostsv4 wiki.host.example | grep 192.0.2.7"
virsh suspend "$web" # This leaves the CPUs to the next guest.

step "the LAN"
echo "DNS=$router" >> /etc/systemd/network/00-lab.network
networkctl reload
retry host_resolves
nova0 network lan --dhcp
nova0 launch tiny wiki --lan --timeout 1800
ip route show default | grep "via $router dev br-"
host_resolves
retry nova0 ssh wiki "ping -c 1 $router"
nova0 doctor
