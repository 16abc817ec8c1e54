# The first process of the Debian image sources these functions. They let a clone accept logins before cloud-init runs.
# cloud-init still runs in full afterwards, and keeps the user, the host keys and the address that it finds.

# Succeed if the image has never booted, and has the configuration whose effect `configure_login` reproduces.
is_unmodified() {
  [ ! -e /var/lib/cloud/instances ] && [ -z "$(find /etc -newer /usr/lib/nova0/init)" ]
}

# Apply the words of `early_settings` in the host's handshake.py to a clone whose NIC udev has named $nic_name.
configure_login() {
  read -r name address netmask gateway servers key <<EOF
$settings
EOF
  name=${name%%.*}
  mkdir -p /run/nova0 /run/systemd/resolve "/run/systemd/network/10-netplan-$nic_name.network.d" \
    /run/systemd/system/sysinit.target.wants /run/systemd/system/multi-user.target.wants \
    /run/systemd/system/systemd-resolved.service.d &&
    grow_root && create_user && create_host_keys && configure_network && write_units
}

grow_root() {
  echo ,+ | sfdisk --quiet --no-reread --no-tell-kernel -N 1 /dev/vda && partx --update /dev/vda && resize2fs /dev/vda1
}

create_user() {
  groups=$(sed -n 's/ //g; s/^groups:\[\(.*\)\]$/\1/p' /etc/cloud/cloud.cfg)
  case $groups in *netdev*) groupadd --force netdev ;; esac # The other groups exist on every Debian system.
  useradd debian --create-home --comment Debian --shell /bin/bash --groups "$groups" &&
    (
      umask 077 && mkdir /home/debian/.ssh && printf '%s\n' "$key" >/home/debian/.ssh/authorized_keys &&
        umask 337 && echo 'debian ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/90-cloud-init-users
    ) && chown -R debian: /home/debian/.ssh
}

# cloud-init adds the RSA key, which takes longest. Its setting is in /run, so a copy of this disk gets new keys.
create_host_keys() {
  for type in ed25519 ecdsa; do
    ssh-keygen -q -t $type -N '' -C "root@$name" -f /etc/ssh/ssh_host_${type}_key || return
  done
  echo 'ssh_deletekeys: false' >/run/nova0/cloud.cfg && ln -s /run/nova0/cloud.cfg /etc/cloud/cloud.cfg.d/91_clone.cfg
}

# These settings last until systemd-networkd and systemd-resolved have the same ones from DHCP.
configure_network() {
  echo "$name" >/etc/hostname
  # cloud-init looks up three invalid names, which takes 30 s if the upstream name server is unreachable.
  printf '%s # nova0-login\n' "127.0.0.1 localhost $name" \
    "0.0.0.0 does-not-exist.example.com. example.invalid. __cloud_init_expected_not_found__" >>/etc/hosts
  [ "$servers" = - ] || (IFS=, && printf 'nameserver %s\n' $servers >/run/systemd/resolve/stub-resolv.conf)
  printf '[Network]\nKeepConfiguration=static\n' >"/run/systemd/network/10-netplan-$nic_name.network.d/nova0.conf"
  echo 1 >/proc/sys/net/ipv4/conf/eth0/arp_notify # Neighbors may still have the MAC address of a deleted server.
  {
    echo "link set eth0 name $nic_name"
    echo "address add $address/$netmask broadcast + dev $nic_name"
    echo "link set $nic_name up"
    [ "$gateway" = - ] || echo "route add default via $gateway dev $nic_name metric 9999 onlink"
  } | ip -batch -
}

write_units() (
  cd /run/systemd/system || exit
  printf '[Unit]\nAfter=systemd-networkd-wait-online.service\n' >systemd-resolved.service.d/nova0-login.conf
  # Logins must wait for systemd-tmpfiles, which empties /tmp. The units after Before= would compete for the CPU.
  cat >nova0-login.service <<EOF
[Unit]
Description=Accept logins before cloud-init
DefaultDependencies=no
After=systemd-tmpfiles-setup.service systemd-sysctl.service
Before=systemd-udevd.service systemd-udev-trigger.service cloud-init-local.service cloud-init-main.service
Before=ldconfig.service systemd-journal-catalog-update.service
[Service]
Type=oneshot
RemainAfterExit=yes
StandardOutput=file:/dev/console
ExecStart=systemctl start --job-mode=ignore-dependencies systemd-user-sessions.service ssh.service
ExecStart=echo "nova0: SSH is ready, and cloud-init continues"
EOF
  cat >nova0-login-cleanup.service <<EOF
[Unit]
Description=Remove the temporary settings for early logins
After=cloud-config.target systemd-resolved.service
Before=cloud-config.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c '. /usr/lib/nova0/login.sh && clean_up'
EOF
  ln -s ../nova0-login.service sysinit.target.wants && ln -s ../nova0-login-cleanup.service multi-user.target.wants
)

clean_up() {
  rm -f /etc/cloud/cloud.cfg.d/91_clone.cfg /run/systemd/network/*.d/nova0.conf
  sed -i '/# nova0-login$/d' /etc/hosts
  ip route flush exact 0.0.0.0/0 metric 9999
}
