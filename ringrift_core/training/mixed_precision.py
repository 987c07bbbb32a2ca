"""MixedPrecision: autocast for training, with loss scaling in fp16; bf16 has the range of fp32 and needs none.

A batch whose gradients overflow is repeated with half the scale, so every step counts. Ranks decide on their averaged
gradients, and therefore keep the same scale.
"""

import logging
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import Any, cast

import torch
from torch import Tensor, nn

from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.training.muon_optimiser import Muon

SCALE_MIN = 1.0  # if unscaled gradients overflow too, the net itself is beyond the range of fp16
SCALE_MAX = 2.0**64  # the largest scale accepted from a saved state

logger = logging.getLogger(__name__)


class MixedPrecision:
    """The precision of a trainer's forward and backward passes; weights and optimiser stay in fp32."""

    def __init__(self, device: torch.device, dtype: torch.dtype) -> None:
        self.dtype = dtype
        self._device = device
        self._scaler = torch.amp.GradScaler(device.type) if dtype == torch.float16 else None

    def autocast(self) -> AbstractContextManager[object]:
        """The context for a forward pass."""
        return nullcontext() if self.dtype == torch.float32 else torch.autocast(self._device.type, self.dtype)

    def backward(self, loss: Tensor) -> None:
        """Add the gradients of a loss."""
        scaled_loss = loss if self._scaler is None else self._scaler.scale(loss)
        scaled_loss.backward()  # type: ignore[no-untyped-call]

    def step_unless_overflow(self, optimiser: Muon, parameters: Iterable[Tensor], norm_max: float) -> bool:
        """Clip the gradients and update the weights. Return False if they overflowed and must be computed again."""
        if self._scaler is None:
            nn.utils.clip_grad_norm_(parameters, norm_max)
            optimiser.step()
            return True

        torch_optimiser = cast("torch.optim.Optimizer", optimiser)  # the scaler uses only `param_groups` and `step`
        self._scaler.unscale_(torch_optimiser)
        nn.utils.clip_grad_norm_(parameters, norm_max)
        scale = self._scaler.get_scale()
        self._scaler.step(torch_optimiser)
        self._scaler.update()
        next_scale = self._scaler.get_scale()  # lower only after a skipped step

        if next_scale < SCALE_MIN:
            extra = ComputeFallback.PRECISION.log_extra
            logger.warning("this net overflows in fp16: training continues in fp32", extra=extra)
            self.dtype = torch.float32
            self._scaler = None
        return next_scale >= scale

    def scaler_state(self) -> dict[str, Any]:
        """Return the loss scale as entries for a trainer's state. The result is empty without loss scaling."""
        return {} if self._scaler is None else {"scaler": self._scaler.state_dict()}

    def load_scaler_state(self, state: Mapping[str, Any]) -> None:
        """Restore the loss scale from a trainer's state, if both that state and this run use fp16.

        An invalid scale raises ValueError, whatever the precision of this run.
        """
        match state.get("scaler"):
            case None:
                pass
            case {"scale": float(scale), "_growth_tracker": int(steps)} if (
                SCALE_MIN <= scale <= SCALE_MAX and 0 <= steps < torch.iinfo(torch.int32).max
            ):
                if self._scaler is not None:
                    self._scaler.load_state_dict(self._scaler.state_dict() | {"scale": scale, "_growth_tracker": steps})
            case _:
                raise ValueError("its loss scale is invalid")
