"""NetReloader: lets a selfplay job continue with the next net of its configuration, in the same process.

A node gives the job its net as a symbolic link, and later points the link at the next net. The job polls the link's
target, so this also works for a job on another machine that only shares the node's folders.
"""

import logging
from dataclasses import replace
from pathlib import Path
from time import monotonic

from ringrift_core.errors import InvalidArgumentError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.factory import NamedEvaluator, load_evaluator

RETRY_S = 60.0  # after a net that could not be loaded, until the next attempt

logger = logging.getLogger(__name__)


class NetReloader:
    """Follows the link at the `model` of a spec, if it is one and other nets may continue the job's games."""

    def __init__(self, spec: SelfplaySpec, key: ConfigKey) -> None:
        self._key = key
        self._device = spec.device
        follows = spec.unfinished is not None and not spec.deterministic and Path(spec.model).is_symlink()
        self._link = Path(spec.model) if follows else None
        self.model = spec.model  # that plays now: a name or path, as in the spec
        self.model = self._read_link_target()
        self._failed_model = ""  # the latest net that could not be loaded
        self._retry_at = 0.0

    def reload_if_changed(self, current: NamedEvaluator) -> NamedEvaluator | None:
        """The next net, if there is one that can be loaded; it may have taken over the evaluator of `current`."""
        model = self._read_link_target()
        if model == self.model or (model == self._failed_model and monotonic() < self._retry_at):
            return None
        try:
            evaluator = load_next_net(current, model, self._key, self._device)
        except (RulesError, StorageError) as error:
            if model != self._failed_model:
                logger.warning("the next net cannot be loaded, so %s keeps playing: %s", current.name, error)
            self._failed_model, self._retry_at = model, monotonic() + RETRY_S
            return None
        self.model = model
        self._failed_model = ""
        return evaluator

    def _read_link_target(self) -> str:
        """Where the link points; the net that is playing now if the link is missing."""
        try:
            return self.model if self._link is None else str(self._link.parent / self._link.readlink())
        except OSError:  # the node has removed the folder of the job, which it is about to end
            return self.model


def load_next_net(current: NamedEvaluator, model: str, key: ConfigKey, device: str) -> NamedEvaluator:
    """Load the net at `model` in place of that of `current`; RulesError or StorageError if that fails.

    A net of the same size takes over the evaluator, with what was measured for it and a trunk that was compiled for it.
    For another size, the old net's GPU memory is released first.
    """
    import torch  # noqa: PLC0415 - takes seconds to import

    from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator  # noqa: PLC0415
    from ringrift_core.nn.net_evaluator import NetEvaluator  # noqa: PLC0415

    loaded = load_evaluator(model, key, device="cpu", deterministic=True)  # so nothing is measured
    before = current.evaluator
    after = loaded.evaluator
    if not isinstance(before, NetEvaluator) or not isinstance(after, NetEvaluator):
        raise InvalidArgumentError(f"cannot switch nets: {model} or the current player {current.name} is not a net")
    try:
        if before.net.arch != after.net.arch:
            before.release_gpu_memory()
            return load_evaluator(model, key, device=device)
        load_net_into_evaluator(before, after.net)
    except torch.OutOfMemoryError as error:
        raise StorageError(f"the GPU has too little free memory for {model}") from error
    return replace(loaded, evaluator=before, batch=current.batch)
