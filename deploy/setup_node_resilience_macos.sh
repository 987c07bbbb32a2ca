#!/bin/sh
# Makes this Mac a node of a cluster that comes back after a crash and after each boot. Safe to repeat.
set -eu

usage() {
    cat <<'END'
usage, with sudo:
  setup_node_resilience_macos.sh NODE_ID COORDINATOR_URL
  setup_node_resilience_macos.sh --remove    nets, games and settings stay

COORDINATOR_URL is that of any node of the cluster, such as http://198.51.100.11:8770. The tokens of the cluster are
asked for, or taken from RINGRIFT_CLUSTER_AUTH_TOKEN and RINGRIFT_ADMIN_TOKEN.
END
}

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
. "$here/node_settings.sh"

label=org.ringrift.node
plist=/Library/LaunchDaemons/$label.plist
programs=/opt/ringrift
data=/usr/local/var/ringrift
settings=/etc/ringrift/node.conf
user=${SUDO_USER:-}

# bootout returns while the node is still stopping its jobs, and until it has ended launchd refuses a new one
stop_node() {
    launchctl bootout "system/$label" 2> /dev/null || :
    waited_s=0
    while launchctl print "system/$label" > /dev/null 2>&1; do
        [ "$waited_s" -lt 120 ] || fail "the old node has not stopped after two minutes; run this again once it has"
        sleep 1
        waited_s=$((waited_s + 1))
    done
}

case ${1:-} in
    -h | --help) usage; exit 0 ;;
esac
[ "$(id -u)" = 0 ] || fail "run this with sudo"
command -v launchctl > /dev/null || fail "this is not a Mac; on Linux use setup_node_resilience.sh"
if [ "${1:-}" = --remove ]; then
    stop_node
    rm -f "$plist"
    rm -rf "$programs"
    echo "removed; $data and $settings stay"
    exit 0
fi
[ $# -eq 2 ] || { usage >&2; exit 2; }
check_node_id "$1"
check_coordinator "$2"
[ -n "$user" ] && [ "$user" != root ] || fail "run this with sudo from the account that should run the node"

"$here/install_programs.sh" "$programs" --quiet --no-cache-dir "$here/.."
mkdir -p "$data" "$(dirname "$settings")"
chown "$user" "$data"
[ -e "$settings" ] || : > "$settings"
chown "$user" "$settings"
chmod 0600 "$settings"
describe_node "$settings" "$1" "$2"
sed -e "s|@USER@|$user|" "$here/launchd/$label.plist" > "$plist"
chmod 0644 "$plist"
stop_node
launchctl bootstrap system "$plist"
echo "$1 is running; to follow its log: tail -f $data/launchd.log"
