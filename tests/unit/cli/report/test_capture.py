"""Which responses a report records when there are more than it can hold."""

import json
from functools import partial
from types import SimpleNamespace

import pytest

from p2p.cli.report import capture
from p2p.cli.report.capture import ResponseRecorder, capture_dashboard_responses, capture_event_responses
from ringrift_core.errors import RingriftError
from ringrift_core.play import schemas as play
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B, C
from tests.support.builders.statuses import game_status, status
from tests.unit.cli.harness import FakeNode, model_row


@pytest.fixture
def record(monkeypatch):
    """Record a node of two games that responds with the given objects, and refuses other routes."""

    def run(responses):
        def parse(_schema, content):
            route = json.loads(content).removeprefix("/").partition("limit=")[0].rstrip("?&")
            if route not in responses:
                raise RingriftError("unknown route")
            return SimpleNamespace(**responses[route])

        monkeypatch.setattr(capture, "parse_response", parse)
        recorder = ResponseRecorder(lambda path: json.dumps(path).encode(), 10**6, lambda: 0.0)
        capture_dashboard_responses(recorder, status(game_status(GAME), game_status(OTHER_GAME)))
        return recorder.responses

    return run


def test_every_view_gets_a_response_even_if_that_is_a_refusal(record):
    curves = {route for game in (GAME, OTHER_GAME) for route in (f"curves/{game}", f"curves?game={game}")}
    assert record({}).keys() == {"advice", "models", "jobs", "nodes", "usage", "costs", *curves}


def test_the_champion_is_recorded_first_with_its_decisive_games(record, monkeypatch):
    monkeypatch.setattr(capture, "NETS_MAX", 1)
    responses = {
        "models": {"models": [model_row(B), model_row(A, role="champion")]},
        f"models/{A}/gate": {"rows": [model_row(B), model_row(C)]},
        f"models/{A}/against/{B}": {"positions": [SimpleNamespace(id="decisive")]},
    }
    added_routes = record(responses).keys() - record({}).keys()
    assert added_routes == {f"models/{A}/lineage", f"models/{A}/gate", f"models/{A}/against/{B}", "games/decisive"}


def test_each_board_gets_its_share_of_games_and_those_with_search_data_first(record, monkeypatch):
    monkeypatch.setattr(capture, "GAMES_MAX", 4)
    games = [play.GameRow.model_construct(id=name, searched=name == "old") for name in ("new", "middle", "old")]
    recorded = record(
        {f"games?game={GAME}": {"games": games}, "games/live": {"games": games[:2]}, "games/live/new": {}}
    )
    assert recorded.keys() & {"games/new", "games/middle", "games/old"} == {"games/new", "games/old"}
    assert [game["id"] for game in json.loads(recorded["games/live"])["games"]] == ["new"]


def test_training_runs_and_gauntlets_are_recorded_before_selfplay(record, monkeypatch):
    monkeypatch.setattr(capture, "JOBS_MAX", 2)
    jobs = [SimpleNamespace(id=kind, kind=kind) for kind in ("selfplay", "gauntlet", "training")]
    routes = {route for route in record({"jobs": {"jobs": jobs}}) if route.startswith("jobs/")}
    assert routes == {"jobs/gauntlet", "jobs/gauntlet/log", "jobs/training", "jobs/training/log", "jobs/training/curve"}


@pytest.mark.parametrize(("scanned_max", "kept"), [(100, [3, 5, 6]), (6, [3, 4, 5])])
def test_the_latest_events_are_kept_with_few_routine_steps(monkeypatch, scanned_max, kept):
    for name, value in {"ROWS_MAX": 3, "STEPS_MAX": 1, "EVENTS_MAX": scanned_max}.items():
        monkeypatch.setattr(capture, name, value)
    event = {"type": "ANY", "timestamp": 1, "source": "a", "event_id": "", "payload": {}}
    events = [event | {"seq": seq, "weight": "outcome" if seq % 2 else "step"} for seq in range(7)]
    node = FakeNode()
    node.responses["GET /events"] = [
        {"events": events[end - 3 : end], "next": str(end), "gap": False} for end in (3, 6, 9)
    ]

    recorder = ResponseRecorder(partial(node.request, "GET"), 10**6)
    capture_event_responses(recorder)
    assert [event["seq"] for event in json.loads(recorder.responses["events"])["events"]] == kept
    assert node.requests[1].endswith("since=3")
    assert len(node.requests) <= 3
