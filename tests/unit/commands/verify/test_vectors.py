"""`ringrift verify-vectors` on vectors made here, in the reference's form."""

import copy
import json
from pathlib import Path
from typing import Any

import pytest

from ringrift_core.commands.verify.vectors import find_marker_line, read_position, verify_vectors
from ringrift_core.errors import StorageError

CAPTURE: dict[str, Any] = {
    "id": "own.capture",
    "input": {
        "state": {
            "board": {
                "type": "hex8",
                "stacks": {
                    "0,0,0": {"rings": [1, 1], "stackHeight": 2, "capHeight": 2, "controllingPlayer": 1},
                    "1,0,-1": {"rings": [2], "stackHeight": 1, "capHeight": 1, "controllingPlayer": 2},
                },
                "markers": {"-1,0,1": {"player": 2}},
                "collapsedSpaces": {"4,0,-4": 2},
            },
            "players": [
                {"playerNumber": 1, "ringsInHand": 16, "eliminatedRings": 0, "territorySpaces": 0},
                {"playerNumber": 2, "ringsInHand": 17, "eliminatedRings": 0, "territorySpaces": 1},
            ],
            "currentPlayer": 1,
            "currentPhase": "movement",
        },
        "move": {
            "type": "overtaking_capture",
            "player": 1,
            "from": {"x": 0, "y": 0, "z": 0},
            "captureTarget": {"x": 1, "y": 0, "z": -1},
            "to": {"x": 3, "y": 0, "z": -3},
        },
    },
    "expectedOutput": {
        "status": "complete",
        "assertions": {
            "currentPlayer": 2,
            "currentPhase": "ring_placement",
            "stackCount": 1,
            "markerCount": 2,
            "collapsedCount": 1,
            "finalStackHeight": 3,
            "finalStackController": 1,
            "totalCapturesInChain": 1,
            "targetStacksRemaining": 0,
            "player1RingsInHand": 16,
        },
    },
}


def run(tmp_path: Path, vector: dict[str, Any], status: str | None = None) -> tuple[int, list[str]]:
    (tmp_path / "own.vectors.json").write_text(json.dumps({"vectors": [vector]}))
    if status is not None:
        (tmp_path / "ts-status.json").write_text(json.dumps({vector["id"]: {"ts": status}}))
    lines: list[str] = []
    return verify_vectors([tmp_path], lines.append), lines


@pytest.mark.parametrize("status", [None, "after-bookkeeping"])
def test_a_vector_passes_after_the_bookkeeping(tmp_path, status):
    code, lines = run(tmp_path, CAPTURE, status)
    assert (code, lines[-1]) == (0, "vectors=1 passed=1 skipped=0 mismatches=0")


@pytest.mark.parametrize("status", ["rejected: not your turn", "chain-illegal"])
def test_what_the_reference_refuses_is_skipped(tmp_path, status):
    code, lines = run(tmp_path, CAPTURE, status)
    assert (code, lines[-1]) == (0, "vectors=1 passed=0 skipped=1 mismatches=0")


@pytest.mark.parametrize("status", ["immediate", "immediate-only: not after the turn"])
def test_immediate_assertions_are_checked_right_after_the_move(tmp_path, status):
    code, lines = run(tmp_path, CAPTURE, status)
    assert code == 1
    assert "currentPhase: expected 'ring_placement', computed 'line_processing'" in lines[1]


@pytest.mark.parametrize("key", list(CAPTURE["expectedOutput"]["assertions"]))
def test_each_changed_assertion_is_noticed(tmp_path, key):
    vector = copy.deepcopy(CAPTURE)
    value = vector["expectedOutput"]["assertions"][key]
    vector["expectedOutput"]["assertions"][key] = "capture" if isinstance(value, str) else value + 1
    code, lines = run(tmp_path, vector)
    assert code == 1
    assert key in lines[1]


def test_an_assertion_that_is_not_known_is_reported_as_unchecked(tmp_path):
    vector = copy.deepcopy(CAPTURE)
    vector["expectedOutput"]["assertions"]["sInvariantDelta"] = 7
    code, lines = run(tmp_path, vector)
    assert code == 0
    assert "not checked: sInvariantDelta" in lines[0]


@pytest.mark.parametrize(("threshold", "winner"), [(4, 1), (5, None)])
def test_a_threshold_of_the_state_stands_in_for_the_normal_one(tmp_path, threshold, winner):
    """The capture lands on a marker: the fourth eliminated ring."""
    vector = copy.deepcopy(CAPTURE)
    state = vector["input"]["state"]
    state["victoryThreshold"] = threshold
    state["players"][0]["eliminatedRings"] = 3
    state["board"]["markers"]["3,0,-3"] = {"player": 2}
    vector["expectedOutput"]["assertions"] = {"victoryWinner": winner, "player1EliminatedRings": 4}
    assert run(tmp_path, vector, "after-bookkeeping")[0] == 0
    vector["expectedOutput"]["assertions"]["victoryWinner"] = 2
    assert run(tmp_path, vector, "after-bookkeeping")[0] == 1


