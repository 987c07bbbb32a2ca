"""NetReloader: lets a selfplay job continue with the next net of its configuration, in the same process.

A node gives the job its net as a symbolic link, and later points the link at the next net. The job polls the link's
target, so this also works for a job on another machine that only shares the node's folders.
"""

import logging
from pathlib import Path
from time import monotonic

from ringrift_core.errors import InvalidArgumentError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.factory import NamedEvaluator, load_evaluator, load_named_checkpoint, name_net_evaluator

RETRY_S = 60.0  # wait before trying again to load a net that has failed

logger = logging.getLogger(__name__)


class NetReloader:
    """Reloads the net when the link `spec.model` changes, if the spec lets other nets continue its games."""

    def __init__(self, spec: SelfplaySpec, key: ConfigKey) -> None:
        self._key = key
        self._device = spec.device
        follows_link = spec.unfinished is not None and not spec.deterministic and Path(spec.model).is_symlink()
        self._link = Path(spec.model) if follows_link else None
        self.model = spec.model  # the name or path of the model that is playing
        self.model = self._read_link_target()
        self._failed_model = ""  # the latest net that could not be loaded
        self._retry_at = 0.0

    def reload_if_changed(self, current: NamedEvaluator) -> NamedEvaluator | None:
        """Load and return the link's new net. Return None if it has not changed or cannot be loaded.

        The new net may reuse the evaluator of `current`.
        """
        model = self._read_link_target()
        if model == self.model or (model == self._failed_model and monotonic() < self._retry_at):
            return None
        try:
            evaluator = load_next_net(current, model, self._key, self._device)
        except (RulesError, StorageError) as error:
            if model != self._failed_model:
                logger.warning("the next net cannot be loaded, so %s keeps playing: %s", current.name, error)
            self._failed_model = model
            self._retry_at = monotonic() + RETRY_S
            return None
        self.model = model
        self._failed_model = ""
        return evaluator

    def _read_link_target(self) -> str:
        """Return the link's target, or the current model if there is no link."""
        try:
            return self.model if self._link is None else str(self._link.parent / self._link.readlink())
        except OSError:  # the node has removed the folder of the job, which it is about to end
            return self.model


def load_next_net(current: NamedEvaluator, model: str, key: ConfigKey, device: str) -> NamedEvaluator:
    """Load the net at `model` to replace `current`. Raises RulesError or StorageError if that fails.

    A net of the same size reuses the evaluator, with its tuned settings and compiled trunk. For another size, the old
    net's GPU memory is released first.
    """
    import torch  # noqa: PLC0415 - takes seconds to import

    from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator  # noqa: PLC0415
    from ringrift_core.nn.net_evaluator import NetEvaluator  # noqa: PLC0415

    checkpoint = load_named_checkpoint(model, key)
    evaluator = current.evaluator
    if not isinstance(evaluator, NetEvaluator):
        raise InvalidArgumentError(f"cannot switch to {model}: the current player {current.name} is not a net")
    try:
        if evaluator.net.arch != checkpoint.net.arch:
            evaluator.release_gpu_memory()
            return load_evaluator(model, key, device=device)
        load_net_into_evaluator(evaluator, checkpoint.net)
    except torch.OutOfMemoryError as error:
        raise StorageError(f"the GPU has too little free memory for {model}") from error
    return name_net_evaluator(model, checkpoint, evaluator, current.batch)
