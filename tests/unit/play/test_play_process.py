"""What the games' process answers while the rules are compiled, and when something fails."""

import json
from datetime import timedelta
from io import BufferedWriter, BytesIO
from pathlib import Path
from typing import Any

import pytest

from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.kernel_cache import KernelSet
from ringrift_core.play.__main__ import PlayRequestHandler, serve_requests
from tests.unit.evaluation.gate.stored_gauntlets import matchup, short_gauntlet, short_match


def room_in(folder: Path) -> PlayRequestHandler:
    return PlayRequestHandler(
        {"node": "n1", "bytes_max": 1, **dict.fromkeys(("games", "results", "shards", "fetched"), str(folder))}
    )


def asked(room: PlayRequestHandler, what: str, **arguments: object) -> tuple[int, dict[str, Any]]:
    status, content = room.dispatch_request({"do": what, **arguments})
    return status, json.loads(content)


def test_while_the_rules_are_compiled_games_are_listed_but_not_replayed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    room = room_in(tmp_path)
    monkeypatch.setattr("ringrift_core.play.__main__.compile_progress", lambda _part: (7, 21))
    room.missing_kernels = {KernelSet.REPLAY, KernelSet.ALL}
    assert asked(room, "games", after=None) == (200, {"games": [], "next": None, "configs": []})
    status, found = asked(room, "live")
    assert (status, "7 of 21" in found["message"]) == (503, True)
    room.missing_kernels = {KernelSet.ALL}
    assert asked(room, "live") == (200, {"games": []}), "games can be watched long before they can be played"
    assert asked(room, "hint", table="any")[0] == 503


def test_a_fault_costs_one_answer_and_not_the_games_in_play(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    room = room_in(tmp_path)
    monkeypatch.setattr(room.sessions, "state", lambda *_: 1 / 0)
    assert asked(room, "state", table="x", first=0)[0] == 500
    assert asked(room, "undo", table="x")[0] == 404


def test_each_response_is_sent_at_once_with_its_status_and_length(tmp_path):
    pipe = BytesIO()
    with BufferedWriter(pipe) as responses:
        serve_requests(room_in(tmp_path), BytesIO(b'{"do":"live"}\n{"do":"end","table":"x"}\n'), responses)
        assert pipe.getvalue() == b'200 12\n{"games":[]}200 15\n{"ended":false}'


def test_replays_are_available_as_soon_as_their_kernels_are_compiled(tmp_path, monkeypatch):
    handler = room_in(tmp_path)
    handler.missing_kernels = {KernelSet.REPLAY, KernelSet.ALL}
    statuses = []
    monkeypatch.setattr("ringrift_core.play.__main__.compile_progress", lambda _part: (7, 21))
    monkeypatch.setattr(
        "ringrift_core.play.__main__.ensure_compiled", lambda *_: statuses.append(asked(handler, "live")[0])
    )
    handler.compile_kernels()
    assert statuses == [503, 200]
    assert asked(handler, "end", table="x")[0] == 200


def test_an_analysis_exists_once_its_plies_were_sent(tmp_path):
    handler = room_in(tmp_path)
    assert asked(handler, "study", kind="puzzles", game="g")[0] == 404
    assert asked(handler, "study", kind="puzzles", game="g", key="hex8_2p", plies=[])[0] == 200
    assert asked(handler, "study", kind="puzzles", game="g") == (200, {"progress": 0, "puzzles": []})


def test_an_illegal_ply_is_a_bad_request(tmp_path):
    assert asked(room_in(tmp_path), "lesson", lesson="place", plies=["P 9,9 1"])[0] == 400


def test_two_nets_are_compared_by_their_latest_match_which_may_have_to_be_fetched(tmp_path):
    handler = room_in(tmp_path)
    latest = short_gauntlet()
    earlier = short_gauntlet(rows=[matchup((0, 1, 0))], created_at=latest.created_at - timedelta(days=1))
    for result in (earlier, latest):
        write_gauntlet(tmp_path / "hex8_2p", result)
    new, old = (agent.sha256[:8] for agent in latest.agents)
    assert asked(handler, "against", new=old, old=new)[0] == 404
    status, body = asked(handler, "against", new=new, old=old)
    assert (status, body["stem"]) == (404, latest.rows[0].match)
    write_match(tmp_path / "hex8_2p", short_match())
    assert asked(handler, "against", new=new, old=old)[0] == 200
