#!/bin/sh
# Makes this Linux machine a node of a cluster that comes back after a crash and after each boot. Safe to repeat.
set -eu

usage() {
    cat <<'END'
usage, as root:
  setup_node_resilience.sh NODE_ID COORDINATOR_URL [--programs DIR]
  setup_node_resilience.sh --remove

COORDINATOR_URL is that of any node of the cluster, such as http://198.51.100.11:8770. The tokens of the cluster are
asked for, or taken from RINGRIFT_CLUSTER_AUTH_TOKEN and RINGRIFT_ADMIN_TOKEN.
END
}

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
. "$here/node_settings.sh"

service=ringrift-resilience
case ${1:-} in
    -h | --help) usage; exit 0 ;;
    --remove) exec "$here/install-services.sh" --remove "$service" ;;
esac
[ $# -ge 2 ] || { usage >&2; exit 2; }
node=$1 coordinator=$2
shift 2
check_node_id "$node"
check_coordinator "$coordinator"
"$here/install-services.sh" "$service" "$@" > /dev/null
describe_node /etc/ringrift/node.conf "$node" "$coordinator"
systemctl enable "$service"
if [ -d /run/systemd/system ]; then
    systemctl restart "$service"
    echo "$node is running; to follow its log: journalctl -u $service -f"
else
    echo "$node will start at the next boot"
fi
