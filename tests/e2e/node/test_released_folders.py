"""Folders that the released version has written are opened whole, and work goes on in them."""

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from shutil import copytree
from typing import Any

import pytest

from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.membership.repair.quorum_recovery import lock_and_plan_recovery
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.training.run_files.train_state import read_train_state
from tests.e2e.programs.tutorial import run_tutorial
from tests.support.builders.training_shards import train
from tests.support.system.archives import unpack
from tests.support.system.cli_runner import run_cli
from tests.support.system.ports import free_port

PACK = Path(__file__).parents[2] / "released" / "folders.tar.gz"
BIN = Path(sys.executable).parent
GAME = "square8_2p"
CHAMPION = "0573fcbb2a2ccfb6fce294fdddff17360638821e3a1239ece3e574b4e8104c40"
GAMES = {"node-1": 2154, "node-2": 2150}
NODES = ("node-1", "node-2", "node-3")
SETTINGS = (
    "--set", "node.disk_floor_gb=0", "--set", "node.metrics_port=0", "--set", "node.health_port=0",
    "--set", "jobs.stop_seconds=2", "--set", "selfplay.sims=2",
)  # fmt: skip
STEPS, STOPPED_AT = 12, 5
WAIT_S = 240.0


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("released")
    unpack(PACK, folder)
    return folder


@pytest.fixture
def folders(unpacked: Path, tmp_path: Path) -> Path:
    """Copies of one's own; in the pack equal files are links to each other."""
    return copytree(unpacked, tmp_path / "released", symlinks=True)


class ThisProcess:
    """Stands for the worker processes of a command: their imports take longer than the run."""

    signal = 0

    def __init__(self, specs: Sequence[TrainingSpec], _arguments: Sequence[str]) -> None:
        self._specs = specs

    def run(self, _on_report: object) -> None:
        for spec in self._specs:
            train(spec)


def state_of(node: Path) -> ClusterState:
    with lock_and_plan_recovery(node) as found:
        return StateMachine().migrate(found.state)


@pytest.fixture(scope="module")
def resumed(unpacked: Path, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict[str, Any]]:
    """A folder whose `out/demo` is the released demo after `up` has resumed it, and the last line that `up` printed."""
    root = tmp_path_factory.mktemp("resumed")
    cluster = copytree(unpacked / "cluster", root / "out/demo", symlinks=True)
    command = [str(BIN / "ringrift-p2p"), "up", "--nodes", "3", "--profile", "demo", "--until-champion", "--json"]
    command += ["--data-dir", str(cluster), "--port", str(free_port()), *SETTINGS]
    command += ["--set", "node.disable_local_tasks=true"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=WAIT_S)
    assert done.returncode == 0, done.stderr
    return root, json.loads(done.stdout.splitlines()[-1])


def test_three_nodes_go_on_with_their_champion(folders: Path, resumed: tuple[Path, dict[str, Any]]):
    before = folders / "cluster"
    known = state_of(before / "node-1")
    assert (known.epoch, known.voters, known.learners[GAME].champion) == (15, NODES, CHAMPION)
    assert {node: count.games for node, count in known.learners[GAME].data.items()} == GAMES
    results = sorted(path.relative_to(before) for path in before.glob("*/data/results/**/*.json"))

    root, ended = resumed
    cluster = root / "out/demo"
    assert [file_sha256(Path(path)) for path in ended["files"][GAME]] == [CHAMPION] * len(NODES)
    now = state_of(cluster / "node-1")
    assert now.learners[GAME] == known.learners[GAME]
    assert known.jobs.finished.keys() <= now.jobs.finished.keys()
    assert all((cluster / path).exists() for path in results)


def test_the_tutorial_leads_to_a_served_champion(resumed: tuple[Path, dict[str, Any]], monkeypatch: pytest.MonkeyPatch):
    """The resumed demo substitutes for `make demo`, whose training takes minutes."""
    monkeypatch.chdir(resumed[0])
    run_tutorial(CHAMPION)


@pytest.mark.parametrize("name", ["cluster", "cluster/node-2"])
def test_a_stopped_cluster_has_a_report(folders: Path, name: str):
    before, file = state_of(folders / "cluster" / "node-2"), folders / "run.html"
    subprocess.run([BIN / "ringrift", "report", file, "--data-dir", folders / name], check=True)
    answers = json.loads(file.read_text().split('id="record">')[1].split("</script>")[0])["answers"]
    assert answers["status"]["champions"][GAME]["sha256"] == CHAMPION
    assert answers["status"]["node_id"] == ("node-1" if name == "cluster" else "node-2")
    assert answers[f"curves?game={GAME}"]["gauntlets"][0]["share"] > 0.6
    assert any(route.startswith("games/") and "plies" in it for route, it in answers.items())
    assert state_of(folders / "cluster" / "node-2") == before


def test_a_cluster_of_one_goes_on_learning(folders: Path):
    """Its champion plays the next games."""
    shards = folders / "one" / "data" / "shards" / GAME
    command = [str(BIN / "ringrift"), "loop", "--data-dir", str(folders / "one"), "--game", GAME, "--json"]
    command += ["--cores", "2", "--minutes", "4", "--set", "node.port=0", *SETTINGS]
    command += ["--set", "evaluation.rating_games=2"]  # the champion is rated on the other core
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as loop:
        assert loop.stdout is not None
        told = next((line for line in loop.stdout if json.loads(line)["event"] in {"data_counted", "ended"}), "")
        loop.terminate()
        loop.stdout.read()
    assert json.loads(told)["game"] == GAME
    assert loop.returncode == 0
    players = [it["sha256"] for path in shards.glob("*.json") for it in json.loads(path.read_text())["players"]]
    assert players
    assert set(players) == {CHAMPION}


def test_a_stopped_training_run_goes_on_from_its_step(folders: Path, monkeypatch: pytest.MonkeyPatch):
    run, games = folders / "run", [folders / "cluster" / node / "data" / "shards" / GAME for node in NODES[:2]]
    journal = (run / "train.jsonl").read_text()
    assert read_train_state(run / "state.pt").trainer["step"] == STOPPED_AT
    monkeypatch.setattr("ringrift_core.commands.train.WorkerProcesses", ThisProcess)
    words = ("--steps", STEPS, "--batch", 16, "--size", "nano", "--precision", "fp32", "--max-age-hours", 0)
    assert run_cli("train", *games, "--game", GAME, "--out", run, "--threads", 1, *words).returncode == 0
    assert (run / "candidate.pth").exists()
    now = (run / "train.jsonl").read_text()
    assert now.startswith(journal)
    steps = [json.loads(line)["step"] for line in now.removeprefix(journal).splitlines()]
    assert STOPPED_AT < min(steps) <= max(steps) == STEPS


def test_a_game_record_is_drawn(unpacked: Path):
    done = run_cli("show", unpacked / "record.json")
    assert done.returncode == 0
    assert done.stdout.startswith("hex8_3p: seat 1 won by territory\nlast ply: ET 2,0\n")
