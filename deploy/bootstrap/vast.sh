#!/bin/sh
# Runs a node in a container of Vast.ai. The start script of the machine calls it at each start.
[ $# -gt 0 ] || touch "$HOME/.no_auto_tmux" # else SSH logins open tmux
exec sh "$(dirname -- "$0")/node.sh" "$@"