@pytest.mark.parametrize(("threshold", "winner"), [(2, 2), (3, None)])
def test_so_does_a_territory_threshold(tmp_path, threshold, winner):
    vector = copy.deepcopy(CAPTURE)
    state = vector["input"]["state"]
    state["territoryVictoryThreshold"] = threshold
    state["players"][1]["territorySpaces"] = 2
    state["board"]["collapsedSpaces"]["4,-1,-3"] = 2
    vector["expectedOutput"]["assertions"] = {"victoryWinner": winner, "player2TerritorySpaces": 2}
    assert run(tmp_path, vector, "after-bookkeeping")[0] == 0


def test_an_effect_without_legality_is_counted_as_such(tmp_path):
    """A landing nearer than the stack is high: the reference applies it, the rules forbid it."""
    vector = copy.deepcopy(CAPTURE)
    vector["input"]["state"]["board"]["stacks"]["0,0,0"]["rings"] = [1, 1, 1]
    vector["input"]["move"]["to"] = {"x": 2, "y": 0, "z": -2}
    vector["expectedOutput"]["assertions"] = {"stackCount": 1, "finalStackHeight": 4}
    code, lines = run(tmp_path, vector, "immediate")
    assert code == 0
    assert "1 of those that passed test the effects of illegal moves" in lines[0]


def test_a_chain_is_played_to_its_end(tmp_path):
    vector = copy.deepcopy(CAPTURE)
    vector["input"]["state"]["board"]["stacks"]["3,-1,-2"] = {"rings": [2]}
    vector["input"]["initialMove"] = vector["input"].pop("move")
    vector["input"]["expectedChainSequence"] = [
        {"from": {"x": 3, "y": 0}, "captureTarget": {"x": 3, "y": -1}, "landing": {"x": 3, "y": -3}}
    ]
    vector["expectedOutput"]["assertions"] = {
        "totalCapturesInChain": 2,
        "finalStackHeight": 4,
        "finalStackController": 1,
        "targetStacksRemaining": 0,
    }
    assert run(tmp_path, vector, "chain-ok")[0] == 0
    vector["input"]["expectedChainSequence"][0]["landing"] = {"x": 3, "y": -2}
    assert run(tmp_path, vector, "chain-ok")[0] == 0  # nearer than its height: an effect only, same stack
    vector["input"]["expectedChainSequence"][0]["captureTarget"] = {"x": 2, "y": -1}
    assert run(tmp_path, vector, "chain-ok")[0] == 1


def line_vector(move: dict[str, Any], first: str, second: str) -> dict[str, Any]:
    """Two lines of player 1 along x, named by their y; the markers of the `first` one stand first in the state."""
    vector = copy.deepcopy(CAPTURE)
    state = vector["input"]["state"]
    state["board"] |= {
        "type": "square8",
        "stacks": {"7,7": {"rings": [1]}},
        "markers": {f"{x},{y}": {"player": 1} for y in (first, second) for x in range(4)},
        "collapsedSpaces": {},
    }
    state["currentPhase"] = "line_processing"
    vector["input"]["move"] = {"type": "process_line", "player": 1, **move}
    vector["expectedOutput"]["assertions"] = {"collapsedCount": 4, "markerCount": 4, "player1TerritorySpaces": 4}
    return vector


@pytest.mark.parametrize("move", [{"lineIndex": 0}, {"lineIndex": 1}, {"lineIndex": 0, "formedLines": []}, {}])
def test_a_line_is_named_by_its_index_alone(tmp_path, move):
    code, lines = run(tmp_path, line_vector(move, "5", "2"), "immediate")
    assert (code, lines[-1]) == (0, "vectors=1 passed=1 skipped=0 mismatches=0"), lines


def test_a_line_that_is_longer_than_needed_stays_until_an_option_is_chosen(tmp_path):
    vector = line_vector({}, "5", "5")
    vector["input"]["state"]["board"]["markers"] = {f"{x},5": {"player": 1} for x in range(6)}
    vector["expectedOutput"]["assertions"] = {"collapsedCount": 0, "markerCount": 6}
    code, lines = run(tmp_path, vector, "immediate")
    assert code == 0, lines


@pytest.mark.parametrize(("index", "cells"), [(0, "0,5 1,5 2,5 3,5"), (1, "0,2 1,2 2,2 3,2")])
def test_lines_are_numbered_in_the_order_of_their_markers(index, cells):
    vector = line_vector({"lineIndex": index}, "5", "2")["input"]
    position = read_position(vector["state"], vector["move"])
    assert find_marker_line(position, vector["state"], index) == {"positions": cells.split()}


def test_an_index_without_a_line_is_a_mismatch_that_says_so(tmp_path):
    code, lines = run(tmp_path, line_vector({"lineIndex": 2}, "5", "2"))
    assert code == 1
    assert "lineIndex is 2, but the player to move has 2 lines" in lines[1]


