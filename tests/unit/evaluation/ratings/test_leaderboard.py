"""Leaderboards of folders of stored matches."""

import json
from pathlib import Path

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import StoredMatch, write_match
from ringrift_core.evaluation.ratings.leaderboard import (
    build_leaderboard,
    format_leaderboard,
    leaderboard_to_json,
    tally_match_files,
)
from ringrift_core.evaluation.ratings.outcomes import GameTally, tally_one_config
from ringrift_core.game.config_key import ConfigKey
from tests.unit.evaluation.simulated_matches import HEURISTIC, net, stored


def write(folder: Path, *matches: StoredMatch) -> list[Path]:
    return [write_match(folder, match) for match in matches]


def read_tally_of(*matches: StoredMatch) -> GameTally:
    return tally_one_config(matches, ConfigKey("hex8", 2))


def test_everybody_who_played_stands_in_the_table_best_first(tmp_path: Path):
    write(
        tmp_path,
        stored([net(1, version=1), HEURISTIC], [0] * 6 + [1] * 4),
        stored([net(2, version=2), HEURISTIC], [0] * 3 + [1] * 7),
    )
    form = leaderboard_to_json(build_leaderboard(tally_match_files([tmp_path])))
    agents = form["agents"]
    assert isinstance(agents, list)
    assert [(row["rank"], row["name"], row["games"], row["wins"]) for row in agents] == [
        (1, "net v1", 10, 6),
        (2, "heuristic-v1", 20, 11),
        (3, "net v2", 10, 3),
    ]
    assert (agents[1]["elo"], agents[1]["margin"], agents[1]["sims"]) == (1200.0, 0.0, None)
    assert (form["game"], form["games"], form["matches"], form["anchored"]) == ("hex8_2p", 20, 2, True)
    json.loads(json.dumps(form))


def test_a_table_holds_one_configuration(tmp_path: Path):
    write(tmp_path, stored([net(1), HEURISTIC], [0, 0]), stored([net(1), HEURISTIC], [1, 1], "square8_2p"))
    for key, wins in (("hex8_2p", 2), ("square8_2p", 0)):
        assert tally_match_files([tmp_path], ConfigKey.parse(key)).wins_by_agent()[net(1).id] == wins
    with pytest.raises(StorageError, match="matches of hex8_2p, square8_2p; choose one with --game"):
        tally_match_files([tmp_path])
    with pytest.raises(StorageError, match="no stored matches of hexagonal_4p, only of hex8_2p, square8_2p"):
        tally_match_files([tmp_path], ConfigKey("hexagonal", 4))


def test_folders_and_files_are_read_and_a_copy_counts_once(tmp_path: Path):
    (path,) = write(tmp_path / "a", stored([net(1), HEURISTIC], [0, 1]))
    assert tally_match_files([tmp_path / "a", path]).games == 2


def test_an_empty_or_missing_folder_is_an_error(tmp_path: Path):
    with pytest.raises(StorageError, match="no stored matches; play some"):
        tally_match_files([tmp_path])
    with pytest.raises(StorageError, match="nowhere: this file does not exist"):
        tally_match_files([tmp_path / "nowhere"])


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (b'"plies":1', b'"plies":2', "damaged or renamed"),
        (b'"games"', b'"gamez"', "not a valid match: games"),
    ],
)
def test_a_damaged_match_is_named(tmp_path: Path, old, new, reason):
    good, bad = write(tmp_path, stored([net(1), HEURISTIC], [0, 1]), stored([net(2), HEURISTIC], [0, 1]))
    bad.write_bytes(bad.read_bytes().replace(old, new, 1))
    with pytest.raises(StorageError, match=f"{bad.name}: .*{reason}"):
        tally_match_files([tmp_path])
    assert tally_match_files([good]).games == 2


def test_matches_of_other_rules_are_refused(tmp_path: Path):
    (path,) = write(tmp_path, stored([net(1), HEURISTIC], [0, 1]).model_copy(update={"rules_digest": "0" * 64}))
    with pytest.raises(StorageError, match=f"{path.name}: played under rules 0000"):
        tally_match_files([tmp_path])


def test_the_text_says_what_it_does_not_know():
    tally = read_tally_of(
        stored([net(1), HEURISTIC], [0] * 30),
        stored([net(2), net(3)], [0, 1]),
    )
    text = format_leaderboard(build_leaderboard(tally))
    lines = text.splitlines()
    assert "heuristic-v1 has 1200 Elo" in lines[0]
    assert [line for line in lines if "net v1" in line and line.endswith("one-sided")]
    assert [line for line in lines if "net v3" in line and line.endswith("unconnected")]
    assert "this group won all or lost all its games" in text
    assert "fit the results" not in text, "too few games to tell"
    without = format_leaderboard(build_leaderboard(read_tally_of(stored([net(2), net(3)], [0, 1]))))
    assert "the mean rating is 1200 Elo" in without


def test_the_text_names_the_agents_whose_games_do_not_fit():
    a, b, c = net(1), net(2), net(3)
    ring = [stored([one, two], [0] * 90 + [1] * 10) for one, two in ((a, b), (b, c), (c, a))]
    text = format_leaderboard(build_leaderboard(read_tally_of(*ring)))
    assert "the ratings fit the results poorly, especially those of net v" in text
    assert "C beats A: 1 clear" in text


def test_names_cannot_command_a_terminal():
    agent = net(1).model_copy(update={"name": "a\x1b[2J\nb"})
    text = format_leaderboard(build_leaderboard(read_tally_of(stored([agent, HEURISTIC], [0, 1]))))
    assert "\x1b" not in text
    assert "a?[2J?b" in text
