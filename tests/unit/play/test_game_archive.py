"""Which games are listed, and live games that go on while somebody looks."""

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.play import game_archive as shelf_module
from ringrift_core.play.game_archive import LIVE_TIMEOUT_S, GameArchive, GameFolders, MissingGameError
from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.play.schemas import GameRow, format_cursor, paginate_games, parse_cursor
from ringrift_core.records.recorded_game import GAME_FORMAT, LIVE, game_file_path, write_game
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.selfplay import shard_merge
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_io import read_shard, write_shard
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from tests.support.builders.played_games import played_games, shard_metadata
from tests.unit.evaluation.gate.stored_gauntlets import short_gauntlet, short_match
from tests.unit.evaluation.match_fixtures import stored_match

STEM = "0123456789abcdef"


def shelf_in(folder: Path, now: float = 0.0) -> GameArchive:
    names = (folder / name for name in ("games", "results", "shards", "fetched"))
    return GameArchive(GameFolders("n1", *names), lambda: now)


def form(game: PlayedGame, choices: int | None = None, **changes: object) -> dict[str, object]:
    ending = game.ending
    end = {"winner": ending.winner, "reason": ending.reason, "plies": ending.plies}
    return {
        "form": GAME_FORMAT,
        "config_key": "hex8_2p",
        "kind": "selfplay",
        "agents": [{"name": "a"}, {"name": "b"}],
        "choices": game.choices[:choices].tolist(),
        "findings": {},
        "end": None if choices is not None else end,
        **changes,
    }


def test_a_live_game_goes_on_and_keeps_its_id_when_it_is_recorded(tmp_path: Path):
    shelf, (game,) = shelf_in(tmp_path), played_games("hex8_2p", 1)
    live = game_file_path(tmp_path / "games", LIVE, "hex8_2p", STEM)
    seen = 0
    for choices in (5, 9, len(game.choices) - 1):
        write_game(live, form(game, choices))
        head, tape = shelf.replay_game(f"{STEM}~n1")
        assert (head.winner, head.turns) == (None, tape.game.turn)
        assert len(tape.plies) > seen
        seen = len(tape.plies)
        assert shelf.list_live_games()[0].plies == seen
    write_game(game_file_path(tmp_path / "games", "selfplay", "hex8_2p", STEM), form(game))
    live.unlink()
    head, tape = shelf.replay_game(f"{STEM}~n1")
    assert (len(tape.plies), head.reason) == (game.ending.plies, game.ending.reason)
    assert tape.game.hash() == game.ending.hash
    assert shelf.list_live_games() == ()


def test_the_surprise_of_a_game_is_how_far_behind_its_winner_was(tmp_path: Path):
    shelf, games = shelf_in(tmp_path), played_games("hex8_2p", 3)
    end = {"winner": 2, "reason": "ring", "plies": 99}
    for number, chances in enumerate(([0.5, 0.08, 1.0], [0.5, 0.97], [])):
        findings = {at: {"values": [1 - it, it]} for at, it in enumerate(chances)}
        path = game_file_path(tmp_path / "games", "gauntlet", "hex8_2p", f"{number:016x}")
        write_game(path, form(games[0], kind="gauntlet", findings=findings, end=end))
    write_shard(tmp_path / "shards" / "hex8_2p", games, shard_metadata())

    def surprises(**wanted: object) -> list[int | None]:
        return [it.surprise for it in sorted(shelf.list_games(GamesQuery(**wanted)).games, key=lambda it: it.id)]

    assert surprises(kind="gauntlet") == [92, 50, None]
    assert surprises(kind="gauntlet", surprise_min=92) == [92]
    lowest = [it.root_values[:, it.ending.winner - 1].min() for it in games]
    assert surprises(kind="selfplay") == pytest.approx([100 - 100 * it for it in lowest], abs=0.6)


def test_a_live_game_that_ends_while_it_is_read_is_listed_or_left_out(tmp_path: Path, monkeypatch):
    shelf, (game,) = shelf_in(tmp_path), played_games("hex8_2p", 1)
    live = game_file_path(tmp_path / "games", LIVE, "hex8_2p", STEM)
    write_game(live, form(game, 5))
    read = shelf_module.read_game

    def read_the_last_time(path: Path):
        found = read(path)
        path.unlink()
        return found

    monkeypatch.setattr(shelf_module, "read_game", read_the_last_time)
    assert [it.id for it in shelf.list_live_games()] == [f"{STEM}~n1"]
    assert shelf.list_live_games() == ()


def test_a_shard_that_is_deleted_while_somebody_opens_a_game_of_it_is_missing(tmp_path: Path, monkeypatch):
    manifest = write_shard(tmp_path / "shards" / "hex8_2p", played_games("hex8_2p", 1), shard_metadata())
    read = shelf_module.read_shard

    def read_the_last_time(path: Path):
        found = read(path)
        for it in path.parent.iterdir():
            it.unlink()
        return found

    monkeypatch.setattr(shelf_module, "read_shard", read_the_last_time)
    shelf = shelf_in(tmp_path)
    assert shelf.replay_game(f"{manifest.stem}.0")[0].id == f"{manifest.stem}.0"
    with pytest.raises(StorageError):
        shelf.replay_game(f"{manifest.stem}.0")


