#!/bin/sh
# Installs the RingRift in this folder beside the one that runs on this machine, and switches to it.
# deploy_cluster_resilience.py copies it here and runs it as root, with RINGRIFT_PROGRAMS, the folder of the programs.
set -eu

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
. "$here/node_settings.sh"
releases=/opt/ringrift-releases
programs=$RINGRIFT_PROGRAMS
settings=/etc/ringrift/node.conf
data=/var/lib/ringrift
well_s=180

service=ringrift-p2p
for each in unified-ai-loop ringrift-resilience; do
    ! systemctl is-enabled --quiet "$each" 2> /dev/null || service=$each
done
unit=/etc/systemd/system/$service.service

is_node() {
    grep -q '^[[:blank:]]*RINGRIFT_NODE_ID=.' "$settings" 2> /dev/null
}

runs_this_release() {
    [ "$(cat "$releases/running" 2> /dev/null)" = "$here" ]
}

# ask ROUTE: the answer of the node on this machine; fails when there is none, or when it says that the node is not well
ask() {
    "$programs/bin/python" -P -W ignore::DeprecationWarning -c '
import sys
from pathlib import Path
from p2p.transport.client.unix_socket import fetch_blocking
try:
    print(fetch_blocking(Path(sys.argv[1]), "GET", sys.argv[2]).decode())
except Exception as error:
    sys.exit(str(error))' "$data" "$1" 2>&1
}

case ${1:-} in
    install)
        if [ ! -x "$programs/bin/ringrift-p2p" ]; then
            "$here/install_programs.sh" "$programs" --quiet "$here/.." ||
                fail "$programs cannot be installed"
        fi
        if id ringrift > /dev/null 2>&1; then # compile its rules while the version before works
            runuser -u ringrift -- env RINGRIFT_CACHE_DIR=/var/cache/ringrift \
                "$programs/bin/python" -P -m ringrift_core.kernel_cache > /dev/null
        fi
        is_node || echo "no node yet" ;;
    end-rental)
        if ! runs_this_release && [ -f "$data/data/rental.json" ] && systemctl is-active --quiet "$service"; then
            running_bin=$(sed -n 's|^ExecStart=\([^ ]*\)/[^ /]*.*|\1|p' "$unit")
            runuser -u ringrift -- "$running_bin/ringrift-p2p" rent --end-all --data-dir "$data" ||
                echo "warning: could not end the rental; the new release destroys any machines that are left"
        fi ;;
    stop)
        runs_this_release || [ ! -f "$unit" ] || systemctl stop "$service" ;;
    start)
        "$here/install-services.sh" "$service" --programs "$programs" > /dev/null
        is_node || describe_node "$settings" "$2" "$3"
        systemctl enable --quiet "$service"
        systemctl start "$service"
        echo "$here" > "$releases/running" ;;
    wait)
        until=$(($(date +%s) + well_s))
        until said=$(ask /health); do
            [ "$(date +%s)" -lt "$until" ] || fail "its node is not healthy after $well_s seconds: $said"
            sleep 2
        done
        for each in "$releases"/*/; do # the programs of other releases
            [ "$here" = "${each}source/deploy" ] || rm -rf "$each"
        done ;;
    *) fail "write install, end-rental, stop, start NODE_ID COORDINATOR, or wait" ;;
esac
