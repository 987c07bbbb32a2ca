"""`ringrift verify-traces` says what differs, in a trace of one ply."""

import json

import pytest

from ringrift_core.commands.verify.traces import MismatchError, verify_game, verify_traces

STATE = {"s": {"0,0": "1", "7,7": "2"}, "m": {}, "c": {}, "h": [0, 0], "e": [17, 17], "t": [0, 0]}
PLY = {"p": 1, "f": "rp", "l": ["NP"], "i": 0, "a": STATE}
END = {"r": "truncated", "w": None, "n": 1, "tn": 1, "sc": {"t": [0, 0], "e": [17, 17], "m": [0, 0], "x": [None, None]}}
TRACE = {"bd": "square8", "n": 2, "init": STATE, "plies": [PLY], "end": END}


@pytest.mark.parametrize(
    ("ply", "message"),
    [
        ("NP", "not an object: 'NP'"),
        (PLY | {"p": True}, "recorded True, computed 1"),
        (PLY | {"i": 1}, "only 1 legal plies"),
        (PLY | {"i": "0"}, "only 1 legal plies"),
        (PLY | {"l": "NP"}, "not a list of strings: 'NP'"),
        (PLY | {"l": [1]}, "not a list of strings: [1]"),
        (PLY | {"l": []}, "not recorded: ['NP']; recorded but not legal: []"),
        (PLY | {"l": ["NP", "SP"]}, "recorded but not legal: ['SP']"),
        (PLY | {"a": STATE | {"s": {"0,0": "1"}}}, "after 'NP': s 7,7: recorded None, computed '2'"),
        (PLY | {"a": STATE | {"h": {}, "m": 0}}, "h: recorded {}, computed [0, 0]; m: recorded 0, computed {}"),
    ],
)
def test_a_wrong_ply_is_described(ply, message):
    with pytest.raises(MismatchError, match="ply 1: ") as mismatch:
        verify_game(TRACE | {"plies": [ply]})
    assert str(mismatch.value).endswith(message)


@pytest.mark.parametrize("field", END)
def test_every_field_of_a_truncated_end_is_compared(field):
    with pytest.raises(MismatchError, match=f" {field}: recorded 9"):
        verify_game(TRACE | {"end": END | {field: 9}})


def test_counts_add_up_over_files_and_only_the_first_mismatch_is_printed(tmp_path):
    games = "\n".join(json.dumps(TRACE | {"end": end}) for end in (END, None, None))
    for name in ("a", "b", "c-raw"):
        (tmp_path / f"{name}.jsonl").write_text(f"{games}\n{{")
    lines = []
    assert verify_traces([tmp_path], lines.append) == 1
    assert lines[1] == "first mismatch: a.jsonl:2: None: end: missing"
    assert lines[3].startswith("c-raw.jsonl: skipped")
    assert lines[4:] == ["games=6 plies=2 mismatches=6"]
