"""Selects a champion's canary games by the node that played them, so that no guest decides a rollback alone. Pure."""

from collections.abc import Callable, Collection, Iterator, Mapping

from managers.state.records.learners import Learner

GetWithdrawn = Callable[[], Mapping[str, float]]  # guests whose results are no longer used, and since when (unix time)


def exclude_guest_games(learner: Learner, guests: Collection[str]) -> Learner:
    """Return the learner without the canary games that these guests are known to have played."""
    return _drop_games(learner, guests) if guests else learner


def leave_one_guest_out(learner: Learner, is_guest: Callable[[str], bool]) -> Iterator[tuple[str | None, Learner]]:
    """Yield each guest that played canary games, with a learner that has only the games of all other known nodes.

    If no guest is known to have played, yield None with the games of all known nodes.
    """
    nodes = {games.node for games in learner.job_games if games.node is not None}
    guests: list[str | None] = [*sorted(filter(is_guest, nodes))]
    for guest in guests or [None]:
        yield guest, _drop_games(learner, {guest, None})


def _drop_games(learner: Learner, players: Collection[str | None]) -> Learner:
    seen = tuple(blocks for blocks in learner.seen if blocks.node not in players)
    job_games = tuple(games for games in learner.job_games if games.node not in players)
    return learner.model_copy(update={"seen": seen, "job_games": job_games})
