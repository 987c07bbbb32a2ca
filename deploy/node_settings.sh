# The settings of this machine in node.conf, for the scripts that set up a node. It is sourced, not run.

fail() {
    echo "error: $*" >&2
    exit 2
}

check_node_id() {
    case $1 in
        '' | [!A-Za-z0-9]* | *[!A-Za-z0-9._-]*) fail "'$1' is not a valid node id; use letters, digits, dots, dashes and underscores, such as gpu-1" ;;
    esac
}

check_coordinator() {
    case $1 in
        '' | *[!A-Za-z0-9.:/_,\[\]-]*) fail "'$1' is not a node URL; use one such as http://198.51.100.11:8770" ;;
    esac
}

# set_variable FILE NAME VALUE: replaces the line of a variable; the other lines, the owner and the mode stay.
set_variable() {
    case $3 in
        *"'"* | *[[:cntrl:]]*) fail "$2 has a quote or a control character; choose another value" ;;
    esac
    others=$(grep -v "^[[:blank:]]*$2=" "$1" || :)
    printf '%s\n' "$others" "$2='$3'" | sed '/./,$!d' > "$1"
}

# set_token FILE NAME WHAT: the token in the environment, or in the file already, or typed.
set_token() {
    value=$(printenv "$2" || :)
    if [ -z "$value" ]; then
        ! grep -q "^[[:blank:]]*$2=." "$1" || return 0
        [ -t 0 ] || fail "$2 is missing: the $3; with sudo, write: sudo $2=... $0 ..."
        printf '%s: ' "$3 ($2)" >&2
        trap 'stty echo; exit 1' HUP INT TERM
        stty -echo
        IFS= read -r value || :
        stty echo
        trap - HUP INT TERM
        echo >&2
    fi
    [ ${#value} -ge 16 ] || fail "$2 has ${#value} characters; a token needs at least 16"
    set_variable "$1" "$2" "$value"
}

# describe_node FILE NODE_ID COORDINATOR: all settings with which a machine joins a cluster.
describe_node() {
    set_variable "$1" RINGRIFT_NODE_ID "$2"
    set_variable "$1" RINGRIFT_P2P_PEERS "$3"
    grep -q '^[[:blank:]]*RINGRIFT_P2P_HOST=' "$1" || set_variable "$1" RINGRIFT_P2P_HOST 0.0.0.0
    set_token "$1" RINGRIFT_CLUSTER_AUTH_TOKEN "token of the cluster"
    set_token "$1" RINGRIFT_ADMIN_TOKEN "admin token of the cluster"
}
