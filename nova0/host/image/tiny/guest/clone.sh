# init.sh sources this file in a template. In each clone, it starts the SSH server with the settings from the host.
# configure.sh runs afterwards as in any other boot, and adds everything else from DHCP and the metadata service.
rm -f /etc/dropbear/ed25519 # The image may be a snapshot of another server.
touch /root/.ssh/authorized_keys
chmod 600 /root/.ssh/authorized_keys
become_clone
new_machine_id /var/lib/machine-id

set -f
set -- $settings
set +f
if [ $# -ge 6 ] && ifconfig eth0 "$2" netmask "$3" up; then
  name=$1 address=$2 gateway=$4 servers=$5
  key=${settings#* * * * * }
  echo "$name" >/proc/sys/kernel/hostname
  [ "$key" = - ] || printf '%s\n' "$key" >>/root/.ssh/authorized_keys
  [ "$gateway" = - ] || ip route add default via "$gateway" dev eth0 onlink
  [ "$servers" = - ] || printf 'nameserver %s\n' ${servers//,/ } >/etc/resolv.conf
  if dropbearkey -t ed25519 -f /etc/dropbear/ed25519 >/dev/null 2>&1 && dropbear -r /etc/dropbear/ed25519 -s; then
    : >/run/ssh-started
    : >/run/keep-address
    echo "nova0-tiny ready: $name $address" >/dev/console
  fi
fi
