"""The file of the game that a job plays now, and which recorded games are deleted."""

import os
from itertools import count
from pathlib import Path

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.records.recorded_game import SUFFIX, game_file_path, prune_oldest_games, read_game, write_game
from ringrift_core.records.recorder import GameRecorder
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.search.batched_search import RootSummary
from ringrift_core.storage import TEMP_PREFIX

FOUND = RootSummary([0.4, 0.6], [(7, 0.5, 3), (9, 0.25, 1)])


class Watched:
    """A watch with a clock of its own."""

    def __init__(self, folder: Path) -> None:
        self.now = 0.0
        self.folder = folder
        self.choices: list[int] = []
        self.watch = GameRecorder(folder, 1 << 20, "hex8_2p", "selfplay", lambda: self.now)
        self.watch.players = [SeatInfo(name="net"), SeatInfo(name="other")]

    def live(self) -> list[Path]:
        return sorted((self.folder / "live").glob(f"*{SUFFIX}"))

    def choose(self, choice: int) -> None:
        self.watch.record_search(FOUND)
        self.choices.append(choice)


def test_the_game_that_is_played_is_written_at_most_once_a_second(tmp_path: Path):
    watched = Watched(tmp_path)
    watched.watch.begin([1, 0], watched.choices)
    for _ in range(5):
        watched.choose(7)
    (path,) = watched.live()
    assert read_game(path).choices == ()
    watched.now = 1.0
    watched.choose(9)
    game = read_game(path)
    assert (game.choices, game.end, [it.name for it in game.agents]) == ((7,) * 5, None, ["other", "net"])
    assert (game.findings[3].values, game.findings[3].top[0]) == ((0.4, 0.6), (7, 0.5, 3))


def test_a_game_that_has_ended_is_kept_under_its_name_and_shown_until_the_next_one(tmp_path: Path):
    watched = Watched(tmp_path)
    watched.watch.begin([0, 1], watched.choices)
    watched.choose(7)
    (live,) = watched.live()
    watched.watch.finish_game(winner=2, reason="ring", plies=3)
    kept = read_game(tmp_path / "selfplay" / live.name)
    assert kept == read_game(live)
    assert (kept.end.winner, kept.choices) == (2, (7,))  # type: ignore[union-attr]
    watched.watch.begin([0, 1], [])
    assert watched.live() == [live]
    watched.now = 9.0
    watched.watch.record_search(FOUND)
    (after,) = watched.live()
    assert after != live
    watched.watch.close()
    assert watched.live() == []


def test_the_oldest_games_are_deleted_first(tmp_path: Path):
    paths = [game_file_path(tmp_path, "person", "hex8_2p", f"{number:016x}") for number in range(4)]
    for number, path in enumerate(paths):
        write_game(path, {"any": "thing"})
        os.utime(path, (number, number))
    size = paths[0].stat().st_size
    prune_oldest_games(tmp_path / "person", 2 * size)
    assert [path.exists() for path in paths] == [False, False, True, True]


def test_a_damaged_game_is_an_error_that_names_it(tmp_path: Path):
    path = game_file_path(tmp_path, "person", "hex8_2p", "0" * 16)
    write_game(path, {"config_key": "hex8_2p"})
    with pytest.raises(StorageError, match="not a recorded game"):
        read_game(path)
    path.write_bytes(path.read_bytes()[:20])
    with pytest.raises(StorageError, match=path.name):
        read_game(path)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"agents": [{"name": "a"}]}, "not a recorded game"),
        ({"findings": {0: {"values": [0.2, 0.3, 0.5]}}}, "not a recorded game"),
        ({"end": {"winner": 3, "reason": "ring", "plies": 9}}, "not a recorded game"),
        ({"rules_digest": "f" * 64}, "played under rules ffff"),
    ],
)
def test_a_game_with_other_players_or_rules_is_refused(tmp_path, changes, message):
    fields = {
        "config_key": "hex8_2p",
        "kind": "person",
        "agents": [{"name": "a"}] * 2,
        "choices": [],
        "findings": {},
        "end": None,
    }
    path = tmp_path / f"game{SUFFIX}"
    write_game(path, fields)
    assert read_game(path).end is None
    write_game(path, fields | changes)
    with pytest.raises(StorageError, match=message):
        read_game(path)


def test_a_game_that_cannot_be_written_is_an_error(tmp_path):
    (tmp_path / "taken").mkdir()
    with pytest.raises(StorageError, match="cannot be written"):
        write_game(tmp_path / "taken", {})


def test_pruning_deletes_unfinished_files_but_not_those_of_other_programs(tmp_path):
    for name in ("selfplay.db", f"{TEMP_PREFIX}game", f"game{SUFFIX}"):
        (tmp_path / name).write_text("x")
    prune_oldest_games(tmp_path, 0)
    assert [path.name for path in tmp_path.iterdir()] == ["selfplay.db"]


def test_a_slow_disk_is_written_less_often_and_old_games_make_room(tmp_path):
    recorder = GameRecorder(tmp_path, 0, "hex8_2p", "selfplay", count(0, 2).__next__)
    recorder.players = [SeatInfo(name="net")]
    choices = []
    recorder.begin([0, 0], choices)
    for _ in range(3):
        recorder.record_search(FOUND)
        choices.append(7)
    (live,) = (tmp_path / "live").iterdir()
    assert read_game(live).choices == ()

    recorder.begin([0, 0], [])
    recorder.finish_game(winner=1, reason="ring", plies=3)
    (live,) = (tmp_path / "live").iterdir()
    assert read_game(live).findings == {}
    assert list((tmp_path / "selfplay").iterdir()) == []
