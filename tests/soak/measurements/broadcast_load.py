"""What a broadcast costs the rest of the cluster: writes to the replicated state, and selfplay.

python -m tests.soak.measurements.broadcast_load FOLDER [--turns 6] [--seconds 20] [--mbit 100]

As root. Three voters on hosts of their own with 100 Mbit/s each way (tests/hosts); one of them plays. In every other
turn new champions of another game, of 39 MiB each, are sent out one after the other. Prints the 99th percentile of a
write at the leader and the decisions per second, without and with broadcasts, and their ratios, as JSON.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from statistics import median, quantiles
from time import monotonic, sleep

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import model_path_for_digest
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.registry.import_user_checkpoint import register_verified_net
from tests.soak.servers import NAMES, ServerCluster, crown, hindered, servers

OTHER = "square8_2p"
PLAYER = "c"
SETTINGS = ("selfplay.sims=16", "training.trigger_threshold_games=1000000")
PLAYS = ("node.disable_local_tasks=false", "node.cores=1")
LEAST_S = 3.2  # that a link needs for one of the nets
WARM_S = 20.0  # for selfplay to begin
SETTLED_S = 3.0  # after a broadcast
Line = Mapping[str, float | str]
Turn = tuple[float, float]


def nets(models: Path, net: Net, seconds: float, turn: int) -> list[str]:
    """Register nets with a node, more than the links can carry in a turn; equal but for their version numbers."""
    found, count = list[str](), 1 + int(seconds / LEAST_S)
    for number in range(count):
        now = datetime.now(UTC)
        save_checkpoint(path := models / "new.pth", net, CheckpointMetadata(turn * count + number, now.isoformat()))
        known = register_verified_net(models, path, net.key, now, lambda _: True)
        assert known is not None, "every checkpoint says what it is"
        found.append(known.sha256)
        path.unlink()
    return found


def broadcast(cluster: ServerCluster, leader: str, candidates: Sequence[str], until: float) -> int:
    """Send out one champion after the other until a moment; return how many all nodes have installed."""
    sent = 0
    places = [NodeFolder(cluster.folder / name).models / f"canonical_{OTHER}.pth" for name in NAMES]
    board, _, players = OTHER.rpartition("_")
    for net in candidates:
        before = [it.stat().st_ino if it.exists() else 0 for it in places]
        wish = {
            "model_path": model_path_for_digest(net),
            "board_type": board,
            "num_players": int(players[0]),
            "force": True,
        }
        assert "number" in cluster.request(leader, "POST", "/admin/promote", {**wish, "reason": "a broadcast"})
        while any(not it.exists() or it.stat().st_ino == old for it, old in zip(places, before, strict=True)):
            if monotonic() > until:
                return sent
            sleep(0.1)
        sent += 1
    return sent


def lines(folder: Path, names: Sequence[str], event: str) -> list[Line]:
    """What nodes have said of an event, in order."""
    said = (line for name in names for line in (folder / f"{name}.log").read_text(errors="replace").splitlines())
    found = [json.loads(line) for line in said if line.startswith(f'{{"event": "{event}"')]
    return sorted(found, key=lambda it: it["at"])


def within(found: Sequence[Line], turn: Turn) -> list[Line]:
    """The lines of a turn."""
    return [it for it in found if turn[0] <= float(it["at"]) <= turn[1]]


def played_per_s(found: Sequence[Line], turn: Turn) -> float:
    """Decisions per second in a turn, from its first report to its last."""
    by_job: dict[str, list[Line]] = {}
    for it in within(found, turn):
        by_job.setdefault(str(it["job"]), []).append(it)
    made = sum(float(it[-1]["decisions"]) - float(it[0]["decisions"]) for it in by_job.values())
    return made / sum(float(it[-1]["at"]) - float(it[0]["at"]) for it in by_job.values())


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description="What a broadcast costs the rest of the cluster.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--turns", type=int, default=6, help="of each kind")
    parser.add_argument("--seconds", type=float, default=20.0)
    parser.add_argument("--mbit", type=int, default=100, help="speed of the links per second")
    wish = parser.parse_args()
    if why := hindered():
        print(why, file=sys.stderr)
        return 1
    wish.folder.mkdir(parents=True)
    turns: dict[str, list[Turn]] = {"quiet": [], "broadcast": []}
    sent, net = 0, Net(ConfigKey.parse(OTHER), "base", version=2)
    with servers(wish.folder.absolute(), dict.fromkeys(NAMES, f"public/{wish.mbit}mbit")) as cluster:
        for name in NAMES:
            cluster.start(
                name, "", *SETTINGS, *(PLAYS if name == PLAYER else ()), module=("-m", "benchmarks.load_node")
            )
        crown(cluster)
        sleep(WARM_S)
        for turn in range(wish.turns):
            leader = str(cluster.request(NAMES[0])["leader_id"])
            candidates = nets(NodeFolder(cluster.folder / leader).models, net, wish.seconds, turn)
            for kind, found in turns.items():
                sleep(SETTLED_S)
                began = monotonic()
                if kind == "broadcast":
                    sent += broadcast(cluster, leader, candidates, began + wish.seconds)
                else:
                    sleep(wish.seconds)
                found.append((began, monotonic()))
    written, played = (lines(wish.folder, NAMES, event) for event in ("written", "played"))
    result: dict[str, object] = {"champions_sent": sent}
    figures = dict[str, tuple[float, float]]()
    for kind, found in turns.items():
        took_ms = [float(it["ms"]) for turn in found for it in within(written, turn)]
        figures[kind] = quantiles(took_ms, n=100)[98], median(played_per_s(played, turn) for turn in found)
        result[kind] = {
            "writes": len(took_ms), "write_ms_median": round(median(took_ms), 1),
            "write_ms_p99": round(figures[kind][0], 1), "decisions_per_s": round(figures[kind][1], 1),
        }  # fmt: skip
    (quiet_ms, quiet_per_s), (busy_ms, busy_per_s) = figures["quiet"], figures["broadcast"]
    result["write_p99_ratio"] = round(busy_ms / quiet_ms, 2)
    result["selfplay_ratio"] = round(busy_per_s / quiet_per_s, 3)
    json.dump(result, sys.stdout, indent=2)
    return 0


if __name__ == "__main__":
    sys.exit(main())
