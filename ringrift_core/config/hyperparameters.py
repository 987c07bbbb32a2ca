"""Hyperparameters: the settings of `training` that the loop passes to each training run under the same name.

The settings, the task in the replicated state, the job's spec and the trainer's settings all inherit these fields.
Add a new one at the end, with the arguments that `optional_field` in managers/state/records/base.py gives a field.
At its default it is then left out of the state and of `run.json`, so that runs which began without it can continue.
"""

from typing import Any

from pydantic import BaseModel, ConfigDict, Field

PASSES_LIMIT = 1000


class Hyperparameters(BaseModel):
    """How a net is trained. The order of the fields is part of the stored state."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    learning_rate: float = Field(default=2e-3, gt=0, le=1, description="peak learning rate")
    weight_decay: float = Field(default=1e-4, ge=0, le=1, description="weight decay")
    root_share: float = Field(
        default=0.05,
        ge=0,
        le=1,
        description=(
            "weight of a position's own search value in its value target; the rest comes from the target of the "
            "next decision"
        ),
    )
    ownership_weight: float = Field(default=0.3, ge=0, le=100, description="weight of the ownership loss")
    score_weight: float = Field(default=0.3, ge=0, le=100, description="weight of the score loss")
    passes: float = Field(
        default=4.0, gt=0, le=PASSES_LIMIT, description="average number of times a position may be used in training"
    )
    max_age_hours: float = Field(
        default=48.0, ge=0, le=1e6, description="train only if the newest shard is at most this old; 0: no limit"
    )

    @property
    def hyperparameters(self) -> dict[str, Any]:
        """The fields above by name, for the constructor of another record."""
        return {name: getattr(self, name) for name in Hyperparameters.model_fields}
