"""A real node that has a few games and plays no more, for tests of experiments."""

from contextlib import contextmanager

from managers.machine.node_folder import NodeFolder
from tests.support.builders.training_shards import KEY, shard
from tests.support.nodes.process_cluster import ProcessCluster
from tests.support.system.waiting import wait_until

SETTINGS = (
    f"games=[{KEY}]", f"paused_games=[{KEY}]", "node.disable_local_tasks=false", "node.cores=1",
    "training.batch_size=16", "training.precision=fp32", "training.ema_decay=0",
)  # fmt: skip


@contextmanager
def experiment_node(folder, *settings, environment=None):
    cluster = ProcessCluster(folder, ["a"])
    shard(NodeFolder(folder / "a").shards(KEY))
    try:
        cluster.start("a", (), *SETTINGS, *settings, environment=environment)
        wait_until(lambda: cluster.request("a", path="/config/cluster").get("writable"))
        yield cluster
    finally:
        cluster.end()