@pytest.mark.parametrize("content", ["[]", "{}", "not json", '{"vectors": 3}'])
def test_a_file_that_holds_no_vectors_is_refused(tmp_path, content):
    (tmp_path / "bad.vectors.json").write_text(content)
    with pytest.raises(StorageError, match=r"bad\.vectors\.json"):
        verify_vectors([tmp_path], print)


def test_vectors_may_have_a_byte_order_mark(tmp_path):
    (tmp_path / "own.vectors.json").write_text(json.dumps({"vectors": [CAPTURE]}), "utf-8-sig")
    assert verify_vectors([tmp_path], print) == 0


def test_a_code_page_is_named_as_the_cause(tmp_path):
    (tmp_path / "own.vectors.json").write_bytes('{"vectors": [{"id": "é"}]}'.encode("cp1252"))
    with pytest.raises(StorageError, match=r"own\.vectors\.json: .* save it as UTF-8"):
        verify_vectors([tmp_path], print)


def test_a_vector_with_missing_parts_is_a_mismatch(tmp_path):
    code, lines = run(tmp_path, {"id": "empty", "input": {}})
    assert code == 1
    assert "KeyError" in lines[1]


def test_a_folder_without_vectors_is_refused(tmp_path):
    with pytest.raises(StorageError, match=r"no files ending in \.vectors\.json"):
        verify_vectors([tmp_path], print)
    with pytest.raises(StorageError, match="file or folder does not exist"):
        verify_vectors([tmp_path / "nowhere"], print)


def vector_of(phase, move, assertions):
    """The position of CAPTURE, where seat 1 has already eliminated three rings."""
    vector = copy.deepcopy(CAPTURE)
    vector["input"]["state"]["currentPhase"] = phase
    vector["input"]["state"]["players"][0]["eliminatedRings"] = 3
    vector["input"]["move"] = move
    vector["expectedOutput"]["assertions"] = assertions
    return vector


PAYMENT = {"type": "eliminate_rings_from_stack", "to": "0,0"}
CLAIM = {"type": "choose_territory_option", "disconnectedRegions": [{"spaces": ["1,0", "2,0"]}]}


@pytest.mark.parametrize(
    ("phase", "move", "assertions", "is_legal"),
    [
        ("line_processing", PAYMENT, {"extractionCount": 1, "gameStatus": "active"}, True),
        ("territory_processing", PAYMENT, {"extractionCount": 2}, True),
        ("territory_processing", PAYMENT | {"eliminationContext": "recovery"}, {"extractionCount": 1}, True),
        ("forced_elimination", PAYMENT, {"stackCount": 1}, True),
        ("movement", PAYMENT, {"stackCount": 1}, False),
        ("territory_processing", CLAIM, {"player1TerritorySpaces": 2, "stackCount": 1}, False),
        ("capture", CAPTURE["input"]["move"], {"markersCreated": 1}, True),
    ],
)
def test_each_kind_of_move_has_its_effect_whether_or_not_it_is_legal(tmp_path, phase, move, assertions, is_legal):
    code, lines = run(tmp_path, vector_of(phase, move, assertions), "immediate")
    assert (code, len(lines)) == (0, 2), lines
    assert ("illegal moves" not in lines[0]) == is_legal


@pytest.mark.parametrize(
    ("move", "message"),
    [
        ({"type": "fly"}, "unknown move type"),
        ({"type": "recovery_slide", "from": "-1,0", "to": "-2,0"}, "no legal ply begins with RL1 -1,0>-2,0"),
        (PAYMENT | {"to": "1,0"}, "does not control a stack on 1,0"),
        ({"type": "overtaking_capture", "from": "1,0", "captureTarget": "0,0", "to": "-2,0"}, "does not start from"),
    ],
)
def test_a_move_that_cannot_be_applied_is_a_mismatch(tmp_path, move, message):
    code, lines = run(tmp_path, vector_of("movement", move, {}))
    assert code == 1
    assert message in lines[1]


@pytest.mark.parametrize(("skip", "counts"), [(True, "skipped=1 mismatches=0"), (False, "skipped=0 mismatches=1")])
def test_an_impossible_position_is_skipped_only_if_the_vector_says_so(tmp_path, skip, counts):
    vector = copy.deepcopy(CAPTURE) | {"skip": skip}
    vector["input"]["state"]["currentPlayer"] = 3
    assert run(tmp_path, vector)[1][-1].endswith(counts)


def test_the_bookkeeping_finishes_an_open_chain(tmp_path):
    vector = vector_of("movement", CAPTURE["input"]["move"], {"stackCount": 1, "currentPlayer": 2})
    vector["input"]["state"]["board"]["stacks"]["3,-1,-2"] = {"rings": [2]}
    assert run(tmp_path, vector, "after-bookkeeping")[0] == 0


def test_only_the_first_mismatch_of_all_files_is_printed(tmp_path):
    for name in "ab":
        (tmp_path / f"{name}.vectors.json").write_text(json.dumps({"vectors": [{"id": "one"}, {"id": "two"}]}))
    lines = []
    verify_vectors([tmp_path], lines.append)
    (mismatch,) = (line for line in lines if line.startswith("first mismatch"))
    assert "a.vectors.json: one:" in mismatch
