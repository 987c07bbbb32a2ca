"""Runs the examples of docs/guide/python.md beside a real node."""

import re

import pytest

import ringrift
from managers.machine.node_folder import NodeFolder
from tests.support.builders.training_shards import KEY, count_samples, shard
from tests.support.nodes.process_cluster import ProcessCluster
from tests.tidy import ROOT


def test_the_examples_run(tmp_path, monkeypatch):
    sample_count = count_samples(shard(NodeFolder(tmp_path / "data").shards(KEY)))
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guide/python.md").read_text(), re.DOTALL)
    cluster, names, token = ProcessCluster(tmp_path, ["data"]), {}, "the-admin-token-of-this-test"
    cluster.start(
        "data", (), "node.disable_local_tasks=false", "node.cores=1", environment={"RINGRIFT_ADMIN_TOKEN": token}
    )
    try:
        cluster.until(lambda statuses: statuses[0].get("role") == "leader")
        monkeypatch.chdir(tmp_path)
        exec("\n".join(examples), names)
        remote = ringrift.Cluster(f"http://127.0.0.1:{cluster.ports['data']}", token=token)
        with pytest.raises(ringrift.StorageError, match="no games of hex8_3p"):
            remote.export_games("hex8_3p")
    finally:
        cluster.end()
    assert min(len(names["samples"]), len(names["window"])) >= sample_count
    assert names["report"].variants[0].verdict == "better"
    assert names["match"].wins[0] > names["match"].wins[1]
    assert ringrift.load_net("tuned.pth").key.players == 2
