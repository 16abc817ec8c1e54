#!/bin/sh
# Makes the kernel of the Debian image $1 boot quietly. Under emulated KVM, a line on the console takes a quarter of a
# second.
set -eu
work=$(mktemp -d)
disk="$work/disk.raw?offset=1048576"
qemu-img convert "$1" "$work/disk.raw"
debugfs -R "cat /boot/grub/grub.cfg" "$disk" | sed 's/console=tty0/quiet/' > "$work/grub.cfg"
grep quiet "$work/grub.cfg"
printf 'cd /boot/grub\nrm grub.cfg\nwrite %s grub.cfg\n' "$work/grub.cfg" | debugfs -w -f - "$disk"
qemu-img convert -c -O qcow2 "$work/disk.raw" "$1"
rm -r "$work"
