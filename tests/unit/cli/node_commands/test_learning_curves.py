"""`ringrift curves` as a table, as CSV and for TensorBoard."""

import json
from pathlib import Path

import pytest

from managers.rental.spending_history import SpendingHistory
from managers.report.learning.training_curves import build_learning_curves
from p2p.cli.node_commands import learning_curves
from tests.support.builders.cluster_state import GAME, A, single_node
from tests.unit.cli.harness import squeeze, write_file

EVENTS = Path("board", GAME, f"events.out.tfevents.{GAME}")


@pytest.fixture(autouse=True)
def history(node):
    cluster = single_node()
    cluster.train_net(A)
    curves = build_learning_curves(cluster.state, GAME, SpendingHistory())
    run = curves.runs[0].model_copy(
        update={"core_hours": 0.5, "dollars": 1.5, "validation": {"policy": 2.25}, "elo": 1400}
    )
    curves = curves.model_copy(update={"runs": (run,)})
    node.responses["GET /curves"] = {
        "game": GAME,
        "samples": [],
        "trainings": [],
        "gauntlets": [],
        "heuristic_needed": None,
    }
    node.responses[f"GET /curves/{GAME}"] = curves
    return curves


def test_the_runs_of_the_first_game_are_listed(cli):
    assert "25,600 0.50 1.50 2.250 - - 1400" in squeeze(cli("curves").stdout)[1]
    assert len(json.loads(cli("curves --json").stdout)["runs"]) == 1


def test_a_game_without_runs_has_no_table(cli, node):
    node.responses["GET /curves/hex8_3p"] = {"game": "hex8_3p", "runs": []}
    result = cli("curves --game Hex8_3P")
    assert (result.stdout, result.stderr) == ("", "no training run of hex8_3p has finished yet\n")


def test_an_export_replaces_the_table(cli):
    result = cli("curves --csv new/runs.csv")
    assert (result.stdout, result.stderr) == ("", "wrote new/runs.csv\n")
    assert cli("curves --csv -").stdout == Path("new/runs.csv").read_text()
    assert cli("curves --tensorboard board").stdout == ""
    assert EVENTS.read_bytes()


def test_an_impossible_export_is_an_error(cli):
    assert "choose one" in cli("curves --csv - --json", 2).stderr
    write_file(Path("file"))
    assert "cannot be written" in cli("curves --csv file/runs.csv", 2).stderr
    EVENTS.mkdir(parents=True)
    assert "cannot be replaced" in cli("curves --tensorboard board", 2).stderr


def test_repeated_exports_empty_the_recent_files_and_delete_older_ones(history, tmp_path, monkeypatch):
    monkeypatch.setattr(learning_curves, "EMPTIED_FILES", 2)
    for _ in range(5):
        learning_curves.export_tensorboard(tmp_path, GAME, history)
    has_content = {file.suffix: bool(file.read_bytes()) for file in (tmp_path / GAME).iterdir()}
    assert has_content == {".00000002": False, ".00000003": False, ".00000004": True}
