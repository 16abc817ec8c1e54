# Functions for the scripts of test_debian13.py. If a script fails, its output ends with the logs of the machine.

step() { printf '\n== %s (%s s after boot)\n' "$1" "$(cut -d. -f1 /proc/uptime)"; }
retry() {
    for _ in $(seq 60); do
        if "$@"; then return; fi
        sleep 5
    done
    return 1
}
allow_a_slow_machine() {
    mkdir -p /etc/nova0
    printf '[DEFAULT]\nstart_timeout_s = 900\nwatchdog_s = 300\n' > /etc/nova0/nova0.conf
}
report() {
    nova0 ps || true
    journalctl --no-pager -b -n 30 -u nova0 -u libvirtd
    grep -hv -e '^  ' -e 'loop was blocked' /var/lib/nova0/log/*.log | tail -n 40
    tail -n 5 /var/log/libvirt/qemu/*.log /var/lib/nova0/instances/*/console.log
}
trap 'code=$?; if [ $code != 0 ] && [ $code != 75 ] && [ $code != 76 ]; then report; fi' EXIT
