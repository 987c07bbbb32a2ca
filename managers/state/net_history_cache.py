"""Caches what is computed from all nets of a game.

A learner is replaced whenever games are counted, but it keeps the same tables of nets, reigns and ratings until a net
is trained, tested, promoted or rated. So their identity shows whether a result is still valid.
"""

from collections.abc import Callable, Hashable
from functools import wraps
from typing import Concatenate

from managers.state.records.learners import Learner


def cache_until_nets_change[**Options, ResultT](
    compute: Callable[Concatenate[Learner, Options], ResultT],
) -> Callable[Concatenate[Learner, Options], ResultT]:
    """Keep a function's latest result for each game and each value of its other arguments, which must be few."""
    entries: dict[Hashable, tuple[Learner, ResultT]] = {}

    @wraps(compute)
    def wrapper(learner: Learner, /, *args: Options.args, **kwargs: Options.kwargs) -> ResultT:
        key = (learner.game, args, *kwargs.items())
        entry = entries.get(key)
        if entry is None or not _have_same_nets(entry[0], learner):
            entry = (learner, compute(learner, *args, **kwargs))
            entries[key] = entry
        return entry[1]

    return wrapper


def _have_same_nets(learner: Learner, other: Learner) -> bool:
    return (
        learner.nets is other.nets
        and learner.reigns is other.reigns
        and learner.ladder_ratings is other.ladder_ratings
        and learner.ratings is other.ratings
        and learner.current == other.current
    )
