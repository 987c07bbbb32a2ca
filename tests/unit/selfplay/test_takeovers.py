"""Games that several nets or jobs have played are audited from where the last one took over."""

import json
from dataclasses import asdict, replace
from itertools import islice

import numpy as np
import pytest

from ringrift_core.audit.cheat_detection import COVERAGE_GAMES, LAST_SAMPLES, CheatingTest, LowCoverageDetector
from ringrift_core.audit.reader import handle_request
from ringrift_core.audit.reader_messages import ShardCheckRequest
from ringrift_core.audit.repeated_searches import SIMS_MAX, count_auditable_samples
from ringrift_core.errors import StorageError
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.shard_io import read_manifest, read_shard, write_shard
from ringrift_core.selfplay.shard_manifest import KEYS, ShardManifest, ShardPlayer
from ringrift_core.selfplay.spool import pack_spool
from ringrift_core.selfplay.unfinished_games import claim_unfinished, write_unfinished
from tests.unit.audit.test_repeated_searches import HEAD, KEY, CheatingPlayer

NET_DIGEST = "ab" * 32  # the heuristic stands in for this net
SETTINGS = SelfplaySettings(sims=2, cheap_sims=1, full_share=0.5)
NET_HEAD = replace(HEAD, players=(ShardPlayer("net", NET_DIGEST),), search=asdict(SETTINGS))


@pytest.fixture(scope="module")
def games():
    """Games in which two very different players alternate every few decisions, by the one that finished them."""
    players, finished = (HeuristicEvaluator(), UniformEvaluator()), ([], [])
    selfplay = Selfplay(KEY, players[:1], SETTINGS, slots=240, seed=1)
    ticks, turn = selfplay.play(iter(range(240))), 0
    while batches := list(islice(ticks, 19)):
        finished[turn].extend(game for batch in batches for game in batch)
        turn = 1 - turn
        selfplay.change([players[turn]])
    return finished


def audit(folder, games, head=NET_HEAD, **limits):
    return handle_request(
        ShardCheckRequest(shard=write_shard(folder, games, head), replay=True, player="heuristic", share=1, **limits)
    )


def test_only_samples_of_the_named_net_are_compared(tmp_path, games):
    result = audit(tmp_path / "true", games[0])
    assert result.compared.rows == sum(
        min(LAST_SAMPLES, game.policy_target_mask[game.takeover :].sum()) for game in games[0]
    )
    assert not CheatingTest().find_violation(result.compared)
    assert CheatingTest().find_violation(
        audit(tmp_path / "all", [replace(game, takeover=0) for game in games[0]]).compared
    )


def test_a_player_that_names_the_wrong_net_is_still_accused(tmp_path, games):
    assert CheatingTest().find_violation(audit(tmp_path, games[1] * 2).compared)


def test_a_sample_has_as_many_positions_as_without_changes_of_net(tmp_path, games):
    assert 9 * LAST_SAMPLES < audit(tmp_path, games[0], games_max=10).compared.rows <= 10 * LAST_SAMPLES


def test_a_built_in_player_cannot_claim_takeovers(tmp_path, games):
    assert set(count_auditable_samples(read_shard(write_shard(tmp_path, games[0][-5:], HEAD)))) == {LAST_SAMPLES}


def test_without_takeovers_only_moves_are_checked(tmp_path, games):
    selfplay = CheatingPlayer(KEY, [HeuristicEvaluator()], SETTINGS, slots=120, seed=1)
    faulty = [game for batch in selfplay.play(iter(range(120))) for game in batch]
    for played in (*games, faulty):
        result = audit(tmp_path, [replace(game, takeover=None) for game in played])
        assert result.auditable == 0
        assert bool(CheatingTest().find_violation(result.compared)) == (played is faulty), result


def test_a_search_that_is_too_long_to_repeat_is_no_fault(tmp_path, games):
    result = audit(tmp_path, games[0][:3], replace(NET_HEAD, search={**NET_HEAD.search, "sims": 2 * SIMS_MAX}))
    assert (result.problem, result.auditable) == ("", 0)


def test_a_job_takes_over_saved_games_where_they_stopped(tmp_path):
    first, second = (Selfplay(KEY, [UniformEvaluator()], SETTINGS, slots=4, seed=seed) for seed in (1, 2))
    list(islice(first.play(iter(range(4))), 40))
    write_unfinished(tmp_path, first.unfinished().columns, NET_HEAD)
    second.resume(claim_unfinished(tmp_path, KEY, [NET_DIGEST], NET_HEAD.created_at.timestamp()))
    takeovers = {game.number: game.takeover for batch in second.play(iter([4])) for game in batch}
    assert takeovers == {game.number: len(game.choices) for game in first.unfinished()} | {4: 0}


def test_packing_keeps_each_takeover_with_its_game(tmp_path, games):
    played = [*games[0][:45:5], replace(games[0][1], takeover=None)]
    for first in range(0, len(played), 3):
        write_shard(tmp_path / "spool", played[first : first + 3], NET_HEAD)
    shards = [read_shard(path) for path in pack_spool(tmp_path / "spool", tmp_path / "out", 0.0)]
    pairs = (zip(shard.columns.numbers, shard.manifest.takeovers or [None], strict=True) for shard in shards)
    assert {pair for part in pairs for pair in part} == {(game.number, game.takeover) for game in played}
    assert len(shards) == 2


@pytest.mark.parametrize("takeovers", [[], [0, 0], [-1], [1 << 70], [True], [0.5], "0"])
def test_invalid_takeovers_are_refused(tmp_path, games, takeovers):
    content = json.loads(read_manifest(write_shard(tmp_path, games[0][:1], NET_HEAD)).to_json())
    assert content.keys() == KEYS
    content["players"][0]["takeovers"] = takeovers
    with pytest.raises(StorageError, match="takeovers"):
        ShardManifest.parse(json.dumps(content).encode())


def test_coverage_is_low_only_while_nearly_all_samples_are_hidden():
    coverage = LowCoverageDetector()
    for auditable in np.random.default_rng(1).random(10_000) < 0.3:  # a new net at every decision
        coverage = coverage.with_games(1, auditable)
        assert not coverage.is_low
    coverage = coverage.with_games(100 * COVERAGE_GAMES, COVERAGE_GAMES)
    assert coverage.is_low
    assert not coverage.with_games(10, 10 * LAST_SAMPLES).is_low
