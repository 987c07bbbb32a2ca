"""StepGraph: runs the steps of a trainer as a CUDA graph, which takes one launch instead of about 800.

A graph repeats the kernels that it has recorded, on the same memory. So its step must not read anything back from the
GPU, and every number that changes from step to step must be in a tensor.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import fields
from functools import cache

import torch
from torch import Tensor

from ringrift_core.errors import CudaError
from ringrift_core.nn.net import NetInputs
from ringrift_core.training.loading.tensors import TrainingTargets

# The process runs at most this many steps ahead of its GPU, because it times its steps and renews its lease by them.
STEPS_AHEAD_MAX = 2

StepFn = Callable[[NetInputs, TrainingTargets], Tensor]


class StepGraph:
    """Records a step when two batches in a row have the same shapes, and replays it while they keep them."""

    def __init__(self, device: torch.device) -> None:
        self._device = device
        self._shapes: list[torch.Size] = []  # of the last batch
        self._recording: StepRecording | None = None

    def reset(self) -> None:
        """Drop the recording and its memory. Later steps are recorded anew."""
        self._shapes = []
        self._recording = None

    def run(self, step: StepFn, inputs: NetInputs, targets: TrainingTargets) -> Tensor:
        """Make one step and return its result. Raises CudaError, without making it, if it cannot be recorded."""
        shapes = [tensor.shape for tensor in list_tensors(inputs, targets)]
        with torch.cuda.device(self._device):
            stream = recording_stream(self._device)
            if shapes == self._shapes:
                self._recording = self._recording or StepRecording(step, inputs, targets, stream)
                return self._recording.replay(inputs, targets)

            # A plain step on the same stream loads the kernels and creates all state that must outlast a replay.
            self._shapes = shapes
            self._recording = None
            stream.wait_stream(torch.cuda.current_stream())
            try:
                with torch.cuda.stream(stream):
                    return step(inputs, targets)
            finally:
                torch.cuda.current_stream().wait_stream(stream)


class StepRecording:
    """A step for batches of one shape."""

    def __init__(self, step: StepFn, inputs: NetInputs, targets: TrainingTargets, stream: torch.cuda.Stream) -> None:
        """Record the step without making it."""
        batch = clone_tensors(inputs), clone_tensors(targets)
        self._batch_tensors = list_tensors(*batch)
        self._graph = torch.cuda.CUDAGraph()
        self._queued_steps = deque[torch.cuda.Event]()
        try:
            # The outer context restores the stream even if the capture fails. Other threads are not restricted.
            with (
                torch.cuda.stream(stream),
                torch.cuda.graph(self._graph, stream=stream, capture_error_mode="thread_local"),
            ):
                self._result = step(*batch)
        except torch.OutOfMemoryError:
            raise
        except RuntimeError as error:
            raise CudaError(str(error)) from error

    def replay(self, inputs: NetInputs, targets: TrainingTargets) -> Tensor:
        """Queue the step for a batch, and return its result."""
        torch._foreach_copy_(self._batch_tensors, list_tensors(inputs, targets))
        self._graph.replay()
        result = self._result.clone()

        finished = torch.cuda.Event(blocking=True)  # type: ignore[no-untyped-call]
        finished.record()
        self._queued_steps.append(finished)
        if len(self._queued_steps) > STEPS_AHEAD_MAX:
            self._queued_steps.popleft().synchronize()
        return result


@cache
def recording_stream(device: torch.device) -> torch.cuda.Stream:
    """The stream on which this process records. There is only one, because cuBLAS keeps memory for each."""
    return torch.cuda.Stream(device)  # type: ignore[no-untyped-call]


def list_tensors(*records: NetInputs | TrainingTargets) -> list[Tensor]:
    """The tensors of some records."""
    return [getattr(record, field.name) for record in records for field in fields(record)]


def clone_tensors[Record: (NetInputs, TrainingTargets)](record: Record) -> Record:
    """Copy a record with its tensors."""
    return type(record)(*(tensor.clone() for tensor in list_tensors(record)))
