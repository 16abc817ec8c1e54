#!/bin/busybox sh
# The first process of the deploy ramdisk. It configures one NIC, then downloads and runs the agent's job.
# The kernel passes the nova0_* options of its command line as environment variables.
export PATH=/bin:/sbin
if [ $$ != 1 ]; then # udhcpc calls this script with each event.
  if [ "$1" = bound ]; then
    ip address add "$ip/$mask" dev "$interface"
    [ -z "$router" ] || ip route add default via "${router%% *}"
  fi
  exit 0
fi
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
exec >/dev/kmsg 2>&1 # The kernel copies this to both the screen and the serial port.
. /lib/modules/match.sh

load_drivers() {
  for alias in $(cat /sys/bus/pci/devices/*/modalias /sys/bus/virtio/devices/*/modalias \
    /sys/bus/scsi/devices/*/modalias /sys/bus/platform/devices/*/modalias 2>/dev/null | sort -u); do
    for module in $(modules_for "$alias"); do
      [ ! -e "$module" ] || { insmod "$module"; rm "$module"; }
    done
  done
}

configure_nic() {
  nic=$(grep -l "^$nova0_mac$" /sys/class/net/*/address | cut -d/ -f5 | head -n 1)
  [ -n "$nic" ] || { echo "nova0: no supported NIC has the address $nova0_mac"; return 1; }
  ip link set "$nic" up
  ip -4 address flush dev "$nic"
  if [ -n "$nova0_address" ]; then
    ip address add "$nova0_address" dev "$nic"
    [ -z "$nova0_gateway" ] || ip route add default via "$nova0_gateway"
  else
    udhcpc -i "$nic" -s /init -n -q -t 10
  fi
}

# A controller's driver reveals more devices, and a link may take a minute to come up.
# The option -T crashes the wget of Debian's busybox, so `timeout` replaces it.
load_drivers
until load_drivers && configure_nic && timeout 30 wget -q -O /tmp/job "$nova0_url/job" &&
  echo "$nova0_sha256  /tmp/job" | sha256sum -c -s; do
  echo "nova0: the job could not be downloaded; retrying"
  sleep 2
done
(. /tmp/job)
while :; do sleep 3600; done # The agent powers the machine off.
