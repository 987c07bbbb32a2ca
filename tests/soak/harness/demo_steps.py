"""The demo's main steps through the installed programs; environments.py runs them with pytest in each environment.

Nothing is patched. The first net trains as long as in the demo, since a weaker one would not pass the gate.
"""

import ast
import json
import pkgutil
import subprocess
import sys
from hashlib import sha256
from importlib import import_module
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from benchmarks.serve_process import ServeProcess
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from tests.support.system.ports import free_port
from tests.tidy import PACKAGES, imports_of, module_name, sources

BIN = Path(sys.executable).parent
GAME = "square8_2p"
NODES = 2
MINUTES_MAX = 15
SETTINGS = (
    "node.disk_floor_gb=0", "node.metrics_port=0", "node.health_port=0", "jobs.stop_seconds=2",
    "evaluation.games=8", "evaluation.rating_games=8",
)  # fmt: skip

pytestmark = pytest.mark.timeout(60 * (MINUTES_MAX + 5))


def run(program: str, *arguments: object) -> str:
    process = subprocess.run([BIN / program, *map(str, arguments)], capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stdout[-4000:] + process.stderr
    assert "Traceback" not in process.stderr
    return process.stdout


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data folder of a cluster that has run until its first champion."""
    folder = tmp_path_factory.mktemp("demo")
    options = (f"--nodes={NODES}", f"--minutes={MINUTES_MAX}", f"--port={free_port()}", f"--data-dir={folder}")
    settings = (f"--set={setting}" for setting in SETTINGS)
    print(run("ringrift-p2p", "up", "--profile=demo", "--until-champion", "--plain", *options, *settings))
    return folder


@pytest.fixture
def champion(cluster: Path) -> Path:
    return cluster / f"node-1/models/canonical_{GAME}.pth"


def test_every_module_imports_and_every_name_from_torch_exists():
    """This also covers the names that only a machine with a GPU uses."""
    for path in sources(*PACKAGES):
        if path.name != "__main__.py":
            import_module(module_name(path))
        nodes = ast.walk(ast.parse(path.read_text("utf-8"))) if "torch" in imports_of(path) else ()
        for name in imports_of(path) | {ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute)}:
            if name.startswith("torch.") and name.replace(".", "").isidentifier():
                pkgutil.resolve_name(name)


@pytest.mark.parametrize(("program", "commands"), [("ringrift", app), ("ringrift-p2p", node_app)])
def test_every_command_has_help(program, commands):
    assert "Usage" in run(program, "--help")
    for name in typer.main.get_command(commands).commands:
        assert CliRunner().invoke(commands, [name, "--help"], catch_exceptions=False).exit_code == 0


def test_every_node_installs_a_champion_that_passed_a_gauntlet(cluster: Path, champion: Path):
    assert [path.read_bytes() for path in cluster.glob(f"*/models/{champion.name}")] == [champion.read_bytes()] * NODES
    assert list(cluster.glob("*/data/results/**/gauntlets/*.json"))
    logs = list(cluster.rglob("*.log"))
    assert logs
    assert [path for path in logs if "Traceback" in path.read_text()] == []


def test_the_champion_plays_games_on_which_two_ranks_train(champion: Path, tmp_path: Path):
    shards, out = tmp_path / "shards", tmp_path / "run"
    options = (f"--model={champion}", "--sims=4", "--games=24", "--processes=1", "--seed=1", f"--out={shards}")
    run("ringrift", "selfplay", f"--game={GAME}", *options)
    options = (f"--parent={champion}", "--steps=4", "--batch=32", "--processes=2", f"--out={out}", "--json")
    assert json.loads(run("ringrift", "train", shards, f"--game={GAME}", *options))["step"] == 4


def test_the_champion_serves_a_move(champion: Path):
    with ServeProcess("--workers=1", f"--follow={champion.parent}") as server:
        status, response = server.ask("/move", {"game": GAME, "plies": [], "sims": 2})
    assert status == 200, response
    assert response["ply"]["text"]
    assert sha256(champion.read_bytes()).hexdigest() in json.dumps(response)


@pytest.mark.parametrize("name", ["net.onnx", "net.safetensors"])
def test_the_champion_is_exported(champion: Path, tmp_path: Path, name: str):
    run("ringrift", "net", "export", tmp_path / name, f"--from={champion}")
    assert (tmp_path / name).stat().st_size > 0
