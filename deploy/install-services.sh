#!/bin/sh
# Installs RingRift as services of systemd, upgrades or removes them. Safe to repeat.
set -eu

usage() {
    cat <<'END'
usage, as root:
  install-services.sh SERVICE... | all             install or upgrade; starts nothing
  install-services.sh --remove SERVICE... | all    stop and remove; nets, games and settings stay
  install-services.sh --purge                      remove everything, nets and games too

  --programs DIR   use the RingRift that is installed in the virtual environment DIR
                   (default: install this checkout in /opt/ringrift)
END
    echo "services:"
    for unit in "$units"/*.service; do
        printf '  %-26s %s\n' "$(basename "$unit" .service)" "$(sed -n 's/^Description=//p' "$unit")"
    done
}

fail() {
    echo "error: $*" >&2
    exit 2
}

checkout=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
units=$checkout/deploy/systemd
system=/etc/systemd/system
settings=/etc/ringrift
own=/opt/ringrift
programs=$own
work=install
names=

while [ $# -gt 0 ]; do
    case $1 in
        -h | --help) usage; exit 0 ;;
        --remove) work=remove ;;
        --purge) work=purge; names=all ;;
        --programs) [ $# -gt 1 ] || fail "--programs needs a folder"; programs=${2%/}; shift ;;
        -*) fail "unknown option $1; see --help" ;;
        all) names=all ;;
        *)
            name=${1%.service}
            [ -f "$units/$name.service" ] || fail "unknown service $name; --help lists the services"
            names="$names $name" ;;
    esac
    shift
done
[ -n "$names" ] || { usage >&2; exit 2; }
[ "$(id -u)" = 0 ] || fail "run this as root, for example: sudo $0 ..."
command -v systemctl > /dev/null || fail "this machine has no systemd; ringrift-p2p guard runs a node without it"
case $names in *all*) names=$(for unit in "$units"/*.service; do basename "$unit" .service; done) ;; esac

reload() {
    [ ! -d /run/systemd/system ] || systemctl daemon-reload
}

install_programs() {
    if [ "$programs" = "$own" ]; then
        "$checkout/deploy/install_programs.sh" "$own" --quiet --no-cache-dir "$checkout"
    fi
    [ -x "$programs/bin/ringrift-p2p" ] || fail "$programs/bin/ringrift-p2p is missing; install RingRift there first"
}

install_services() {
    install_programs
    id ringrift > /dev/null 2>&1 ||
        useradd --system --user-group --no-create-home --home-dir /var/lib/ringrift --shell /usr/sbin/nologin ringrift
    mkdir -p "$settings" "$system"
    if [ ! -e "$settings/node.conf" ]; then
        echo "# Settings of this machine, such as RINGRIFT_NODE_ID=gpu-1; docs/reference/configuration.md lists them." > "$settings/node.conf"
        chown root:ringrift "$settings/node.conf"
        chmod 0640 "$settings/node.conf"
    fi
    for name in $names; do
        sed "s|/opt/ringrift/bin/|$programs/bin/|" "$units/$name.service" > "$system/.$name.new"
        chmod 0644 "$system/.$name.new"
        mv "$system/.$name.new" "$system/$name.service"
    done
    reload
    echo "installed:" $names
    echo "start a service now and after each boot: systemctl enable --now NAME"
}

remove_services() {
    for name in $names; do
        [ -e "$system/$name.service" ] || continue
        if [ -d /run/systemd/system ]; then
            systemctl disable --now "$name"
        else
            systemctl disable "$name"
        fi
        rm -f "$system/$name.service"
    done
    reload
    for unit in "$units"/*.service; do
        [ ! -e "$system/$(basename "$unit")" ] || return 0 # the others still need the programs
    done
    rm -rf "$own" /var/cache/ringrift
}

case $work in
    install) install_services ;;
    remove)
        remove_services
        echo "removed:" $names
        echo "$settings and /var/lib/ringrift were kept; --purge removes them too" ;;
    purge)
        remove_services
        rm -rf "$settings" /var/lib/ringrift
        ! id ringrift > /dev/null 2>&1 || userdel ringrift
        echo "removed everything" ;;
esac
