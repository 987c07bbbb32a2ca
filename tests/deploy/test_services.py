"""The services for systemd: their units, the script that installs and removes them, and what they run."""

import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from ringrift_core.config.environment import VARIABLES
from tests.deploy.copy_of_system import run_in_copy
from tests.support.system.gpu_driver_files import write_driver, write_files
from tests.support.system.skips import skip_missing, slow
from tests.tidy import ROOT

UNITS = sorted((ROOT / "deploy/systemd").glob("*.service"))
HARDENED = "\nNoNewPrivileges=yes\n"
BACKUPS = {
    "./etc/.pwd.lock",
    *(f"./etc/{name}-" for name in ("passwd", "shadow", "group", "gshadow", "subuid", "subgid")),
}
INSTALL = f"sh deploy/install-services.sh --programs '{sys.prefix}'"
DOCUMENTED = {
    "unified-ai-loop", "model-promoter", "shadow-tournament", "streaming-data-collector", "ringrift-p2p",
    "ringrift-resilience",
}  # fmt: skip


def test_the_documented_services_are_there_and_equally_hardened():
    assert {path.stem for path in UNITS} == DOCUMENTED
    assert len({path.read_text().partition(HARDENED)[2] for path in UNITS}) == 1


def test_units_set_variables_that_there_are_and_nodes_outlive_a_greedy_job():
    for path in UNITS:
        lines = path.read_text().splitlines()
        set_ones = {word.split("=")[0] for it in lines if it.startswith("Environment=") for word in it[12:].split()}
        assert set_ones <= {*VARIABLES, "XDG_RUNTIME_DIR"}
        assert ("OOMPolicy=continue" in lines) == any(it.startswith("Conflicts=") for it in lines)


def test_nodes_have_the_device_files_of_gpus_before_they_start(tmp_path: Path):
    """The helper that the driver calls for them has no rights in a hardened service."""
    write_driver(tmp_path, 2)
    helper = (
        write_files(tmp_path, {"bin/nvidia-modprobe": f'#!/bin/sh\necho "$@" >> {tmp_path}/calls\n'})
        / "bin/nvidia-modprobe"
    )
    helper.chmod(0o755)
    nodes = [path for path in UNITS if "\nConflicts=" in path.read_text()]
    (line,) = {it for path in nodes for it in path.read_text().splitlines() if "nvidia-modprobe -u" in it}
    command = shlex.split(
        line.removeprefix("ExecStartPre=-+").replace("$$", "$").replace("/proc/", f"{tmp_path}/proc/")
    )
    for folder in (helper.parent, tmp_path / "without"):
        done = subprocess.run(command, env={"PATH": f"{folder}:/usr/bin:/bin"}, capture_output=True, check=True)
        assert (done.stdout, done.stderr) == (b"", b"")
    assert (tmp_path / "calls").read_text().splitlines() == ["-c 255", "-c 0 -c 1", "-u -c 0"]


def complaints(*units: Path) -> str:
    """What systemd says of units; it ends with 0 for unknown keys and wrong sections, and only prints them."""
    words = ["systemd-analyze", "verify", *map(str, units)]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    return done.stderr + done.stdout or "failed" * (done.returncode != 0)


def test_systemd_finds_nothing_wrong(tmp_path: Path):
    if shutil.which("systemd-analyze") is None:
        skip_missing("systemd-analyze")
    for path in UNITS:
        text = path.read_text().replace("/opt/ringrift/bin/", f"{sys.prefix}/bin/")
        (tmp_path / path.name).write_text(text)
    units = list(tmp_path.iterdir())
    assert complaints(*units) == ""
    for unit in units:
        words = ["systemd-analyze", "security", "--offline=true", "--threshold=50", str(unit)]
        assert subprocess.run(words, capture_output=True, check=False).returncode == 0, unit
    wrong = tmp_path / "wrong.service"
    wrong.write_text(units[0].read_text().replace("[Service]\n", "[Service]\nStartLimitIntervalSec=0\n"))
    assert "StartLimitIntervalSec" in complaints(wrong)


