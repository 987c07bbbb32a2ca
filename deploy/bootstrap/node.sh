#!/bin/sh
# Runs a node on a rented machine: installs RingRift if it is missing, joins the cluster with the token in RENTAL_TOKEN
# at the first start, and starts the node again when it ends. Safe to repeat. The renter reads the lines of `step`.
#
# All files are in /workspace/ringrift, which outlives a stop only at Vast.ai. The node finds its outer address and port,
# which change with each start, in the variables of the provider. A machine on which no node stays up costs money for
# nothing. The start script's watchdog ends it.
set -uf

usage() {
    cat <<'END'
usage: node.sh

Installs RingRift in /workspace/ringrift and runs a node there. The start script of a rented machine calls it.

  RENTAL_TOKEN          a token of `ringrift-p2p tokens create`, for the first start
  RENTAL_OPTIONS        more options of ringrift-p2p
END
}

case ${1:-} in
    '') ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; exit 2 ;;
esac

home=/workspace/ringrift
source=$(CDPATH='' cd -- "$(dirname -- "$0")/../.." && pwd)
PATH=$home/programs/bin:$PATH
RINGRIFT_CACHE_DIR=$home/cache # compiled rules
export PATH RINGRIFT_CACHE_DIR

# the key of this machine alone; a node takes RUNPOD_API_KEY for that of an account, with which it can rent
RENTAL_KEY=${RUNPOD_API_KEY:-${CONTAINER_API_KEY:-}}
export RENTAL_KEY
unset RUNPOD_API_KEY CONTAINER_API_KEY

mkdir -p "$home"
exec 9> "$home/lock"
flock --nonblock 9 || { echo "a node is already running here"; exit 0; }

# SSH logins have none of the container's variables; keys and tokens stay out of this file, which all users can read
show_to_logins() {
    shown='^(PATH|PUBLIC_IPADDR|CONTAINER_ID|VAST_[A-Z0-9_]*|RUNPOD_[A-Z0-9_]*|RENTAL_[A-Z_]*)='
    {
        grep -Ev "$shown" /etc/environment 2> /dev/null
        env | grep -E "$shown" | grep -Ev '^[^=]*(KEY|TOKEN|START)'
    } > "$home/environment"
    cp "$home/environment" /etc/environment
}

step() {
    echo "rental step: $1"
}

install() {
    ringrift-p2p --version > /dev/null 2>&1 && return
    rm -rf "$home/programs"
    env -u RENTAL_KEY -u RENTAL_TOKEN "$source/deploy/install_programs.sh" "$home/programs" --quiet "$source" && return
    echo "the installation failed with exit code $?"
    return 1
}

join() {
    [ ! -d "$home/data" ] || return 0
    rm -rf "$home/data.new"
    (umask 077 && head -c 24 /dev/urandom | base64 > "$home/admin.token") &&
        ringrift-p2p tokens use "$RENTAL_TOKEN" --data-dir "$home/data.new" > /dev/null &&
        mv "$home/data.new" "$home/data"
}

node=
stops=
trap 'stops=yes; [ -z "$node" ] || kill -TERM "$node"' TERM INT

run() {
    # shellcheck disable=SC2086 # several options
    ringrift-p2p --data-dir "$home/data" --host 0.0.0.0 --admin-token-file "$home/admin.token" --spot \
        ${RENTAL_OPTIONS:-} &
    node=$!
    step "started the node"
    wait "$node"
    code=$?
    [ "$stops" ] || echo "the node has ended with exit code $code"
    while kill -0 "$node" 2> /dev/null; do wait "$node"; done # a signal ends a wait, not the node
    node=
}

show_to_logins
# In the background and without the lock: the node neither waits for apt nor depends on it.
if command -v nvidia-smi > /dev/null || [ -e /dev/nvidiactl ]; then
    sh "$source/deploy/bootstrap/compiler.sh" install python3 9>&- &
fi
while [ -z "$stops" ]; do
    install && step "installed the package" && join && run
    [ "$stops" ] || { sleep 15 & wait $!; }
done
