#!/bin/busybox sh
# This is the first process of the tiny root file system, in a container or under User-Mode Linux.
/bin/busybox --install -s /bin
export PATH=/bin:/sbin:/usr/bin:/usr/sbin
if [ ! -e /proc/self ]; then # LXC has already mounted these in a container.
  mount -t proc proc /proc
  mount -t sysfs sys /sys
  mount -t devtmpfs dev /dev 2>/dev/null
  mkdir -p /dev/pts
  mount -t devpts devpts /dev/pts
  chown 0:0 / /root /etc/dropbear # The image may have been built without root.
  for path in /sys/class/net/vec*; do
    [ -e "$path" ] && ip link set "${path##*/}" name "eth${path##*/vec}"
  done
fi
mount -t tmpfs tmpfs /run
ip link set lo up
mkdir -p /root/.ssh
chmod 700 /root /root/.ssh
exec /bin/busybox init