def test_services_are_installed_again_and_again_and_removed_without_a_trace(tmp_path: Path):
    said, changed = run_in_copy(
        tmp_path,
        f"""
        {INSTALL} all > first && cat /etc/systemd/system/ringrift-p2p.service > unit
        echo RINGRIFT_NODE_ID=mine > /etc/ringrift/node.conf
        systemctl enable ringrift-p2p 2> /dev/null
        {INSTALL} all | cmp - first && cmp /etc/systemd/system/ringrift-p2p.service unit
        cat /etc/ringrift/node.conf; rm first unit
        sh deploy/install-services.sh --remove shadow-tournament.service
        ls /etc/systemd/system | grep -c -e ringrift -e unified -e tournament
        sh deploy/install-services.sh --purge 2> /dev/null
        """,
    )
    assert said.splitlines() == [
        "RINGRIFT_NODE_ID=mine",
        "removed: shadow-tournament",
        "/etc/ringrift and /var/lib/ringrift were kept; --purge removes them too",
        "3",
        "removed everything",
    ]
    assert changed <= BACKUPS


def test_bad_words_are_refused_before_anything_changes(tmp_path: Path):
    said, changed = run_in_copy(
        tmp_path,
        """
        sh deploy/install-services.sh ringrift; echo $?
        sh deploy/install-services.sh --delete all; echo $?
        sh deploy/install-services.sh --programs /nowhere ringrift-p2p; echo $?
        """,
    )
    assert said.splitlines() == [
        "error: unknown service ringrift; --help lists the services",
        "2",
        "error: unknown option --delete; see --help",
        "2",
        "error: /nowhere/bin/ringrift-p2p is missing; install RingRift there first",
        "2",
    ]
    assert changed == set()


TOKENS = "RINGRIFT_CLUSTER_AUTH_TOKEN=cluster-token-1234 RINGRIFT_ADMIN_TOKEN='admin token/+=1234'"
READ_PEERS = """
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.env_file import NODE_CONF
print(load_settings(None, node_conf=NODE_CONF).settings.node.peers)"""
SETUP = "sh deploy/setup_node_resilience.sh"


def test_a_machine_is_set_up_with_one_command_which_may_be_repeated(tmp_path: Path):
    said, _ = run_in_copy(
        tmp_path,
        f"""
        {TOKENS} {SETUP} gpu-1 http://198.51.100.11:8770 --programs '{sys.prefix}' 2> /dev/null
        echo 'RINGRIFT_AUTO_PROMOTE=false' >> /etc/ringrift/node.conf
        {SETUP} gpu-2 198.51.100.12:8770,gpu-3:8770 --programs '{sys.prefix}' < /dev/null 2> /dev/null
        grep -v '^#' /etc/ringrift/node.conf; stat -c '%A %U %G' /etc/ringrift/node.conf
        systemctl is-enabled ringrift-resilience
        '{sys.prefix}/bin/python' -c '{READ_PEERS}'
        {SETUP} --remove 2> /dev/null
        """,
    )
    assert said.splitlines() == [
        "gpu-1 will start at the next boot",
        "gpu-2 will start at the next boot",
        "RINGRIFT_P2P_HOST='0.0.0.0'",
        "RINGRIFT_CLUSTER_AUTH_TOKEN='cluster-token-1234'",
        "RINGRIFT_ADMIN_TOKEN='admin token/+=1234'",
        "RINGRIFT_AUTO_PROMOTE=false",
        "RINGRIFT_NODE_ID='gpu-2'",
        "RINGRIFT_P2P_PEERS='198.51.100.12:8770,gpu-3:8770'",
        "-rw-r----- root ringrift",
        "enabled",
        "('198.51.100.12:8770', 'gpu-3:8770')",
        "removed: ringrift-resilience",
        "/etc/ringrift and /var/lib/ringrift were kept; --purge removes them too",
    ]


def test_bad_names_addresses_and_missing_tokens_are_refused(tmp_path: Path):
    said, _ = run_in_copy(
        tmp_path,
        f"""
        {SETUP} 'gpu 1' http://198.51.100.11:8770 2>&1
        {SETUP} gpu-1 'http://x;reboot' 2>&1
        {SETUP} gpu-1 198.51.100.11:8770 --programs '{sys.prefix}' < /dev/null 2>&1
        RINGRIFT_CLUSTER_AUTH_TOKEN=short {SETUP} gpu-1 198.51.100.11:8770 --programs '{sys.prefix}' 2>&1
        """,
    )
    lines = said.splitlines()
    assert lines[0].startswith("error: 'gpu 1' is not a valid node id")
    assert lines[1].startswith("error: 'http://x;reboot' is not a node URL")
    assert lines[2].startswith("error: RINGRIFT_CLUSTER_AUTH_TOKEN is missing: the token of the cluster")
    assert lines[3] == "error: RINGRIFT_CLUSTER_AUTH_TOKEN has 5 characters; a token needs at least 16"


