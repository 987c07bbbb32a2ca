"""Creates a search of the version that the type of its settings selects."""

from ringrift_core.game.board import Board
from ringrift_core.search.batched_search import BatchedSearch
from ringrift_core.search.gumbel import GumbelSearch
from ringrift_core.search.puct import PuctSearch
from ringrift_core.search.settings import AnySettings, PuctSettings


def create_search(
    board: Board, players: int, slots: int, settings: AnySettings, *, parallel_leaves: bool = False
) -> BatchedSearch:
    """Create a search of up to `slots` games at once. `parallel_leaves` gives larger batches, with equal results."""
    if isinstance(settings, PuctSettings):
        return PuctSearch(board, players, slots, settings, parallel_leaves=parallel_leaves)
    return GumbelSearch(board, players, slots, settings, parallel_leaves=parallel_leaves)
