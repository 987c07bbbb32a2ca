"""Judges: the evaluators of a worker: one champion for each game, the expert and the heuristic."""

from pathlib import Path

import numpy as np

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.checkpoint import parse_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.tuning import choose_device, make_evaluator, random_positions
from ringrift_core.players.levels import CHAMPION
from ringrift_core.players.roster import NamedEvaluator, judge_of
from ringrift_core.serving.orders import MoveOrder
from ringrift_core.serving.records import ServedPlayer

TRIAL_POSITIONS = 16


class Judges:
    """Loads evaluators when they are first needed. Nets run in fp32: measuring other ways would hold up requests."""

    def __init__(self, device: str) -> None:
        """StorageError if this machine has no such device."""
        self._device = choose_device(device)
        self._loaded: dict[tuple[ConfigKey, str], NamedEvaluator] = {}  # by game and name in orders
        self._tried(Net(ConfigKey("hex8", 2), "nano"), "")  # loads the kernels of nets before the first request

    def of(self, order: MoveOrder) -> NamedEvaluator:
        """The evaluator for an order; StorageError if its champion is not the one that was loaded last."""
        key, name = order.form.key, order.evaluator
        judge = self._loaded.get((key, name))
        if name == CHAMPION and (judge is None or judge.sha256 != order.player.sha256):
            raise StorageError(f"cannot load the champion of {key}; see the server log for details")
        if judge is None:
            judge = self._loaded[key, name] = judge_of(name, key, device=str(self._device), deterministic=True)
        return judge

    def load_champion(self, key: ConfigKey, path: Path, content: bytes) -> ServedPlayer:
        """Replace the champion of a game; running searches keep the old one. StorageError if the net is unusable."""
        checkpoint = parse_checkpoint(path, content, key)
        self._loaded[key, CHAMPION] = self._tried(checkpoint.net, checkpoint.sha256)
        head = checkpoint.head
        return ServedPlayer(name=CHAMPION, sha256=checkpoint.sha256, version=head.version, elo=head.elo)

    def _tried(self, net: Net, sha256: str) -> NamedEvaluator:
        evaluator = make_evaluator(net, self._device, deterministic=True)
        found = evaluator.evaluate(random_positions(net, TRIAL_POSITIONS))
        if not (np.isfinite(found.logits).all() and np.isfinite(found.values).all()):
            raise StorageError(f"the net for {net.key} is broken: its outputs are not finite")
        return NamedEvaluator(CHAMPION, sha256, evaluator, evaluator.batch)
