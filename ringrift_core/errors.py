"""The exception tree, by cause.

RingriftError
    RulesError        the caller asked for what the rules or the action table do not allow
    StorageError      a file is missing, damaged or of another format
        UnreadableError   a read has failed, though the file may be intact (storage.py)
    TrainingError     a training run cannot continue, though its files are sound
        DivergedError     its loss is no longer finite
    InvariantError    a bug in RingRift: something that must never happen did
"""


class RingriftError(Exception):
    """Base class of all errors whose message is written for the user."""


class RulesError(RingriftError):
    """The caller asked for something that the rules or the action table do not allow."""


class StorageError(RingriftError):
    """A file is missing, damaged or of another format."""


class TrainingError(RingriftError):
    """A training run cannot continue, although its files are sound."""


class DivergedError(TrainingError):
    """The loss or the weights of a training run are no longer finite."""


class InvariantError(RingriftError):
    """A bug in RingRift: something that must never happen did."""
