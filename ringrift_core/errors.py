"""The exception tree, by who is at fault.

RingriftError
    RulesError        the caller broke a rule of the game; also the base of the next four
        InvalidArgumentError   the caller passed a value that is invalid
        PreconditionError      the request is valid, but the present state does not allow it
        InvalidPeerDataError   another node sent something invalid
        MissingProgramError    this machine lacks a program
    StorageError      a file is missing, damaged or of another format
        UnreadableError   a read has failed, though the file may be intact (storage.py)
    TrainingError     a training run cannot continue, though its files are sound
        DivergedError     its loss is no longer finite
    CudaError         our kernels cannot be compiled for a GPU, or do not run correctly on it
    InvariantError    a bug in RingRift: something that must never happen did
"""


class RingriftError(Exception):
    """Base class of all errors whose message is written for the user."""


class RulesError(RingriftError):
    """The rules or the action table do not allow a request; also the base class of other refusals."""


class InvalidArgumentError(RulesError):
    """The caller passed a value that is malformed, out of range or unknown."""


class PreconditionError(RulesError):
    """The request is valid, but the present state does not allow it."""


class InvalidPeerDataError(RulesError):
    """Another node sent something invalid."""


class MissingProgramError(RulesError):
    """A program that the request needs is not installed on this machine."""


class StorageError(RingriftError):
    """A file is missing, damaged or of another format. `problem` is the message without the path before it."""

    def __init__(self, problem: str = "", *, path: object = None) -> None:
        super().__init__(problem if path is None else f"{path}: {problem}")
        self.problem = problem


class TrainingError(RingriftError):
    """A training run cannot continue, although its files are sound."""


class DivergedError(TrainingError):
    """The loss or the weights of a training run are no longer finite."""


class CudaError(RingriftError):
    """Our kernels cannot be compiled for a GPU, or do not run correctly on it."""


class InvariantError(RingriftError):
    """A bug in RingRift: something that must never happen did."""