def test_the_live_game_of_a_killed_job_is_deleted(tmp_path: Path):
    (game,) = played_games("hex8_2p", 1)
    live = game_file_path(tmp_path / "games", LIVE, "hex8_2p", STEM)
    write_game(live, form(game, 5))
    written = live.stat().st_mtime
    assert len(shelf_in(tmp_path, written + LIVE_TIMEOUT_S - 1).list_live_games()) == 1
    assert shelf_in(tmp_path, written + LIVE_TIMEOUT_S + 1).list_live_games() == ()
    assert not live.exists()


def test_games_with_search_data_are_listed_in_place_of_shards_unless_all_games_of_a_net_are_asked_for(tmp_path: Path):
    games = played_games("hex8_2p", 20)
    write_shard(tmp_path / "shards" / "hex8_2p", games, shard_metadata())
    shelf = shelf_in(tmp_path)
    assert len(shelf.list_games(GamesQuery()).games) == 8
    write_game(game_file_path(tmp_path / "games", "selfplay", "hex8_2p", STEM), form(games[0]))
    assert [it.id for it in shelf.list_games(GamesQuery()).games] == [f"{STEM}~n1"]
    assert shelf.list_games(GamesQuery(game="square8_2p")).games == ()
    with_net = sum(1 in game.players for game in games)
    assert len(shelf.list_games(GamesQuery(model="ab" * 8)).games) == with_net


@pytest.mark.parametrize(
    ("label", "name"),
    [(f"{'ab' * 32} v14:64", "v14"), ("heuristic-v1:16", "heuristic-v1"), ("mine v2", "mine v2"), ("greedy", "greedy")],
)
def test_people_see_the_short_name_of_a_player(label: str, name: str):
    assert SeatInfo(name=label).name == name


