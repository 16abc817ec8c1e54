#!/bin/sh
# This is the first process of the Debian image. It starts systemd at once, unless the guest is a template.
. /usr/lib/nova0/instant.sh
if is_template; then
  . /usr/lib/nova0/login.sh
  export PATH=/usr/sbin:/usr/bin
  modprobe -a virtio_console virtio_net virtio-rng
  modprobe -qa autofs4 ip_tables configfs dm_mod efi_pstore fuse loop # systemd would load them in each clone.
  # Clones share the template's page cache, so they do not have to read and decompress these files.
  find /etc /usr/lib/systemd /usr/lib/udev /usr/lib/*/systemd /usr/lib/*/security /usr/lib/openssh /usr/sbin/sshd \
    /usr/bin/ssh-keygen /usr/bin/systemctl /usr/bin/bash -type f -exec cat {} + >/dev/null 2>&1
  python3 -c 'import cloudinit.cmd.main, cloudinit.sources.DataSourceOpenStack'
  /usr/lib/cloud-init/ds-identify # It keeps its result in /run, and all clones have the same data source.
  nic_name=$(is_unmodified && ls /sys/class/net | grep -vx lo)
  mount -o remount,rw /
  rm -f /etc/ssh/ssh_host_* # Each clone creates its own host keys.
  umount /proc/sys/kernel/random/boot_id # The initramfs has hidden it.
  become_clone
  new_machine_id /etc/machine-id
  if [ -n "$nic_name" ] && [ "${nonce%%-*}" = login ]; then
    configure_login >/dev/null || echo "nova0: the early setup failed, so SSH starts after cloud-init"
  fi
fi
exec /sbin/init "$@"
