#!/bin/sh
# This is the first process of the Debian image. It starts systemd at once, unless the guest is a template.
. /usr/lib/nova0/instant.sh
if is_template; then
  export PATH=/usr/sbin:/usr/bin
  modprobe -a virtio_console virtio_net virtio-rng
  # Clones share the template's page cache, so they do not have to read and decompress these files.
  find /etc /usr/lib/systemd /usr/lib/udev -type f -exec cat {} + >/dev/null 2>&1
  python3 -c 'import cloudinit.cmd.main, cloudinit.sources.DataSourceOpenStack'
  mount -o remount,rw /
  rm -f /etc/ssh/ssh_host_* # cloud-init creates new host keys.
  umount /proc/sys/kernel/random/boot_id # The initramfs has hidden it.
  become_clone
  new_machine_id /etc/machine-id
fi
exec /sbin/init "$@"
