"""What the ledger stores about the proof at one provider, and the messages between renter and machine."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from managers.rental.typed_replace import replace
from managers.state.records.base import Name, StateRecord, Text, Time


class ProofStep(StrEnum):
    """The steps of a proof, in the order in which they normally finish."""

    JOIN = "join"
    GPU = "gpu"
    TRAINING = "training"
    GAUNTLET = "gauntlet"
    SHUTDOWN = "shutdown"


JOB_STEPS = frozenset({ProofStep.TRAINING, ProofStep.GAUNTLET})  # one machine runs a tiny job for each of these


class StepOutcome(StrEnum):
    """How a step ended."""

    PASSED = "passed"
    SKIPPED = "skipped"  # the step does not apply to these machines, and does not hold up the proof
    FAILED = "failed"


class StepResult(StateRecord):
    """The result of a step, for the whole proof or for one machine."""

    step: ProofStep
    outcome: StepOutcome
    detail: Text


class MachineCheckRequest(StateRecord):
    """A step of the proof that a rented machine carries out."""

    step: Literal["gpu", "training", "gauntlet", "shutdown"]


class MachineCheckResponse(StateRecord):
    """The result of the step, or null while it is running."""

    result: StepResult | None = None


class ProviderProof(StateRecord):
    """The progress of the proof at one provider."""

    results: tuple[StepResult, ...] = ()  # finished steps
    machine_results: dict[str, StepResult] = Field(default_factory=dict)  # the latest result of each machine, by name
    first_joined_at: Time | None = None
    polled_at: Time = 0.0  # the latest poll at which the provider had a machine
    waited_s: Annotated[float, Field(ge=0)] = 0.0  # how long machines have run since the proof last advanced
    shutdown_machine: Name | None = None  # the machine that is to shut itself down; the renter does not destroy it
    is_shutdown_requested: bool = False
    call_error: Text = ""  # why the latest request to a machine got no response
    is_stop_scheduled: bool = False  # `shutdown_machine` may not shut itself down, so its provider is to stop it

    @property
    def failure(self) -> StepResult | None:
        """The step that failed, if any did."""
        return next((result for result in self.results if result.outcome is StepOutcome.FAILED), None)

    @property
    def pending_steps(self) -> list[ProofStep]:
        """The steps that still have to finish. There are none after a failure."""
        finished_steps = {result.step for result in self.results}
        return [] if self.failure else [step for step in ProofStep if step not in finished_steps]

    @property
    def has_passed(self) -> bool:
        """Whether all steps have finished and none has failed."""
        return not self.pending_steps and self.failure is None

    def with_result(self, result: StepResult) -> "ProviderProof":
        """Return a copy in which a step has finished."""
        return replace(self, results=(*self.results, result), waited_s=0.0, shutdown_machine=None, call_error="")

    def with_machine_result(self, machine: str, result: StepResult) -> "ProviderProof":
        """Return a copy with the latest result of a machine."""
        return replace(self, machine_results={**self.machine_results, machine: result})


def passed(step: ProofStep, detail: str) -> StepResult:
    """Build the result of a step that has passed."""
    return StepResult(step=step, outcome=StepOutcome.PASSED, detail=detail)


def skipped(step: ProofStep, detail: str) -> StepResult:
    """Build the result of a step that does not apply."""
    return StepResult(step=step, outcome=StepOutcome.SKIPPED, detail=detail)


def failed(step: ProofStep, detail: str) -> StepResult:
    """Build the result of a step that has failed."""
    return StepResult(step=step, outcome=StepOutcome.FAILED, detail=detail)
