#!/bin/sh
# Run a daemon with /run, /tmp and /var/lib/pyvrrp of its own, as on a machine of its own.
# private_mounts.sh SYSLOG_SOCKET RESOLV_CONF STATE PROGRAM...
# An empty argument: there is none. STATE: "full" or "read-only", if the file systems are so from the beginning.
# The directories in the variable KEPT_IN_TMP, one in each line, stay visible in /tmp.
set -e
log=$1 resolver=$2 state=$3
shift 3
if [ -n "$log" ]; then
    mkdir -p "$log.dev/pts" "$log.dev/shm"
    for name in null zero full random urandom tty; do
        : >"$log.dev/$name"
        mount --bind "/dev/$name" "$log.dev/$name"
    done
    ln -s /proc/self/fd "$log.dev/fd"
    ln -s "$log" "$log.dev/log"
    mount --rbind "$log.dev" /dev
fi
[ -z "$resolver" ] || mount --bind "$resolver" /etc/resolv.conf
mkdir -p /var/lib/pyvrrp
mount -t tmpfs -o size=8m,mode=755 run /run
mount -t tmpfs -o size=8m,mode=755 state /var/lib/pyvrrp
exec 9</tmp
mount -t tmpfs -o size=8m,mode=1777 tmp /tmp
printf '%s\n' "${KEPT_IN_TMP:-}" | while IFS= read -r name; do
    [ -n "$name" ] || continue
    mkdir -p "/tmp/$name"
    mount --no-canonicalize --rbind "/proc/self/fd/9/$name" "/tmp/$name"
done
exec 9<&-
mkdir -p /run/lock /run/pair
for place in /run /var/lib/pyvrrp /tmp; do
    case $state in
        full) dd if=/dev/zero "of=$place/fill" bs=4096 2>/dev/null || true ;;
        read-only) mount -o remount,ro "$place" ;;
    esac
done
exec "$@"
