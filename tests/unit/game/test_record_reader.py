"""Game records as programs and people save them."""

import gzip
import json
from pathlib import Path

import pytest

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game
from ringrift_core.game import record_reader as record_file
from ringrift_core.game.record_reader import extract_plies, parse_header, read_records

GAMES = [
    {"id": "A", "bd": "hex8", "n": 2, "sw": 1, "plies": ["P 0,0 1", "M 0,0>1,0"], "end": None},
    {"id": "\u00e9\u2192", "bd": "square8", "n": 3, "sw": 0, "plies": ["P 0,0 1"], "end": None},
]
LINES = "".join(json.dumps(game, ensure_ascii=False) + "\n" for game in GAMES)
PRETTY = "\n".join(json.dumps(game, indent=2, ensure_ascii=False) for game in GAMES)
FORMS = {
    "one game a line": LINES.encode(),
    "without a last line end": LINES.strip().encode(),
    "with empty lines": LINES.replace("\n", "\n\n \n").encode(),
    "with the line ends of Windows": LINES.replace("\n", "\r\n").encode(),
    "with the line ends of old Macs": LINES.replace("\n", "\r").encode(),
    "with a byte-order mark": LINES.encode("utf-8-sig"),
    "pretty-printed": PRETTY.encode(),
    "pretty-printed by Windows": PRETTY.replace("\n", "\r\n").encode("utf-8-sig"),
    "as a list": json.dumps(GAMES, indent=1).encode(),
    "joined, each with its byte-order mark": b"\n".join(json.dumps(game).encode("utf-8-sig") for game in GAMES),
    "compressed": gzip.compress(LINES.encode()),
}


def games_of(path: Path, content: bytes) -> list[record_file.GameRecord]:
    """The games of a file with this content."""
    path.write_bytes(content)
    return [record for _, record in read_records(path)]


@pytest.mark.parametrize("content", FORMS.values(), ids=FORMS)
@pytest.mark.parametrize("name", ["games.jsonl", "games.json.gz"])
def test_the_same_games_are_read_in_every_form_of_a_file(tmp_path, name, content):
    assert games_of(tmp_path / name, content) == GAMES


def test_games_have_the_line_where_they_begin(tmp_path):
    path = tmp_path / "games.jsonl"
    path.write_text(LINES + "\n" + PRETTY)
    assert [line for line, _ in read_records(path)] == [1, 2, 4, 4 + 1 + json.dumps(GAMES[0], indent=2).count("\n")]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (
            b'{"id": "caf\xe9"}',
            r"not UTF-8 at byte 11; if this is a text file, save it as UTF-8",
        ),
        (b'{"id": 1}\n{"id": "caf\xe9"}', "from line 2 on: not UTF-8"),
        ("{}".encode("utf-16-le"), "games.json:1: not valid JSON"),
        (b'{"id": 1}\n{\n"id": 1,\n}', "games.json:3: not valid JSON: .*trailing comma.*, at column 8"),
        (b'{"id": 1}\n{"n": 2, "id": 1, "id": 2}', "from line 2 on, a game has the key 'id' twice"),
        (b'{"id": 1}\n{"id"', "games.json:2: not valid JSON: .*, at its end"),
        (b"[" * 100_000, "games.json:1: the JSON is nested too deeply to be a game record"),
        (b"{}\n[{}, 7]", "games.json:2: a game must be a JSON object"),
        (gzip.compress(LINES.encode() * 99)[:-20], "damaged after line"),
    ],
)
def test_what_cannot_be_read_is_refused_with_its_place_and_cause(tmp_path, content, message):
    with pytest.raises(StorageError, match=message):
        games_of(tmp_path / "games.json", content)


def test_games_before_a_bad_line_are_read(tmp_path):
    path = tmp_path / "games.jsonl"
    path.write_text(LINES + "oops\n" + LINES)
    found = read_records(path)
    assert [next(found)[1], next(found)[1]] == GAMES
    with pytest.raises(StorageError, match=r"games\.jsonl:3: not valid JSON"):
        next(found)


def test_only_what_is_not_one_game_a_line_has_a_size_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(record_file, "WHOLE_BYTES_MAX", len(LINES.encode()) // 2 + 40)
    assert games_of(tmp_path / "games.json", LINES.encode() * 9) == GAMES * 9
    with pytest.raises(
        StorageError, match=r"games\.json:1: a file over .* one game per line; put each game on its own line"
    ):
        games_of(tmp_path / "games.json", PRETTY.encode())


@pytest.mark.parametrize(
    "head",
    [
        {"bd": "hex8", "n": "2", "sw": "1", "L": "4"},
        {"bd": "hex8", "n": 2.0, "sw": 1.0, "L": 4.0},
        {"bd": " Hex8", "n": " 2 ", "sw": True},
    ],
)
def test_numbers_and_names_of_other_programs_mean_the_same(head):
    assert str(parse_header(head).key) == "hex8_2p"
    assert parse_header(head).swap
    assert Game.from_json(head | {"plies": ["p 0,0 1"], "end": {"n": "1", "w": None}}).plies == ["P 0,0 1"]
    position = {
        "s": {"0,0": "12"},
        "m": {"1,0": "2"},
        "c": {},
        "h": ["1", 2.0],
        "e": [0, 0],
        "t": [0, 0],
        "p": "1",
        "f": "rp",
    }
    assert parse_header(head | {"init": position}).start_state == position | {"m": {"1,0": 2}, "h": [1, 2], "p": 1}
    assert extract_plies({"plies": [{"l": ["SP", "NP"], "i": "1"}]}) == ["NP"]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"bd": 8}, "but has bd 8, n 2$"),
        ({"n": 2.5}, "but has bd 'hex8', n 2.5"),
        ({"sw": 2}, "sw 2"),
        ({"init": []}, "init .* must be a JSON object"),
        ({"L": "four"}, "must be an integer"),
        ({"plies": "NP"}, "must be a list"),
        ({"plies": [{"i": 0}]}, "ply 1: must be a ply string"),
        ({"plies": [{"l": ["NP"]}]}, "ply 1: must be a ply string"),
        ({"plies": [{"l": ["NP"], "i": 1}]}, "ply 1: invalid index"),
        ({"sw": 1, "init": {"h": [18, 18], "e": [0, 0], "t": [0, 0]}}, "sw must be 0"),
    ],
)
def test_a_field_of_the_wrong_form_is_named(changes, message):
    with pytest.raises(RulesError, match=message):
        Game.from_json({"bd": "hex8", "n": 2, "plies": []} | changes)


def test_a_missing_file_is_an_error_rather_than_a_file_without_games(tmp_path):
    with pytest.raises(StorageError, match="does not exist"):
        list(read_records(tmp_path / "games.jsonl"))
