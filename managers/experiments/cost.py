"""Estimates how long a trial takes on one GPU or core, before any has been timed."""

from collections.abc import Sequence
from dataclasses import dataclass

from managers.deciders.learning.pace import CPU_COST_PER_S, LearningSpeed
from managers.report.first_guess import NET_GAME, scale_to_board
from managers.state.tasks import TrainingTask
from ringrift_core.nn.net_size import inference_cost

CPU_START_S, GPU_START_S = 5.0, 30.0  # to start a process, or a run in it
DECISIONS = (63.0, NET_GAME[1])  # searched per game, and the power of the number of cells with which they grow
SEARCH_S = 2e-5  # per simulation, without the net
# Multiplications of a net's forward pass per second. Those of a GPU are assumed, not measured.
CPU_PLAY_PER_S, GPU_PLAY_PER_S, GPU_TRAIN_PER_S = 5e10, 1e13, 3e12
GPU_SAMPLES_PER_S_MAX = 20_000  # small nets wait for their loaders


@dataclass(frozen=True, slots=True)
class TrialCostModel:
    """The speed of one slot; `speed` is that of the loop's own runs with a net of `loop_size`."""

    game: str
    on_gpu: bool
    speed: LearningSpeed | None
    loop_size: str

    @property
    def startup_s(self) -> float:
        """Seconds before a process or a run works at full speed."""
        return GPU_START_S if self.on_gpu else CPU_START_S

    def decision_s(self, size: str | None, effort: float) -> float:
        """Seconds per decision with a net, or none; `effort` is simulations if it is an int, else seconds."""
        if not isinstance(effort, int):
            return effort
        net_s = (
            0.0
            if size is None
            else inference_cost(self.game, size) / (GPU_PLAY_PER_S if self.on_gpu else CPU_PLAY_PER_S)
        )
        return (1 + effort) * (SEARCH_S + net_s)

    def block_s(self, decisions_s: Sequence[float], players: int) -> float:
        """Seconds for all variants to play one opening in every seat; the base is the first of `decisions_s`."""
        base_s, *variants_s = decisions_s
        return scale_to_board(self.game, DECISIONS) * sum(own_s + (players - 1) * base_s for own_s in variants_s)

    def training_s(self, run: TrainingTask, size: str) -> float:
        """Seconds for one training run."""
        cost = inference_cost(self.game, size)
        if self.speed is not None and self.speed.on_gpu == self.on_gpu:
            samples_per_s = (
                self.speed.samples_per_s / self.speed.speedup * inference_cost(self.game, self.loop_size) / cost
            )
        else:
            samples_per_s = min(GPU_SAMPLES_PER_S_MAX, (GPU_TRAIN_PER_S if self.on_gpu else CPU_COST_PER_S) / cost)
        return self.startup_s + run.steps * run.batch / samples_per_s


def format_cost(seconds: float, unit: str) -> str:
    """Slot time for people, such as "2.5 GPU-hours"."""
    return f"{seconds / 60:.1f} {unit}-minutes" if seconds < 3600 else f"{seconds / 3600:,.1f} {unit}-hours"
