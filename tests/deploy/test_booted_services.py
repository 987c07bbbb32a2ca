"""Services under a real systemd: what they say, and how they come back."""

import sys
from pathlib import Path

from tests.deploy.booted_machine import UNIT_OVERRIDES, BootedMachine

NODE, COLLECTOR = "ringrift-p2p", "streaming-data-collector"
SYNC = f"{sys.prefix}/bin/ringrift sync games --every 2 --data-dir /var/lib/ringrift"
CHANGES = {  # a minute is long for a test
    NODE: f"{UNIT_OVERRIDES}WatchdogSec=10\nRestartSec=1",
    "unified-ai-loop": UNIT_OVERRIDES,
    COLLECTOR: f"{UNIT_OVERRIDES}ExecStart=\nExecStart={SYNC}",
}


def test_a_node_tells_systemd_how_it_is_and_is_started_again_when_it_hangs(tmp_path: Path):
    with BootedMachine(tmp_path / "machine") as machine:
        assert "installed" in machine.run(f"sh deploy/install-services.sh --programs '{sys.prefix}' all")
        for unit, changes in CHANGES.items():
            folder = f"/etc/systemd/system/{unit}.service.d"
            machine.run(f"mkdir {folder}; echo '[Service]\n{changes}' > {folder}/test.conf")
        machine.run("echo RINGRIFT_DISABLE_LOCAL_TASKS=true >> /etc/ringrift/node.conf; systemctl daemon-reload")

        assert machine.run(f"systemctl start {NODE}") == ""
        machine.until(f"systemctl status {NODE} | grep Status:", "hex8_2p")
        first = machine.run(f"systemctl show -p MainPID --value {NODE}")
        machine.run(f"kill -STOP {first}")
        machine.until(f"systemctl show -p NRestarts -p ActiveState {NODE}", "NRestarts=1\nActiveState=active")
        assert "Watchdog timeout" in machine.run(f"journalctl -u {NODE}")

        machine.run(f"systemctl stop {NODE}")
        machine.run(f"systemctl start {COLLECTOR}")  # starts the node, too
        machine.until(f"journalctl -u {COLLECTOR}", "this cluster has no other node")
        assert machine.run(f"systemctl is-active {NODE}") == "active"
        assert machine.run("systemctl start unified-ai-loop; systemctl is-active ringrift-p2p") == "inactive"
        assert "removed everything" in machine.run("sh deploy/install-services.sh --purge 2>&1")
        assert machine.run("ls /var/lib/ringrift 2>&1").startswith("ls: cannot access")
