"""What a spot machine was playing is not lost with it.

With `-s` it prints how many seconds of its work have been lost.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from time import monotonic, sleep

import psutil
import pytest

from managers.machine.node_folder import NodeFolder
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import ShardManifest
from ringrift_core.selfplay.unfinished_files import list_unfinished
from tests.soak.servers import promote
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster
from tests.unit.registry.nets import saved_net

GAME = "hex8_2p"
PLAYED_S = 5.0  # since its first games
LOST_MAX = 0.02  # of the policy targets: those of games in their first search
# Two cores on any host, because the champion's rating occupies one.
OWN = ("node.disable_local_tasks=false", "node.cores=2", "node.spot=true", "jobs.memory_gb_max.selfplay=2")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    """Node `a` stays and computes nothing; node `b`, a spot machine, plays with a net."""
    settings = f"games=[{GAME}]", "selfplay.sims=2", "jobs.stop_seconds=15", "training.trigger_threshold_games=1000000"
    made = ProcessCluster(tmp_path, "ab", (*SETTINGS[:-1], *settings))
    try:
        made.start("a")
        made.until(lambda found: found[0]["role"] == "leader")
        promote(made, "a", saved_net(tmp_path, 1).path)
        made.until(lambda found: bool(found[0]["games"][0]["champion"]))  # `b` is never to play without a net
        made.start("b", ["a"], *OWN)
        yield made
    finally:
        made.end()


def targets_at(folder: NodeFolder) -> tuple[int, int]:
    """Policy targets in the shards that a node has copied, and in unfinished games that it was given."""
    copied = sum(read_manifest(path).counts.samples for path in list_shard_paths(folder.fetched_shards(GAME)))
    left = [ShardManifest.parse(path.read_bytes().partition(b"\n")[0]) for path in list_unfinished(folder.unfinished)]
    return copied, sum(it.counts.samples for it in left)


def test_without_a_notice_only_games_in_play_are_lost(cluster: ProcessCluster, tmp_path: Path):
    stays, leaves = NodeFolder(tmp_path / "a"), NodeFolder(tmp_path / "b")
    cluster.until(lambda _: stays.fetched_shards(GAME).exists() and targets_at(stays)[0] > 0)
    sleep(PLAYED_S)
    machine = psutil.Process(cluster.processes["b"].pid)
    processes = [*machine.children(recursive=True), machine]
    jobs = sum("selfplay" in " ".join(it.cmdline()) for it in processes)
    cluster.freeze("b")
    for it in processes:
        it.kill()
    sleep(PLAYED_S)  # what another node has asked for before may still come
    written, copied = (
        {path.stem: (read_manifest(path).counts.games, path.stat().st_mtime) for path in list_shard_paths(folder)}
        for folder in (leaves.shards(GAME), stays.fetched_shards(GAME))
    )
    lost = [written[stem] for stem in written.keys() - copied.keys()]
    games, lost_games = (sum(count for count, _ in some) for some in (written.values(), lost))
    took_s = [at - written[stem][1] for stem, (_, at) in copied.items()]
    print(
        f"\n{lost_games} of {games} finished games lost; copies took {median(took_s):.2f} s, at most {max(took_s):.2f}"
    )
    assert len(lost) <= jobs  # those that were being copied


def test_after_a_notice_another_node_has_all_games(cluster: ProcessCluster, tmp_path: Path):
    stays, leaves = NodeFolder(tmp_path / "a"), NodeFolder(tmp_path / "b")
    cluster.until(lambda _: stays.fetched_shards(GAME).exists() and targets_at(stays)[0] > 0)
    sleep(PLAYED_S)
    began = monotonic()
    cluster.stop("b")  # with the signal by which providers announce the end
    took_s = monotonic() - began
    logs = [path.read_text() for path in leaves.job_logs.glob("selfplay-*.log")]
    found = sum(int(it) for text in logs for it in re.findall(r"done: .*?samples (\d+)", text))
    copied, given = targets_at(stays)
    print(f"\n{found} targets: {copied} in copied shards, {given} in unfinished games; it left after {took_s:.1f} s")
    assert given > 0
    assert found - copied - given <= LOST_MAX * found
