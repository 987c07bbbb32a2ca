"""The roster: names, identities, and what a checkpoint says about a net."""

import hashlib
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.players.factory import build_player, load_agent
from ringrift_core.players.names import HEURISTIC_V1_DIGEST

HEX = ConfigKey.parse("hex8_2p")


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


@pytest.mark.parametrize(
    ("text", "name", "sha256", "sims"),
    [
        ("random", "random", digest("random"), None),
        ("greedy", "greedy", digest("greedy"), None),
        ("heuristic", "heuristic-v1", HEURISTIC_V1_DIGEST, None),
        ("heuristic:0", "heuristic-v1:0", HEURISTIC_V1_DIGEST, 0),
        ("heuristic:64", "heuristic-v1:64", HEURISTIC_V1_DIGEST, 64),
        ("random:16", "uniform:16", digest("uniform"), 16),
    ],
)
def test_players_without_a_net_have_a_fixed_identity(text, name, sha256, sims):
    agent = load_agent(text, HEX)
    assert agent.identity.model_dump() == ({"search": 2} if sims else {}) | {
        "name": name,
        "sha256": sha256,
        "sims": sims,
        "version": None,
        "evaluations": None,
    }
    assert agent.player(np.random.default_rng(1)).name == name
    assert build_player(text, HEX, np.random.default_rng(1)).name == name


@pytest.mark.parametrize(("made_of", "expected"), [(123_456, 123_456), ("many", None), (-1, None), (True, None)])
def test_the_identity_of_a_net_is_its_file(made_of, expected, tmp_path: Path):
    path = tmp_path / f"{'n' * 200}.pth"
    head = CheckpointMetadata(version=7, trained_at="2026-01-31T00:00:00+00:00", data={"evaluations": made_of})
    sha256 = save_checkpoint(path, Net(HEX, "nano", version=2), head)
    identity = load_agent(str(path), HEX).identity
    assert (identity.sha256, identity.sims, identity.version) == (sha256, 64, 7)
    assert identity.evaluations == expected
    assert len(identity.name) <= 200
    assert load_agent(str(path), HEX, net_sims=8).identity.sims == 8
    assert load_agent(f"{path}:2", HEX, net_sims=8).identity.sims == 2
    with pytest.raises(StorageError, match="its config_key is 'hex8_2p', but it must be 'square8_2p'"):
        load_agent(str(path), ConfigKey.parse("square8_2p"))


def test_who_is_not_there_is_said():
    with pytest.raises(RulesError, match="unknown player 'nobody'"):
        load_agent("nobody", HEX)
    with pytest.raises(RulesError, match="greedy has no search"):
        load_agent("greedy:4", HEX)
    with pytest.raises(RulesError, match="limited to 100000 simulations"):
        load_agent("heuristic:100001", HEX)
    with pytest.raises(RulesError, match="for a time in seconds, append s"):
        build_player("heuristic:0.5", HEX, np.random.default_rng(1))


def test_a_player_may_have_a_time_per_move_but_no_rating():
    player = build_player("Heuristic : 0.05s", HEX, np.random.default_rng(1))
    assert player.name == "heuristic-v1:0.05s"
    batch = GameBatch.start("hex8_2p", 20)
    chosen = player.choose(batch, np.arange(20))
    assert all(decision in batch.legal([0])[0] for decision in chosen)
    for wrong in ("heuristic:0s", "heuristic:3601s"):
        with pytest.raises(RulesError, match="at most 3600 seconds"):
            build_player(wrong, HEX, np.random.default_rng(1))
    with pytest.raises(RulesError, match="greedy has no search"):
        build_player("greedy:1s", HEX, np.random.default_rng(1))
    with pytest.raises(RulesError, match="depends on the machine"):
        load_agent("heuristic:1s", HEX)
