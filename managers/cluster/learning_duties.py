"""The duties of selfplay, training and evaluation, which learning_watchdog.py monitors."""

from dataclasses import replace

from managers.runtime.condition import ConditionType, Severity
from managers.runtime.duties import DutySpec

SELFPLAY = DutySpec(
    "selfplay",
    ConditionType.SELFPLAY_STALLED,
    "Selfplay of {game}",
    "Run `ringrift jobs` to see what its jobs are waiting for, and `ringrift nodes` to check the machines.",
    Severity.CRITICAL,
    failures_max=1,  # one failure is enough, because a job counts as failed only after all its attempts
    is_cluster_wide=True,
)
TRAINING = replace(SELFPLAY, name="training", condition_type=ConditionType.TRAINING_STALLED, title="Training of {game}")
EVALUATION = replace(
    SELFPLAY, name="evaluation", condition_type=ConditionType.EVALUATION_STALLED, title="Evaluation of {game}"
)
DUTY_OF_JOB = {"selfplay": SELFPLAY, "training": TRAINING, "gauntlet": EVALUATION}