def test_a_search_through_many_files_goes_on_at_the_next_page(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(shelf_module, "FILES_READ_MAX", 3)
    for number, game in enumerate(played_games("hex8_2p", 8)):
        path = game_file_path(tmp_path / "games", "person", "hex8_2p", f"{number:016x}")
        write_game(
            path, form(game, kind="person", agents=[{"name": "a", "sha256": f"{number % 2}" * 64}, {"name": "b"}])
        )
        os.utime(path, (number, number))
    shelf, after, ids = shelf_in(tmp_path), None, []
    pages = 0
    while pages == 0 or after is not None:
        page = shelf.list_games(GamesQuery(model="0" * 8, after=after, limit=2))
        ids += [int(it.id[:16], 16) for it in page.games]
        after, pages = None if page.next is None else parse_cursor(page.next), pages + 1
    assert ids == [6, 4, 2, 0]
    assert pages < 6


def test_pages_of_several_nodes_leave_nothing_out():
    def row(at: float, node: str) -> GameRow:
        seats = (SeatInfo(name="a"), SeatInfo(name="b"))
        return GameRow(
            id=f"{at:016.0f}~{node}", game="hex8_2p", kind="person", node=node, at=at, seats=seats, winner=1,
            reason="ring", turns=1, searched=False, plies=9,
        )  # fmt: skip

    busy, idle = [row(9, "a"), row(8, "a")], [row(5, "b")]
    page = paginate_games(busy + idle, format_cursor(7, ""), 10)  # node a has read its files down to 7 only
    assert ([it.at for it in page.games], page.next) == ([9, 8], format_cursor(7, ""))
    assert [it.at for it in paginate_games(busy + idle, "", 10).games] == [9, 8, 5]


def test_a_game_that_does_not_replay_is_an_error(tmp_path: Path):
    first, second = played_games("hex8_2p", 2)
    path = game_file_path(tmp_path / "games", "selfplay", "hex8_2p", STEM)
    write_game(path, form(first, end=form(second)["end"]))
    with pytest.raises(StorageError, match="does not end as recorded"):
        shelf_in(tmp_path).replay_game(f"{STEM}~n1")
    write_game(path, {**form(first), "choices": [1, 1, 1]})
    with pytest.raises(StorageError):
        shelf_in(tmp_path).replay_game(f"{STEM}~n1")
    with pytest.raises(MissingGameError):
        shelf_in(tmp_path).replay_game(f"{STEM}~n2")


def test_a_game_is_found_by_its_old_id_after_its_shard_was_merged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(shard_merge, "PARTS_MAX", 3)
    monkeypatch.setattr(shard_merge, "PARTS_MIN", 2)
    games, folder = played_games("hex8_2p", 8), tmp_path / "shards" / "hex8_2p"
    paths = [write_shard(folder, games[2 * it : 2 * it + 2], shard_metadata(seed=it)) for it in range(4)]
    shelf = shelf_in(tmp_path)
    ends = {
        f"{path.stem}.{number}": shelf.replay_game(f"{path.stem}.{number}")[1].game.hash()
        for path in paths
        for number in (0, 1)
    }
    (merged,) = shard_merge.merge_folder(folder, datetime(2027, 1, 1, tzinfo=UTC))
    for part in read_shard(merged).manifest.parts:
        (folder / f"{part.stem}.npz").unlink()
        (folder / f"{part.stem}.json").unlink()
    assert {game: shelf.replay_game(game)[1].game.hash() for game in ends} == ends


def test_the_games_of_a_match_are_listed_and_replayed_with_rotated_seats(tmp_path):
    match = stored_match("hex8_3p", 1)
    stem = write_match(tmp_path / "results" / "hex8_3p", match).stem
    archive = shelf_in(tmp_path)
    rows = archive.list_games(GamesQuery()).games
    assert [[seat.name for seat in row.seats].index("greedy") for row in rows] == [0, 2, 1]
    recording = archive.get_recording(f"{stem}.1")
    assert (recording.winner, len(recording.plies)) == (rows[1].winner, match.games[1].plies)
    with pytest.raises(MissingGameError):
        archive.replay_game(f"{stem}.3")


def test_a_game_of_a_merged_shard_keeps_its_players_and_win_chances(tmp_path, monkeypatch):
    monkeypatch.setattr(shard_merge, "PARTS_MAX", 2)
    monkeypatch.setattr(shard_merge, "PARTS_MIN", 2)
    folder = tmp_path / "fetched" / "hex8_2p"
    header = shard_metadata(players=(ShardPlayer("net v7", "a" * 64),) * 2, search={"sims": 32, "search_version": 2})
    games = {write_shard(folder, [game], header).stem: game for game in played_games("hex8_2p", 3)}
    (merged,) = shard_merge.merge_folder(folder, datetime(2027, 1, 1, tzinfo=UTC))
    stem = read_shard(merged).manifest.parts[-1].stem
    for path in folder.glob(f"{stem}.*"):
        path.unlink()

    archive = shelf_in(tmp_path)
    metadata, replay = archive.replay_game(f"{stem}.0")
    assert {(seat.version, seat.sims, seat.search) for seat in metadata.seats} == {(7, 32, 2)}
    assert replay.game.hash() == games[stem].ending.hash
    chances = [choice.findings.values[0] for choice in replay.choices if choice.findings]
    assert chances == pytest.approx(games[stem].root_values[:, 0], abs=0.01)
    with pytest.raises(MissingGameError):
        archive.replay_game(f"{merged.stem}.2")


def write_listed_games(folder, times):
    fields = {"config_key": "hex8_2p", "kind": "person", "agents": [{"name": "a"}] * 2, "choices": [], "findings": {}}
    for number, modified_at in enumerate(times):
        path = game_file_path(folder / "games", "person", "hex8_2p", f"{number:016x}")
        write_game(path, fields | {"end": {"winner": 1, "reason": "ring", "plies": 0}})
        os.utime(path, (modified_at, modified_at))


@pytest.mark.parametrize(("cached_max", "lengths"), [(9, [2, 4]), (0, [2, 2])])
def test_a_page_reads_a_limited_number_of_files_besides_the_cached_ones(tmp_path, monkeypatch, cached_max, lengths):
    monkeypatch.setattr(shelf_module, "FILES_READ_MAX", 2)
    monkeypatch.setattr(shelf_module, "CACHED_FILES_MAX", cached_max)
    write_listed_games(tmp_path, range(5))
    archive = shelf_in(tmp_path)
    assert [len(archive.list_games(GamesQuery()).games) for _ in range(2)] == lengths


def test_games_of_the_same_second_are_paged_by_their_ids(tmp_path):
    write_listed_games(tmp_path, [7] * 3)
    assert [row.id for row in shelf_in(tmp_path).list_games(GamesQuery(limit=1)).games] == [f"{0:016x}~n1"]


def test_only_a_resigned_game_may_have_a_winner_before_its_end(tmp_path):
    write_listed_games(tmp_path, [7])
    with pytest.raises(StorageError, match="does not end as recorded"):
        shelf_in(tmp_path).replay_game(f"{0:016x}~n1")


def test_the_games_of_a_gauntlet_leave_out_the_nets_other_matches(tmp_path):
    results = tmp_path / "results" / "hex8_2p"
    gauntlet = short_gauntlet()
    write_gauntlet(results, gauntlet)
    write_match(results, short_match())
    write_match(results, stored_match("hex8_2p", 2))
    query = GamesQuery(model=gauntlet.candidate.sha256)
    everything = shelf_in(tmp_path).list_games(query)
    assert (len(everything.games), everything.configs) == (6, ("hex8_2p",))
    listed = shelf_in(tmp_path).list_games(query._replace(gate=True)).games
    assert [row.id for row in listed] == [f"{gauntlet.rows[0].match}.{number}" for number in range(2)]