LAUNCHCTL = """#!/bin/sh
# as the real one: a service is still loaded for a moment after bootout, and cannot be bootstrapped meanwhile
state=/usr/local/bin/service
[ "$1" = print ] || echo launchctl "$@"
case $1 in
    bootout) mv $state.loaded $state.ending ;;
    print) [ -e $state.loaded ] || rm $state.ending ;;
    bootstrap) [ ! -e $state.ending ] && touch $state.loaded || exit 5 ;;
esac
"""


def test_a_mac_is_set_up_by_launchd(tmp_path: Path):
    """There is no Mac here: a script stands for launchctl, and Python reads the file that launchd would get."""
    said, _ = run_in_copy(
        tmp_path,
        f"""
        printf %s {shlex.quote(LAUNCHCTL)} > /usr/local/bin/launchctl; chmod +x /usr/local/bin/launchctl
        mkdir -p /Library/LaunchDaemons /opt/ringrift/bin; ln -s /bin/true /opt/ringrift/bin/python
        export {TOKENS} SUDO_USER=nobody PATH="/usr/local/bin:$PATH"
        for each in 1 2; do sh deploy/setup_node_resilience_macos.sh mac-1 http://198.51.100.11:8770; done
        cat /Library/LaunchDaemons/org.ringrift.node.plist > plist
        '{sys.prefix}/bin/python' -c 'import plistlib; it = plistlib.load(open("plist", "rb"))
print(it["UserName"], it["ProcessType"])'; rm plist
        (set -a; . /etc/ringrift/node.conf; echo "$RINGRIFT_NODE_ID at $RINGRIFT_P2P_PEERS, $RINGRIFT_ADMIN_TOKEN")
        sh deploy/setup_node_resilience_macos.sh --remove
        ls /Library/LaunchDaemons
        """,
    )
    begun = [
        "launchctl bootout system/org.ringrift.node",
        "launchctl bootstrap system /Library/LaunchDaemons/org.ringrift.node.plist",
        "mac-1 is running; to follow its log: tail -f /usr/local/var/ringrift/launchd.log",
    ]
    assert said.splitlines() == [
        *begun,
        *begun,
        "nobody Interactive",
        "mac-1 at http://198.51.100.11:8770, admin token/+=1234",
        "launchctl bootout system/org.ringrift.node",
        "removed; /usr/local/var/ringrift and /etc/ringrift/node.conf stay",
    ]


def command_of(name: str, seconds: int = 20) -> str:
    """What systemd runs for a service, as a command line for its user that ends after some seconds."""
    lines = (ROOT / f"deploy/systemd/{name}.service").read_text().splitlines()
    variables = " ".join(it.removeprefix("Environment=") for it in lines if it.startswith("Environment="))
    start = next(it.removeprefix("ExecStart=") for it in lines if it.startswith("ExecStart="))
    words = start.replace("/opt/ringrift", sys.prefix).replace("${RINGRIFT_P2P_PORT}", "8770")
    return f"runuser -u ringrift -- env -i PATH=/usr/bin:/bin {variables} timeout -s TERM {seconds} {words}"


@slow("every service runs for half a minute")
def test_each_service_runs_as_its_user(tmp_path: Path):
    opened = " ".join(f"'{it}'" for it in (ROOT, *ROOT.parents, Path(sys.base_prefix), *Path(sys.base_prefix).parents))
    said, _ = run_in_copy(
        tmp_path,
        f"""
        chmod a+rx {opened}
        {INSTALL} all > /dev/null
        mkdir -p /run/ringrift; chown ringrift: /run/ringrift
        for each in lib cache; do mkdir -p /var/$each/ringrift; chown ringrift: /var/$each/ringrift; done
        cd /
        {command_of("ringrift-p2p", 60)} & node=$!
        sleep 15
        ({command_of("streaming-data-collector")}; echo "collector: $?") &
        ({command_of("shadow-tournament")}; echo "tournament: $?") &
        ({command_of("model-promoter")}; echo "promoter: $?") &
        wait $node; echo "node: $?"
        wait
        {command_of("unified-ai-loop")}; echo "loop: $?"
        {command_of("ringrift-resilience")}; echo "guard: $?"
        """,
        timeout_s=280.0,
    )
    print(said)
    for name in ("node", "collector", "tournament", "promoter", "loop", "guard"):
        assert f"{name}: 124" in said, said  # it still ran when the time was over
