"""`ringrift experiment`: its requests, its reports, and the node that it starts in a stopped folder."""

import json
import signal
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.pipeline import EXPERIMENTS
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B
from tests.unit.cli.harness import DOWN, URL, model_row, squeeze, write_file

START = "/admin/experiments"
VARIANT = {"number": 1, "label": "fast", "settings": {}, "text": "fast is better"}
SECOND = VARIANT | {"number": 2, "text": "slow is worse", "outdated": True, "base_warning": "the base has changed"}
RUNNING = {
    "id": 7, "name": "rates", "kind": "training", "game": GAME, "status": "running", "created_at": 1, "ended_at": None,
    "summary": "no trials yet", "plan": ["8 seeds"], "cost": "2 core-hours", "variants": [VARIANT], "winner": None,
    "adopted": None, "detectable_elo": 20, "trials_planned": 8, "trials": [], "jobs": [], "unit": "core",
    "estimated_s": 1, "budget_s": 1, "used_s": 0, "share": 0.25, "used_share": 0,
}  # fmt: skip
TRIAL = {"number": 1, "job": "trial-1", "node": "a", "took_s": 1, "games": 2, "wins": [2]}
FINISHED = RUNNING | {"status": "finished", "summary": "Result: fast is better", "winner": 1, "trials": [TRIAL]}
CHANGE = {"changed": True, "revision": 4, "dry_run": False, "changes": []}
ADOPT_HINT = "To use its settings, run `ringrift experiment adopt 7`."


@pytest.fixture(autouse=True)
def embedded_node(node, patch_function):
    """Serve one experiment. Yields the duty of each temporary node that has run and stopped."""
    duties = []

    @asynccontextmanager
    async def run(_settings, *, duty):
        request_count = len(node.requests)
        yield
        assert len(node.requests) > request_count, "the node must outlive the command's requests"
        duties.append(duty)

    node.train(GAME, nets=[model_row(A, name="named.pth")])
    node.responses |= {f"POST {START}": RUNNING, "GET /experiments/7": FINISHED, "GET /health": DOWN}
    patch_function("p2p.node.running.run_embedded_node", run)
    handler = signal.signal(signal.SIGTERM, signal.SIG_DFL)
    yield duties
    signal.signal(signal.SIGTERM, handler)


def test_training_sends_only_the_given_options_and_does_not_wait(cli, node):
    lines = squeeze(cli("experiment train --set training.steps=10,20 --parent v3 --budget 2h").stdout)
    variants = [{"training.steps": "10"}, {"training.steps": "20"}]
    assert node.bodies[START] == {
        "variants": variants,
        "parent": "v3",
        "budget_s": 7200,
        "players": [],
        "dry_run": False,
    }
    assert lines == ["Experiment 7: rates", "8 seeds", "Started. Follow it with `ringrift experiment show 7 --wait`."]


def test_a_dry_run_prints_the_plan_and_neither_waits_nor_uploads(cli, node):
    node.responses[f"POST {START}"] = RUNNING | {"id": 0}
    lines = squeeze(cli("experiment match v1,v2 --dry-run --wait").stdout)
    assert lines == ["Plan: rates", "8 seeds", "no trials yet"]
    assert node.bodies[START]["players"] == ["v1", "v2"]

    write_file(Path("net.pth"), "net")
    assert "does not upload" in cli("experiment match net.pth v2 --dry-run", 2).stderr


@pytest.mark.parametrize("file", ["net.pth", "named.pth", "runs/weights"])
def test_a_local_net_is_uploaded_and_decides_the_game(cli, node, file):
    write_file(Path(file), "net")
    node.accept_upload(model_row(B, game=OTHER_GAME))
    assert f"uploaded {file}" in cli(f"experiment match {file}:16 champion").stderr
    assert node.bodies[START]["players"] == [f"{B}:16", "champion"]
    assert node.bodies[START]["game"] == OTHER_GAME

    cli(f"experiment train --set training.steps=10 --parent {file}")
    assert node.bodies[START]["parent"] == B


def test_names_are_not_mistaken_for_files(cli, node):
    write_file(Path("champion"))
    cli("experiment match named.pth team/best champion")
    assert node.bodies[START]["players"] == ["named.pth", "team/best", "champion"]
    assert "does not exist" in cli("experiment match typo.pth champion", 2).stderr


@pytest.mark.parametrize(("changes", "code"), [({}, 0), ({"status": "cancelled"}, 1), ({"trials": []}, 1)])
def test_waiting_succeeds_only_with_a_verdict(cli, node, changes, code):
    node.responses["GET /experiments/7"] = FINISHED | changes
    assert json.loads(cli("experiment match v1 v2 --wait --json", code).stdout)["winner"] == 1


