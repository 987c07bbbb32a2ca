"""Nets as PyTorch modules: their files, their inputs, and their evaluation of a position."""

from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import torch

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.game import Board, Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.state_vector import state_length
from ringrift_core.nn.autotune.inference_settings import make_evaluator
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.players.baselines import Player
from ringrift_core.players.names import EXPERTS, NET_SIMS, SIMS_MAX, expert_net_path
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import Positions
from ringrift_core.selfplay.samples import Samples
from ringrift_core.text_normalization import normalize_keyword


@dataclass(frozen=True, slots=True)
class Prediction:
    """A net's output for one position, without search."""

    policy: dict[int, float]  # probability of each legal action id
    win: list[float]  # probability that each seat wins, seat 1 first


def new_net(game: str, size: str = "nano") -> Net:
    """Create a net with random weights. `size` is a name or BLOCKSxCHANNELS."""
    return Net(ConfigKey.parse_typed(game), normalize_keyword(size))


def load_net(path: str | Path, game: str | None = None) -> Net:
    """Load a checkpoint, or the bundled net "expert" or "expert-vN".

    Raises StorageError if the net is invalid or for another game.
    """
    key = None if game is None else ConfigKey.parse_typed(game)
    if isinstance(path, str) and path in EXPERTS:
        if key is None:
            raise InvalidArgumentError(f'each game has its own expert; name one, as in load_net("{path}", "hex8_2p")')
        path = expert_net_path(key, path)
    return load_checkpoint(Path(path).expanduser(), key).net


def save_net(net: torch.nn.Module, path: str | Path) -> str:
    """Write a checkpoint that all commands accept, and return its SHA-256."""
    metadata = CheckpointMetadata(version=0, trained_at=datetime.now(UTC).isoformat(timespec="seconds"))
    return save_checkpoint(Path(path).expanduser(), _unwrap(net), metadata)


def create_player(net: torch.nn.Module, sims: int = NET_SIMS, *, seed: int = 0) -> Player:
    """Create a player that searches with a copy of a net, so that further training does not change it."""
    if not 0 < sims <= SIMS_MAX:
        raise InvalidArgumentError(f"a search needs 1 to {SIMS_MAX} simulations, not {sims}")
    evaluator = make_evaluator(deepcopy(_unwrap(net)), next(net.parameters()).device)
    return SearchPlayer(f"net:{sims}", evaluator, sims, np.random.default_rng(seed))


def encode(net: torch.nn.Module, positions: Samples | GameBatch) -> NetInputs:
    """Encode positions as the argument for `net(...)`, on the net's device.

    Raises InvalidArgumentError for positions of another game.
    """
    net = _unwrap(net)
    board = Board.of(net.key.board_type)
    states = positions.states.copy()  # kernels take writable arrays only
    if states.shape[1] != state_length(board, net.key.players):
        raise InvalidArgumentError(f"this net plays {net.key}, but the positions are from another game")
    legal = positions.legal if isinstance(positions, Samples) else positions.legal()
    arrays = PositionEncoder(board, net.arch.version).encode(
        Positions(board, net.key.players, states, np.arange(len(states)), legal)
    )
    return NetInputs.of(arrays, next(net.parameters()).device)


def evaluate(net: torch.nn.Module, position: Game) -> Prediction:
    """Return the net's policy and win probabilities. Raises RulesError if the game is over."""
    if position.over:
        raise RulesError("the game is over, so there is nothing to evaluate")
    with torch.no_grad():
        outputs = _unwrap(net)(encode(net, GameBatch.of(position)))
    policy = dict(zip(position.legal_decisions(), outputs.logits.softmax(0).tolist(), strict=True))
    win_by_seat = outputs.win[0].softmax(0).roll(position.player - 1)  # the net lists the player to move first
    return Prediction(policy, win_by_seat.tolist())


def _unwrap(module: torch.nn.Module) -> Net:
    """Return a net, or the net inside a wrapper such as `DataParallel` or that of `torch.compile`."""
    nets = [part for part in module.modules() if isinstance(part, Net)]
    if len(nets) != 1:
        raise InvalidArgumentError(f"pass a net or a wrapper of one net; this {type(module).__name__} has {len(nets)}")
    return nets[0]
