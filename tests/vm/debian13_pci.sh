#!/bin/sh
# The steps of the PCI passthrough test in test_debian13.py. `scripts/fresh --vm --iommu` provides the devices.
set -eu
step() { printf '\n== %s (%s s after boot)\n' "$1" "$(cut -d. -f1 /proc/uptime)"; }
retry() {
    for _ in $(seq 60); do
        if "$@"; then return; fi
        sleep 5
    done
    return 1
}
admin() { openstack --os-cloud nova0-admin "$@"; }
refused() { # refused MESSAGE COMMAND...
    message=$1
    shift
    if "$@" > /tmp/refusal 2>&1; then return 1; fi
    cat /tmp/refusal
    grep -q "$message" /tmp/refusal
}
has() { # has SERVER_NUMBER DEVICES: the domain's definition has exactly these devices, each as SLOT.FUNCTION
    found=$(virsh dumpxml "instance-0000000$1" | sed -n "/<hostdev/,/<\/source>/s/.*slot='0x\(..\)' function='0x\(.\)'.*/\1.\2/p")
    [ "$(echo $found)" = "$2" ]
}
sees() { nova0 ssh "$1" 'cat /sys/bus/pci/devices/*/uevent' > /tmp/seen && grep "PCI_ID=$2" /tmp/seen; }
listed() { nova0 hosts --pci > /tmp/listed && cat /tmp/listed && grep -q "$1" /tmp/listed; }
report() {
    journalctl --no-pager -b -n 30 -u libvirtd
    dmesg | tail -n 20
    grep -hv -e '^  ' -e 'loop was blocked' /var/lib/nova0/log/*.log | tail -n 40
    tail -n 5 /var/log/libvirt/qemu/*.log /var/lib/nova0/instances/*/console.log
}
trap '[ $? = 0 ] || report' EXIT

mkdir -p /etc/nova0
cat > /etc/nova0/nova0.conf <<'CONF'
[DEFAULT]
start_timeout_s = 900
watchdog_s = 300
[pci]
device_spec = {"vendor_id": "1234", "product_id": "11e8"}
device_spec = [{"address": "0000:00:11.*"}, {"vendor_id": "1af4", "product_id": "1000"}]
alias = {"name": "edu", "vendor_id": "1234", "product_id": "11e8"}
alias = {"name": "nic", "vendor_id": "1af4"}
CONF
# One device is bound as the manual describes. The functions of slot 11 have no driver, so libvirt binds them.
single=/sys/bus/pci/devices/0000:00:10.0
modprobe vfio-pci
echo vfio-pci > $single/driver_override
echo 0000:00:10.0 > /sys/bus/pci/drivers_probe

step "the doctor and the candidates"
nova0 up --daemon
nova0 doctor > /tmp/doctor || true
grep -e IOMMU -e PCI /tmp/doctor
grep -q 'IOMMU  *enabled' /tmp/doctor
listed '0000:00:10.0 *1234:11e8 .* edu *free'
grep -q "1af4:1000 .* the host's driver virtio-pci uses" /tmp/listed
admin flavor create --ram 128 --disk 1 --property pci_passthrough:alias=edu:1 edu -f value -c name
nova0 flavor add plain --cpus 1 --memory 128M --disk 1G

step "a guest sees its device, and cannot be suspended or live-migrated"
nova0 launch tiny first --flavor edu
has 1 10.0
retry sees first 1234:11E8
# The register at offset 4 of the edu device returns the inverse of what was written to it.
nova0 ssh first 'cd "$(dirname "$(grep -l 1234:11E8 /sys/bus/pci/devices/*/uevent)")" && echo 1 > enable &&
    register=$(($(head -n 1 resource | cut -d " " -f 1) + 4)) &&
    busybox devmem $register 32 0x12345678 && busybox devmem $register 32' | grep 0xEDCBA987
virsh dominfo instance-00000001 | grep 'Security label:.*(enforcing)'
refused "has a PCI passthrough device" openstack --os-cloud nova0 server suspend first
uuid=$(virsh domuuid instance-00000001)
refused "has a PCI passthrough device" admin server migrate --live-migration "$uuid"
nova0 stop first
readlink $single/driver | grep vfio-pci

step "a stopped server keeps its device, and a q35 guest gets a whole IOMMU group"
admin image set --property hw_machine_type=q35 tiny
nova0 launch tiny second --flavor edu
has 2 "11.0 11.1"
retry sees second 1234:11E8
grep PCI_ID=1B36:0005 /tmp/seen
refused "No valid host" nova0 launch tiny third --flavor edu
retry listed "0000:00:11.1 .* used by $(virsh domuuid instance-00000002)"
nova0 stop second

step "a rebuild keeps the devices, and a reverted resize restores them"
nova0 rebuild second --yes
has 2 "11.0 11.1"
nova0 resize second plain
has 2 ""
nova0 resize second --revert
has 2 "11.0 11.1"

step "a deleted server releases its device"
nova0 rm first
nova0 launch tiny fourth --flavor edu --no-wait
retry has 4 10.0
retry sh -c 'virsh domstate instance-00000004 | grep running'
step "a stopped server starts again with its devices"
nova0 start second
virsh qemu-monitor-command instance-00000002 --hmp info pci | grep 1b36:0005