@pytest.mark.parametrize(
    ("changes", "details"),
    [
        ({}, ["2 core-hours", ADOPT_HINT]),
        ({"kind": "match"}, ["2 core-hours"]),
        (RUNNING, ["1. fast is better", "2 core-hours"]),
        ({"variants": [VARIANT, SECOND], "winner": 2}, ["1. fast is better", "2. slow is worse", "2 core-hours"]),
        ({"adopted": 1}, ["2 core-hours", "Variant 1 is adopted; `ringrift experiment undo 7` reverts that."]),
    ],
)
def test_a_report_suggests_adopting_only_a_current_winner_of_a_training(cli, node, changes, details):
    report = FINISHED | changes
    node.responses["GET /experiments/7"] = report
    assert squeeze(cli("experiment show 7").stdout)[2:] == [report["summary"], *details]


def test_the_list_marks_adopted_experiments(cli, node):
    listing = {"experiments": [RUNNING, FINISHED | {"adopted": 1}], "testable": []}
    node.responses["GET /experiments"] = [{"experiments": [], "testable": []}, listing]
    assert "No experiments yet" in cli("experiment list").stdout
    assert [line.split()[3] for line in squeeze(cli("experiment list").stdout)] == ["status", "running", "adopted"]
    assert json.loads(cli("experiment list --json").stdout) == listing


@pytest.mark.parametrize(("winner", "option", "warns"), [(2, "", True), (2, "--variant 1", False), (None, "", False)])
def test_adopting_warns_if_the_base_of_that_variant_has_changed(cli, node, winner, option, warns):
    node.responses["GET /experiments/7"] = FINISHED | {"variants": [VARIANT, SECOND], "winner": winner}
    node.responses[f"POST {START}/7/adopt"] = CHANGE
    result = cli(f"experiment adopt 7 --force {option}")
    assert result.stdout == "saved as revision 4\n"
    assert ("the base has changed" in result.stderr) is warns
    assert node.bodies[f"{START}/7/adopt"] == {"variant": 1 if option else None, "force": True}


def test_cancel_and_undo_print_the_nodes_result(cli, node):
    node.responses |= {f"POST {START}/7/cancel": RUNNING | {"summary": "Cancelled"}, f"POST {START}/7/undo": CHANGE}
    assert "Cancelled" in cli("experiment cancel 7").stdout
    assert json.loads(cli("experiment undo 7 --json").stdout) == CHANGE


@pytest.mark.parametrize(("option", "state"), [("", "continues"), ("--data-dir new", "is paused")])
def test_ctrl_c_says_what_becomes_of_the_experiment(cli, node, option, state):
    node.responses["GET /experiments/7"] = KeyboardInterrupt()
    assert f"The experiment {state};" in cli(f"experiment match v1 v2 --wait {option}", 130).stderr


@pytest.mark.parametrize(("option", "share"), [("", 1.0), ("--share 50%", 0.5)])
def test_a_temporary_node_uses_the_whole_machine_and_stays_for_the_verdict(cli, node, embedded_node, option, share):
    assert ADOPT_HINT in cli(f"experiment match v1 v2 --data-dir new {option}").stdout
    assert node.bodies[START]["share"] == share
    assert embedded_node == [EXPERIMENTS]
    assert signal.getsignal(signal.SIGTERM) is signal.default_int_handler


def test_a_temporary_node_starts_only_in_a_stopped_folder_that_the_command_addresses(
    cli, node, embedded_node, monkeypatch
):
    NodeFolder(Path()).log.mkdir()
    node.responses["POST /admin/experiments/7/cancel"] = FINISHED
    cli(f"experiment cancel 7 --url {URL}")
    cli("experiment cancel 7 --data-dir typo")
    with monkeypatch.context() as patch:
        patch.setenv("RINGRIFT_P2P_URL", URL)
        cli("experiment cancel 7")
    cli("experiment show 7")  # only reads
    assert embedded_node == []

    cli("experiment cancel 7")
    cli("experiment train --set training.steps=10")
    node.responses["GET /health"] = {}
    cli("experiment cancel 7")
    assert embedded_node == [frozenset(), EXPERIMENTS]


def test_nothing_is_requested_if_the_temporary_node_fails_to_start(cli, node, stub):
    stub("p2p.node.running.run_embedded_node", StorageError("the disk is full"))
    assert "the disk is full" in cli("experiment match v1 v2 --data-dir new", 2).stderr
    assert node.bodies == {}
