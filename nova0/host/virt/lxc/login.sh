# Starts a session in a system container as an SSH server does: sh -c SCRIPT nova0 USER WAIT_S LINE [NAME=VALUE...]. It
# runs inside the container, as the container's root. An empty LINE starts a login shell.
user=$1 left=$2 text=$3
shift 3
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

has() { command -v "$1" >/dev/null 2>&1; }
find_user() {
    while IFS=: read -r name _ uid _ _ home shell || [ -n "$name" ]; do
        [ "$name" != "$user" ] || return 0
    done <<END
$(getent passwd "$user" 2>/dev/null || while IFS= read -r line || [ -n "$line" ]; do echo "$line"; done </etc/passwd)
END
    uid=0 home=/root shell=/bin/sh
    [ "$user" = root ]
}
# Scripts expect the boot to have reached the start of the SSH server, if there is one. cloud-init may add the user.
has_booted() {
    find_user || ! has cloud-init || [ -e /run/cloud-init/result.json ] || return 1
    ! { has sshd || has dropbear; } || grep -qs ':0016 0*:0000 0A' /proc/net/tcp /proc/net/tcp6
}

if [ "$left" -gt 0 ] && ! has_booted; then
    [ ! -t 0 ] || echo "The container is still booting. Press Ctrl-C to enter it now." >&2
    trap 'left=0' INT
    while [ $((left -= 1)) -ge 0 ] && ! has_booted; do sleep 1; done
    trap - INT
fi
if ! find_user; then
    echo "nova0: the container has no user $user: choose another one, such as --user root" >&2
    exit 255
fi
[ -n "$shell" ] && { [ "$uid" != 0 ] || [ -x "$shell" ]; } || shell=/bin/sh
if [ -t 0 ]; then
    for _ in 1 2 3 4 5 6 7 8 9 10; do # The host first has to give the terminal to the container.
        ! chown "$uid" "$(tty)" 2>/dev/null || break
        sleep 0.05 2>/dev/null
    done
fi
[ "$uid" = 0 ] || PATH=$PATH:/usr/games
unset container product_name

# This part runs as the user. It reads the files of pam_env. With SSH_CLIENT and without SHLVL, Bash reads ~/.bashrc
# before it runs a command line.
export NOVA0_LINE="$text" NOVA0_SESSION='
for pair; do export "$pair"; done
set -- "$SHELL" "$NOVA0_LINE"
for file in /etc/environment /etc/default/locale; do
    [ ! -r "$file" ] || while read -r line || [ -n "$line" ]; do
        line=${line#export }
        name=${line%%=*} value=${line#*=}
        case $name in "$line" | "" | [0-9]* | *[!A-Za-z0-9_]*) continue ;; esac
        case $value in \"*\" | \'"'*\\'"') value=${value#?} && value=${value%?} ;; esac
        export "$name=$value"
    done <"$file"
done
umask 022
cd "$HOME" 2>/dev/null || cd /
unset NOVA0_LINE NOVA0_SESSION OLDPWD SHLVL
[ -n "$2" ] || exec "$1" -l
export SSH_CLIENT="127.0.0.1 0 22"
[ ! -t 0 ] || exec "$1" -c "$2"
# SSH exits with 255 if a signal kills the program. Only a message of this shell distinguishes that from an exit code.
exec 8>&1 9>&2
result=$({ (exec "$1" -c "$2" >&8 2>&9 8>&- 9>&-); echo "status $?"; } 2>&1)
case $result in "status "*) exit "${result#* }" ;; esac
exit 255'
# The texts are passed in variables, because `pkill -f` would find them in the arguments of the parent processes.
set -- -c 'eval "$NOVA0_SESSION"' nova0 "$@" PATH="$PATH" HOME="$home" USER="$user" LOGNAME="$user" SHELL="$shell"

# runuser opens a PAM session, with its limits and its systemd user manager. With env as the shell, it reads no profile.
if runuser -l -w NOVA0_LINE -s /usr/bin/env -- "$user" /bin/sh -c : </dev/null >/dev/null 2>&1; then
    exec runuser -l -w NOVA0_LINE,NOVA0_SESSION -s /usr/bin/env -- "$user" /bin/sh "$@"
elif [ "$uid" != 0 ] || su -s /bin/sh -- "$user" -c : </dev/null >/dev/null 2>&1; then
    exec su -s /bin/sh -- "$user" "$@"
fi
exec /bin/sh "$@" # Root gets in even if both programs are broken.
