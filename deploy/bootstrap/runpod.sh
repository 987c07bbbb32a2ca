#!/bin/sh
# Runs a node in a container of Runpod. It is the first process of the container, which ends and restarts with it.
exec sh "$(dirname -- "$0")/node.sh" "$@"
