"""All commands and routes mean the same net by a name, and default to the cluster's game."""

import asyncio
import json
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from typer.testing import CliRunner

from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from p2p.cli.target_node import NodeTarget, call_node
from p2p.node.running import run_embedded_node
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.checkpoint_import import admit_net
from ringrift_core.registry.model_files import file_sha256
from tests.unit.registry.nets import saved_net

GAME = "square8_2p"
KEY = ConfigKey.parse(GAME)
NODE = NodeTarget(data_dir=Path("node"))
EXPERT = file_sha256(expert_net_path(KEY))


def run(command, program=app):
    done = CliRunner().invoke(program, [*command.split(), "--data-dir", "node"], catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout) if "--json" in command else done.stdout.strip()


def request(path, body=None):
    return json.loads(call_node(NODE, path, "GET" if body is None else "POST", body))


@contextmanager
def running_node():
    """A node in a thread, because commands need the main one. Yields a function that writes to its state."""
    node = NodeSettings(data_dir=NODE.data_dir, node_id="one", disable_local_tasks=True)
    started = Future()
    stop = Future()

    async def main():
        async with run_embedded_node(Settings(node=node, games=(GAME,))) as pipeline:
            loop = asyncio.get_running_loop()
            started.set_result(lambda body: asyncio.run_coroutine_threadsafe(pipeline.node.write(body), loop).result())
            await asyncio.wrap_future(stop)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(asyncio.run, main())
        try:
            yield next(as_completed([started, running])).result()
        finally:
            stop.set_result(None)
            running.result()


def use_running_node(net):
    assert run(f"promote --force --model {net.path} --json")["promoted"]
    run("models label champion --name low-lr", node_app)
    for typed in ("low-lr", "Low-LR", "champion", "current", "v77", "77", net.sha256[:8].upper()):
        assert request(f"/models/{typed}")["sha256"] == net.sha256
        request(f"/jobs?model={typed}")
        assert request("/admin/distribute-model", {"model_path": typed})["sha256"] == net.sha256
        assert file_sha256(Path(run(f"models download {typed}", node_app))) == net.sha256
        assert run(f"experiment match {typed} random --dry-run --json")["variants"][0]["label"] == "low-lr:64"
    run(f"experiment match {net.sha256[:6]} random --dry-run")
    assert file_sha256(Path(run("models download expert", node_app))) == EXPERT

    run("models label low-lr --name lr:0.003", node_app)
    assert run("experiment match lr:0.003:8 random --dry-run --json")["variants"][0]["label"] == "lr:0.003:8"
    assert run("promote --force --model expert --json")["sha256"] == request("/models/expert")["sha256"] == EXPERT
    run("promote --force --model expert --game hex8_2p")  # a champion of a game that is not trained
    assert run("promote --rollback --to-version lr:0.003 --json")["to_sha256"] == net.sha256


def train_from_bundled_net():
    run("experiment train --set training.learning_rate=0.01 --parent expert-v1 --steps 2")
    assert request("/models/expert-v1")["status"] == "unjudged"


def test_a_name_works_everywhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    net = saved_net(tmp_path, 77, key=KEY, size="1x8")
    admit_net(Path("node/models"), expert_net_path(KEY, "expert-v1"), KEY, datetime.now(UTC))  # saves a child process

    with running_node() as write:
        use_running_node(net)
        count = SelfplayCount(games=10, rows=300, evaluations=3000, newest_at=1)
        write(ReportSelfplayCount(game=GAME, node="one", count=count))
        train_from_bundled_net()
    assert run("promote --force --model expert --json")["sha256"] == EXPERT
    assert run("promote --force --model lr:0.003 --json")["sha256"] == net.sha256
    assert ClusterLookup(NODE).localize_player("lr:0.003:8", GAME).endswith(f"{net.sha256}.pth:8")


def test_a_cluster_of_several_games_asks_for_one(tmp_path):
    cluster = ClusterLookup(NodeTarget(data_dir=tmp_path), Settings(games=("square8_3p", "hex8_4p")))
    assert str(cluster.choose_game(None, "Square8")) == "square8_3p"
    assert str(cluster.choose_game("square19_2p")) == "square19_2p"
    with pytest.raises(InvalidArgumentError, match="choose one with --game"):
        cluster.choose_game(None)
