# The emulated machine of `scripts/fresh --vm`, which sources this file.

vm_packages=systemd,systemd-sysv,udev,dbus,apparmor,kmod,iproute2,procps,linux-image-cloud-amd64,initramfs-tools
vm_packages=$vm_packages,libvirt-daemon-system,libvirt-clients,qemu-system-x86

# With --slow-clock, the machine runs under the programs in this directory of the tree. That mode is tested only with
# the QEMU of Debian's backports.
emulator=/opt/emulator

# fetch_emulator TREE: download libfaketime and the QEMU of Debian's backports, unless the tree has them already.
fetch_emulator() {
    [ -d "$1$emulator/qemu" ] && [ -d "$1$emulator/faketime" ] || run_in_tree sh -ec '
        . scripts/prepare.sh
        rm -rf "$0" && mkdir "$0"
        unpack_package libfaketime "$0/faketime"
        apt_patiently update
        unpack_from_suite "$1-backports" qemu-system-x86 "$0/qemu"
        [ -d "$0/qemu" ] && [ -d "$0/faketime" ]' "$emulator" "$suite" || fail "could not download the emulator"
}

# run_in_vm TREE CMD...: boot a copy of TREE, run CMD in it, and return the exit code of CMD.
run_in_vm() {
    root=$1
    shift
    {
        printf 'set --'
        for word; do printf " '%s'" "$(printf %s "$word" | sed "s/'/'\\\\''/g")"; done
        printf '\n'
    } > "$root/etc/nova0-fresh/command"
    cat > "$root/etc/nova0-fresh/run" <<'SCRIPT'
stty -F /dev/ttyS1 -opost
exec > /dev/ttyS1 2>&1
. /etc/nova0-fresh/command
echo >> /etc/nova0-fresh/boots
export HOME=/root LANG=C.UTF-8 NOVA0_FRESH_BOOT="$(wc -l < /etc/nova0-fresh/boots)"
cd /srv/nova0
if mkdir /etc/nova0-fresh/running; then
    sync
    "$@"
    code=$?
    rmdir /etc/nova0-fresh/running
else
    echo "fresh: the machine was reset while the command ran"
    code=1
fi
if dmesg | grep 'apparmor="DENIED"'; then
    echo "fresh: AppArmor denied the accesses above"
    code=1
fi
if [ $code = 75 ]; then exec systemctl reboot; fi
if [ $code = 76 ]; then sync /etc/nova0-fresh && echo b > /proc/sysrq-trigger; fi
echo $code > /dev/ttyS2
exec systemctl poweroff --force
SCRIPT
    cat > "$root/etc/systemd/system/fresh.service" <<'UNIT'
[Unit]
After=multi-user.target

[Service]
ExecStart=/bin/sh /etc/nova0-fresh/run
KillMode=process

[Install]
WantedBy=graphical.target
UNIT
    printf '[Match]\nName=en*\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\n' > "$root/etc/systemd/network/fresh.network"
    printf '127.0.0.1 localhost fresh\n' > "$root/etc/hosts"
    run_in_tree systemctl --quiet enable fresh.service systemd-networkd.service

    files=/var/tmp/vm
    rm -rf "$root$files"
    mke2fs -q -t ext4 -d "$root" "$root.raw" 12G >&2
    mkdir "$root$files"
    mv "$root.raw" "$root$files/disk.raw"
    say "booting; the machine's console is $root$files/console.log"
    # The tree's own QEMU is used, because Linux 6.12 panics at random under the emulator of QEMU 7.2. Without
    # no_timer_check, it can panic on a busy machine.
    kernel="root=/dev/vda rw console=ttyS0 mitigations=off no_timer_check systemd.default_timeout_start_sec=600"
    kernel="$kernel sysctl.kernel.printk_ratelimit=0" # The rate limit could hide an AppArmor denial.
    devices=
    if [ -n "$iommu" ]; then # The two functions of slot 11 share an IOMMU group, like a GPU and its audio function.
        kernel="$kernel intel_iommu=on iommu=pt"
        devices="-device intel-iommu,intremap=on,caching-mode=on -device edu,addr=10.0"
        devices="$devices -device edu,addr=11.0,multifunction=on -device pci-testdev,addr=11.1"
    fi
    if [ -n "$usb" ]; then # With the emulated xHCI controller, Linux 6.12 hangs when the device reconnects.
        devices="$devices -device piix3-usb-uhci -chardev null,id=usb -device usb-serial,chardev=usb,always-plugged=on,port=1"
    fi
    qemu="qemu-system-x86_64 -cpu max -smp 2"
    # With two CPUs, the emulator corrupts the machine's state after some minutes of a busy KVM guest.
    if [ -n "$one_cpu" ]; then qemu="qemu-system-x86_64 -cpu max -smp 1"; fi
    if [ -n "$slow_clock" ]; then
        # At the real rate, a large guest spends most of its time on timer interrupts, and its services time out. QEMU's
        # own -icount cannot be used, because the guest's kernel hangs under it.
        echo '+0 x0.125' > "$root/etc/faketimerc"
        qemu="env LD_PRELOAD=$emulator/faketime/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"
        qemu="$qemu FAKETIME_DONT_FAKE_MONOTONIC=0 FAKETIME_DISABLE_SHM=1"
        qemu="$qemu $emulator/qemu/usr/bin/qemu-system-x86_64 -cpu max,la57=off -smp 1"
    fi
    image=/vmlinuz modules=/initrd.img
    if [ -n "$xen" ]; then
        # With the CPU model max, programs in PV guests can crash. Xen polls its serial port, whose IRQ ttyS2 needs.
        gzip -dc "$root"/boot/xen-*-amd64.gz > "$root$files/xen"
        kernel="$kernel console=hvc0 modprobe.blacklist=xen_netfront" # Debian's Xen service would add a second NIC.
        kernel="$kernel tsc=reliable" # Otherwise each reading of the clock is a system call, which is very slow here.
        kernel="$kernel systemd.getty_auto=no init_on_alloc=0 preempt=none"
        qemu="qemu-system-x86_64 -cpu Nehalem -smp 1" # Two CPUs wait for each other at every page table change.
        image=$files/xen modules="/vmlinuz $kernel,/initrd.img"
        kernel="console=com1 com1=115200,8n1,0x3f8,0 dom0_mem=1536M,max:1536M spec-ctrl=no,eager-fpu no_timer_check"
        kernel="$kernel timer_slop=20000000 sched_ratelimit_us=10000" # Each tick or switch flushes the emulator's TLB.
    fi
    network="unshare --net" nic=user,restrict=on
    if [ -n "$netns" ]; then network="nsenter --net=/run/netns/$netns" nic=tap,ifname=vm0,script=no,downscript=no; fi
    $network unshare --mount --pid --fork --kill-child=KILL --mount-proc="$root/proc" sh -c \
        'mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"' "$root" \
        $qemu -accel tcg -m 4096 -M q35 -display none -monitor none $devices \
        -nic "$nic,model=virtio-net-pci" -device virtio-rng-pci \
        -drive "file=$files/disk.raw,format=raw,if=virtio,cache=unsafe" \
        -serial "file:$files/console.log" -serial stdio -serial "file:$files/code" \
        -kernel "$image" -initrd "$modules" -append "$kernel" < /dev/null
    result=$(tr -dc 0-9 < "$root$files/code")
    if [ -z "$result" ]; then
        tail -n 30 "$root$files/console.log" >&2
        say "the machine stopped before the command ended"
    fi
    return "${result:-1}"
}
