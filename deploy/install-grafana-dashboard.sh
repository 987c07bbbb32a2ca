#!/bin/sh
# Puts the RingRift dashboard into a Grafana, through its HTTP API or as a file. Repeating it updates the dashboard.
set -eu

usage() {
    cat <<'END'
usage: install-grafana-dashboard.sh [--url URL] [--user NAME | --token-file FILE]
       install-grafana-dashboard.sh --provisioning FOLDER

Puts the RingRift dashboard into a Grafana that runs, or into a folder from which it reads dashboards at its start.

  --url URL              where Grafana answers (default: GRAFANA_URL, else http://localhost:3000)
  --token-file FILE      has the token of a service account with the role Editor (default: the token in GRAFANA_TOKEN)
  --user NAME            log in with a password instead: GRAFANA_PASSWORD, or typed (default: GRAFANA_USER, else admin)
  --provisioning FOLDER  write files for Grafana's provisioning, mostly /etc/grafana/provisioning/dashboards
END
}

fail() {
    echo "$1" >&2
    exit "${2:-1}"
}

url=${GRAFANA_URL:-http://localhost:3000}
token=${GRAFANA_TOKEN:-}
user=${GRAFANA_USER:-admin}
password=${GRAFANA_PASSWORD:-}
provisioning=
while [ $# -gt 0 ]; do
    case $1 in
    -h | --help) usage && exit 0 ;;
    --url | --user | --token-file | --provisioning) [ -n "${2:-}" ] || fail "$1 needs a value; see --help" 2 ;;
    *) fail "unknown option $1; see --help" 2 ;;
    esac
    case $1 in
    --url) url=$2 ;;
    --user) user=$2 token= ;;
    --token-file) token=$(cat "$2") && [ -n "$token" ] || fail "$2 contains no token" 2 ;;
    --provisioning) provisioning=$2 ;;
    esac
    shift 2
done
url=${url%/}
dashboard=$(cd "$(dirname "$0")" && pwd)/grafana/unified-ai-loop-dashboard.json
[ -r "$dashboard" ] || fail "$dashboard is missing: run this script in a complete checkout of RingRift"

# ---- as files ----

if [ -n "$provisioning" ]; then
    [ -d "$provisioning" ] || fail "the folder $provisioning does not exist: is Grafana installed on this machine?"
    [ -w "$provisioning" ] || fail "this user may not write into $provisioning: run the script with sudo"
    folder=$(cd "$provisioning" && pwd)
    mkdir -p "$folder/ringrift"
    cp "$dashboard" "$folder/ringrift/"
    cat >"$folder/ringrift.yaml" <<END
apiVersion: 1
providers:
  - name: ringrift
    folder: RingRift
    type: file
    options:
      path: "$folder/ringrift"
END
    chmod a+rX "$folder/ringrift" "$folder/ringrift.yaml" "$folder/ringrift"/*.json
    echo "The dashboard is in $folder/ringrift. Restart Grafana to load it, then open /d/unified-ai-loop there."
    exit 0
fi

# ---- through the HTTP API ----

command -v curl >/dev/null || fail "curl is missing: install it, or use --provisioning on the machine that runs Grafana"
case $url in
http://*) proxy='*' ;; # a proxy would read the password
https://*) proxy= ;;
*) fail "$url is not a Grafana address: it must start with http:// or https://" 2 ;;
esac
work=$(mktemp -d)
trap 'rm -rf "$work"; [ ! -t 0 ] || stty echo' EXIT # echo is off while a password is typed
trap 'exit 1' HUP INT TERM

quoted() { # for a configuration of curl
    printf '%s' "$1" | tr -d '\r\n' | sed 's/[\\"]/\\&/g'
}

credentials() {
    if [ -n "$token" ]; then
        printf 'header = "Authorization: Bearer %s"\n' "$(quoted "$token")"
    else
        printf 'user = "%s:%s"\n' "$(quoted "$user")" "$(quoted "$password")"
    fi
}

# ask METHOD PATH [FILE]: asks Grafana; leaves the HTTP status in $status and the answer in $work/answer.
# curl reads address and credentials from a pipe, because every user of a machine can read command lines. It follows no
# redirection, so that they reach nobody else.
ask() {
    : >"$work/answer"
    status=$({
        printf 'url = "%s"\n' "$(quoted "$url$2")"
        [ "$2" = /api/health ] || credentials
    } | curl -q --config - --request "$1" --silent --show-error --globoff --noproxy "$proxy" \
        --connect-timeout 10 --max-time 60 --header "Content-Type: application/json" ${3:+--data-binary "@$3"} \
        --output "$work/answer" --write-out '%{http_code}' 2>"$work/error") \
        || fail "Grafana is not responding at $url: $(cat "$work/error")
Start it, or give its address with --url."
}

message() { # what Grafana says in its answer
    sed -n 's/.*"message": *"\([^"]*\)".*/\1/p' "$work/answer" | head -n 1
}

refused() {
    case $status in
    401) [ -n "$token" ] && fail "Grafana does not accept the token: $(message)
Create one under Administration, Service accounts, with the role Editor."
        fail "Grafana does not accept the password of $user: $(message)" ;;
    403) fail "Grafana does not let this account write dashboards: $(message)
Give it the role Editor." ;;
    *) fail "Grafana refused the dashboard with status $status: $(message)" ;;
    esac
}

ask GET /api/health
case $status in
3??) fail "$url redirects to another address: give that one with --url" ;;
esac
grep -q '"database"' "$work/answer" || fail "The server at $url is not Grafana: give the right address with --url."

if [ -z "$token$password" ]; then
    [ -t 0 ] || fail "Grafana needs a token or a password: set GRAFANA_TOKEN, or GRAFANA_USER and GRAFANA_PASSWORD." 2
    stty -echo
    printf 'Password of %s at %s: ' "$user" "$url"
    IFS= read -r password
    stty echo
    echo
fi

ask GET /api/dashboards/uid/unified-ai-loop
case $status in
200) folder=$(sed -n 's/.*"folderUid": *"\([^"]*\)".*/\1/p' "$work/answer") ;; # it stays where people moved it
404)
    folder=ringrift
    echo '{"uid": "ringrift", "title": "RingRift"}' >"$work/body"
    ask POST /api/folders "$work/body"
    case $status in
    200 | 409 | 412) ;; # created, or there already
    *) refused ;;
    esac
    ;;
*) refused ;;
esac

{
    printf '{"folderUid": "%s", "overwrite": true, "message": "Installed by RingRift", "dashboard": ' "$folder"
    cat "$dashboard"
    echo '}'
} >"$work/body"
ask POST /api/dashboards/db "$work/body"
[ "$status" = 200 ] || refused
echo "The dashboard is at $url/d/unified-ai-loop"
