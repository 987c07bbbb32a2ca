"""How soon a real cluster finds a guest that does not play as it says, and what the checks cost.

`python -m tests.soak.measurements.cheating_guests FOLDER --lie random` starts five nodes: three of one's own that
compute nothing, an honest guest and one that lies (programs/cheating_node.py). Both are asked to play with the expert's
net. It ends when the liar is named and stopped, and prints how many games it had made, and the CPU time of the checks
beside that of the guests' jobs. With `--lie none` both are honest. With `--audited` the guests have the rights of
rented machines, and a second honest one joins, so that they audit each other.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import psutil

from managers.machine.node_folder import NodeFolder
from p2p.membership.join.guest_tokens import redeem_join_token
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from tests.soak.programs.cheating_node import LIE, OTHER_NET
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster, is_converged

GAME = "hex8_2p"
OWN = "abc"
PLAYS = ("node.disable_local_tasks=false", "node.cores=1")
LOOK_S = 0.5


def games_of(folder: Path) -> int:
    """The games that a node has made, without those that are in a merged shard as well."""
    manifests = [json.loads(path.read_text()) for path in NodeFolder(folder).shards(GAME).glob("*.json")]
    merged = {part["stem"] for it in manifests for part in it.get("parts", ())}
    return sum(it["counts"]["games"] for it in manifests if it["blob"]["sha256"][:16] not in merged)


class CpuCosts:
    """The CPU seconds of processes by their command, as last seen."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, int], float] = {}

    def look(self, nodes: Mapping[str, int]) -> None:
        """Look at the children of some nodes, given with their process ids."""
        for node, pid in nodes.items():
            for child in psutil.Process(pid).children(recursive=True):
                try:
                    words, times = " ".join(child.cmdline()), child.cpu_times()
                except psutil.Error:
                    continue
                kind = "checks" if "audit.reader" in words else "jobs" if node not in OWN else "own"
                self._seen[kind, child.pid] = times.user + times.system

    def of(self, kind: str) -> float:
        """The CPU seconds of a kind."""
        return sum(seconds for (found, _), seconds in self._seen.items() if found == kind)


def invited(cluster: ProcessCluster) -> str:
    """The name of a new guest, whose folder is ready."""
    (row,) = cluster.request("a", "POST", "/admin/tokens", {})["tokens"]  # type: ignore[misc]
    name: str = row["node"]
    redeem_join_token(cluster.folder / name, row["token"])
    return name


def rows(cluster: ProcessCluster, path: str, name: str) -> list[dict[str, Any]]:
    """A list in an answer of the leader."""
    found: Any = cluster.request("a", "GET", path).get(name, [])
    return list(found)


def ringrift(*words: str | Path) -> None:
    """Run a command; standard output is kept free for the result."""
    subprocess.run([Path(sys.executable).with_name("ringrift"), *words], check=True, stdout=sys.stderr)


def found_out(folder: Path, lie: str, other_net: Path | None, minutes: float, *, audited: bool) -> dict[str, object]:
    """What it took to find a liar."""
    learning = (f"games=[{GAME}]", "training.trigger_threshold_games=1000000", "selfplay.bootstrap_games=1000000")
    cluster = ProcessCluster(folder, [*OWN, "honest", "liar", "third"], (*SETTINGS, *learning))
    rights = ("jobs.trained_by=invited",) if audited else ()
    plays = (*PLAYS, f"node.spot={audited}")
    try:
        cluster.start("a", (), *rights)
        cluster.until(lambda found: found[0]["role"] == "leader")
        for name in OWN[1:]:
            cluster.start(name, "a", *rights)
        cluster.until(lambda found: is_converged(found) and len(found[0]["voters"]) == len(OWN))  # type: ignore[arg-type]
        other_net = other_net or folder / "other.pth"
        if not other_net.exists():
            ringrift("net", "new", other_net, "--game", GAME, "--from", expert_net_path(ConfigKey.parse("hex8_3p")))
        ringrift("promote", "--force", "--model", "expert", "--game", GAME, "--data-dir", folder / "a")
        honest, liar = invited(cluster), invited(cluster)
        cluster.ports |= {honest: cluster.ports["honest"], liar: cluster.ports["liar"]}
        cluster.start(honest, (), *plays)
        if audited:
            cluster.ports[third := invited(cluster)] = cluster.ports["third"]
            cluster.start(third, (), *plays)
        lies = {LIE: lie, OTHER_NET: str(other_net)}
        cluster.start(liar, (), *plays, module=("-m", "tests.soak.programs.cheating_node"), environment=lies)
        costs, began, named = CpuCosts(), monotonic(), list[str]()
        while not named and monotonic() < began + 60 * minutes:
            sleep(LOOK_S)
            costs.look({name: process.pid for name, process in cluster.processes.items()})
            about = (it["why"] for it in rows(cluster, "/advice", "advice") if it.get("node") == liar)
            named = [why for why in about if "failed verification" in why]  # a busy machine gets other advice, too
        stopped = [it["node_id"] for it in rows(cluster, "/nodes", "nodes") if it["draining"]]
        return {
            "lie": lie,
            "stopped": ["the liar" if it == liar else it for it in stopped],
            "advice": named,
            "after_s": round(monotonic() - began),
            "games_of_the_liar": games_of(folder / liar),
            "games_of_the_honest": games_of(folder / honest),
            "cpu_s": {kind: round(costs.of(kind), 1) for kind in ("checks", "jobs")},
            "checks_share_of_jobs": round(costs.of("checks") / max(1.0, costs.of("jobs")), 4),
        }
    finally:
        cluster.end()


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--lie", choices=("random", "winners", "targets", "none"), required=True)
    parser.add_argument("--other-net", type=Path, help="for the lie `targets`; default: the adapted expert of hex8_3p")
    parser.add_argument("--minutes", type=float, default=15.0)
    parser.add_argument("--audited", action="store_true")
    options = parser.parse_args()
    options.folder.mkdir(parents=True)
    found = found_out(
        options.folder.absolute(), options.lie, options.other_net, options.minutes, audited=options.audited
    )
    print(json.dumps(found, indent=1))
    sys.exit(found["stopped"] != ([] if options.lie == "none" else ["the liar"]))


if __name__ == "__main__":
    main()
