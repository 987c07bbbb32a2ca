"""A node starts and learns with a log in which members claim what no machine has, and the doctor names them.

Version 0.1.0 at commit 29547593 accepts these commands, in these bytes, and never starts again.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.machine.node_folder import NodeFolder
from managers.state.commands import (
    Assign,
    CommandEnvelope,
    CommandPayload,
    Complete,
    Enqueue,
    Join,
    ReportSelfplayCount,
    encode,
)
from managers.state.field_bounds import COUNT_MAX
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import GauntletOptions
from tests.support.builders.cluster_state import (
    GAME,
    GAME_OF_THREE,
    digest,
    gauntlet_outcome,
    training,
    training_outcome,
)

BIN = Path(sys.executable).parent
SETTINGS = (
    "--set", "node.port=0", "--set", "node.disk_floor_gb=0", "--set", "node.metrics_port=0", "--set",
    "node.health_port=0", "--set", "jobs.stop_seconds=2", "--set", "selfplay.bootstrap_sims=0",
    "--set", "jobs.lease_seconds=5",
)  # fmt: skip


def claims() -> Iterator[CommandPayload]:
    """What the member w says, and a leader that believes it; each job is named after the seq that queues it."""
    most = SelfplayCount(games=COUNT_MAX, rows=COUNT_MAX, evaluations=COUNT_MAX)
    yield Join(node="w", session=1, cores=COUNT_MAX, gpus=COUNT_MAX, memory_bytes=COUNT_MAX)
    yield Join(node="x", session=1, cores=1)
    yield ReportSelfplayCount(game=GAME, node="w", count=most)
    yield ReportSelfplayCount(game=GAME, node="x", count=SelfplayCount(games=1, rows=1))
    task = training(GAME_OF_THREE, gate=GauntletOptions(), rows_made=COUNT_MAX)  # nobody could play on with its net
    yield Enqueue(task=task, priority=50)
    yield Assign(job=f"training-{GAME_OF_THREE}-5", node="w", session=1)
    losses = {f"loss {number}": 1.5 for number in range(30_000)}
    made = training_outcome(digest(1)).model_copy(update={"losses": losses})
    yield Complete(job=f"training-{GAME_OF_THREE}-5", fence=6, outcome=made)
    yield Assign(job=f"gauntlet-{GAME_OF_THREE}-7", node="w", session=1)
    found = gauntlet_outcome("failed", game=GAME_OF_THREE)
    rows = (found.rows[0].model_copy(update={"games": 10**400}),)
    yield Complete(job=f"gauntlet-{GAME_OF_THREE}-7", fence=8, outcome=found.model_copy(update={"rows": rows}))


def test_a_node_works_with_a_log_that_holds_what_no_machine_has(tmp_path: Path):
    log = DurableLog(DiskFolder(NodeFolder(tmp_path).log))
    NodeFolder(tmp_path).log.mkdir()
    log.recover()
    for number, body in enumerate(claims()):
        log.append([encode(CommandEnvelope(client="w/1/X", sequence=number + 1, at=time.time(), body=body))])
    log.close()

    command = [str(BIN / "ringrift"), "loop", "--data-dir", str(tmp_path), "--game", GAME, "--json", "--cores", "1"]
    with subprocess.Popen([*command, "--minutes", "4", *SETTINGS], stdout=subprocess.PIPE, text=True) as loop:
        assert loop.stdout is not None
        events = (json.loads(line) for line in loop.stdout)
        counted = next((it for it in events if it["event"] in {"data_counted", "ended"}), None)
        loop.terminate()
        loop.stdout.read()
    assert counted is not None
    assert counted["event"] == "data_counted"
    assert loop.returncode == 0

    doctor = [str(BIN / "ringrift-p2p"), "doctor", "--data-dir", str(tmp_path), "--json"]
    done = subprocess.run(doctor, capture_output=True, text=True, check=False)
    (line,) = (it for it in json.loads(done.stdout)["findings"] if it["check"] == "log")
    assert (line["level"], line["text"]) == ("warn", "w has reported implausible data, cores is beyond 4,096")
    assert "ringrift nodes remove w" in line["advice"]
