"""EvaluatorCache: the evaluators of a worker: one champion for each game, the expert and the heuristic."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune import inference_settings
from ringrift_core.nn.autotune.inference_settings import choose_device
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.formats.checkpoint import parse_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator, all_finite
from ringrift_core.players.difficulty_levels import CHAMPION
from ringrift_core.players.factory import NamedEvaluator, load_move_evaluator
from ringrift_core.serving.move_request import ResolvedMoveRequest
from ringrift_core.serving.schemas import ServedPlayer

TRIAL_POSITIONS = 16  # random positions on which a new net is checked for finite outputs

InUse = Callable[[NetEvaluator], bool]  # whether a search still needs an evaluator


class EvaluatorCache:
    """Loads evaluators when they are first needed."""

    def __init__(self, device: str, worker_index: int = 0) -> None:
        """Select the worker's device. Raises StorageError if it does not exist.

        Unless `device` names a GPU, workers are assigned to the GPUs round-robin.
        """
        self._device = choose_device(device)
        if self._device.type == "cuda":
            if self._device.index is None:
                self._device = choose_device(f"cuda:{worker_index % cuda_devices.gpu_count()}")
            cuda_devices.set_current_gpu(self._device)
        self._retired: list[NetEvaluator] = []  # evaluators of earlier champions, kept until their searches end
        self._loaded: dict[tuple[ConfigKey, str], NamedEvaluator] = {}  # by game and evaluator name
        self._create_evaluator(Net(ConfigKey("hex8", 2), "nano"))  # loads kernels before the first request

    def get_for_move(self, spec: ResolvedMoveRequest) -> NamedEvaluator:
        """Return the evaluator for a move request. Raises StorageError as `get` does."""
        return self.get(spec.form.key, spec.evaluator, spec.player.sha256)

    def get(self, key: ConfigKey, name: str, champion_sha256: str | None = None) -> NamedEvaluator:
        """Return an evaluator by name. Raises StorageError for a champion other than the one loaded last."""
        entry = self._loaded.get((key, name))
        if name == CHAMPION and (entry is None or entry.sha256 != champion_sha256):
            raise StorageError(f"cannot load the champion of {key}; see the server log for details")
        if entry is None:
            entry = self._loaded[key, name] = load_move_evaluator(name, key, str(self._device))
        return entry

    def load_champion(self, key: ConfigKey, path: Path, content: bytes, in_use: InUse = lambda _: True) -> ServedPlayer:
        """Replace the champion of a game. Raises StorageError if the net is unusable.

        Running searches keep the old champion. Its evaluator is reused if it has the same size and is not in use.
        """
        checkpoint = parse_checkpoint(path, content, key)
        previous = self._loaded.get((key, CHAMPION))
        old_evaluator = (
            previous.evaluator if previous is not None and isinstance(previous.evaluator, NetEvaluator) else None
        )
        if old_evaluator is not None and old_evaluator.net.arch == checkpoint.net.arch and not in_use(old_evaluator):
            evaluator = old_evaluator
            _swap_net_or_restore(evaluator, checkpoint.net)
        else:
            evaluator = self._create_evaluator(checkpoint.net)
            if old_evaluator is not None:
                self._retired.append(old_evaluator)

        self._loaded[key, CHAMPION] = NamedEvaluator(CHAMPION, checkpoint.sha256, evaluator, evaluator.batch)
        header = checkpoint.head
        return ServedPlayer(name=CHAMPION, sha256=checkpoint.sha256, version=header.version, old_scale_elo=header.elo)

    def free_old_champions(self, in_use: InUse) -> None:
        """Free the GPU memory of earlier champions whose searches have ended."""
        retired = self._retired
        self._retired = []
        for evaluator in retired:
            if in_use(evaluator):
                self._retired.append(evaluator)
            else:
                evaluator.release_gpu_memory()

    def _create_evaluator(self, net: Net) -> NetEvaluator:
        evaluator = inference_settings.make_evaluator(net, self._device, deterministic=True)
        _require_finite_outputs(evaluator)
        inference_settings.use_move_precision(evaluator)
        return evaluator


def _swap_net_or_restore(evaluator: NetEvaluator, net: Net) -> None:
    """Load a net into an evaluator; after any error the evaluator has its previous weights."""
    with ExitStack() as rollback:
        rollback.callback(inference_settings.load_net_into_evaluator, evaluator, evaluator.net)
        inference_settings.load_net_into_evaluator(evaluator, net)
        _require_finite_outputs(evaluator)
        rollback.pop_all()


def _require_finite_outputs(evaluator: NetEvaluator) -> None:
    evaluation = evaluator.evaluate(inference_settings.random_positions(evaluator.net, TRIAL_POSITIONS))
    if not all_finite(evaluation.logits, evaluation.values):
        raise StorageError(f"the net for {evaluator.net.key} is broken: its outputs are not finite")
