"""The selfplay loop: takes a slot's evaluation, and plays on until the slot needs something else.

puct_games.py and gumbel_games.py each make an entry of it, with the four steps of their search.
"""

from collections.abc import Callable
from typing import Any

from numba import types
from numba.extending import intrinsic

from ringrift_core.game.rules.jit import COMPILED, Table, kernel
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels import game_steps
from ringrift_core.selfplay.slots.kernels.game_arrays import GameSlots
from ringrift_core.selfplay.slots.kernels.random_draws import draw_search_seed

# ---- what a search returns if it has no leaf ----
SEARCH_OVER = -1
OUT_OF_STEPS = -2


def define_fence(_typing: object) -> tuple[object, object]:
    """Define a memory fence: other threads and devices see all writes before it sooner than any after it."""

    def emit(context: Any, builder: Any, _signature: object, _values: object) -> object:  # noqa: ANN401 - numba has no types
        builder.fence("acq_rel")
        return context.get_dummy_value()

    return types.none(), emit


memory_fence: Callable[[], None] = intrinsic(define_fence) if COMPILED else lambda: None


def define_game_loop[Search](
    begin: Callable[[GameSlots, Search, int, int, int], None],
    run: Callable[[Table, GameSlots, Search, int], int],
    feed: Callable[[GameSlots, Search, int], None],
    read: Callable[[GameSlots, Search, int], tuple[float, int, int, int]],
) -> Callable[[Table, GameSlots, Search, int], None]:
    """Return the kernel that advances the game of one slot, given these kernels of a search.

    * `begin(games, search, slot, seed, evaluator)` starts a search of the game's position.
    * `run(geometry, games, search, slot)` returns the row of the next leaf, and leaves its legal ids in `games`.
    * `feed(games, search, slot)` applies the evaluation in `games` to that leaf.
    * `read(games, search, slot)` appends the target to the record, and returns the rest of the result.
    """

    @kernel
    def play_until_blocked(geometry: Table, games: GameSlots, search: Search, slot: int) -> int:
        header = games.header[slot]
        if header[ga.STAGE] == ga.NEW_GAME:
            game_steps.start_game(games, slot)
        elif header[ga.STAGE] == ga.AT_LEAF:
            if not game_steps.is_evaluation_finite(games, slot):
                header[ga.STAGE] = ga.BEFORE_SEARCH
                return ga.NOT_FINITE
            feed(games, search, slot)
            header[ga.STAGE] = ga.IN_SEARCH

        # A call may end one search and begin the next.
        for _ in range(2):
            if header[ga.STAGE] == ga.BEFORE_SEARCH:
                status = game_steps.play_until_search(geometry, games, slot)
                if status != ga.READY:
                    return status
                game_steps.choose_searcher(games, slot)
                seed = draw_search_seed(header[ga.SEED], header[ga.CHOICE_COUNT])
                begin(games, search, slot, seed, games.settings[ga.FIRST_EVALUATOR] + header[ga.SEARCHER])
                header[ga.STAGE] = ga.IN_SEARCH

            leaf = run(geometry, games, search, slot)
            if leaf == OUT_OF_STEPS:
                return ga.READY
            if leaf != SEARCH_OVER:
                games.leaves[slot] = leaf
                header[ga.STAGE] = ga.AT_LEAF
                return ga.WAITING + header[ga.SEARCHER]

            game_steps.play_search_result(geometry, games, slot, read(games, search, slot))
            header[ga.STAGE] = ga.BEFORE_SEARCH
            if slot == games.settings[ga.WATCHED_SLOT]:
                return ga.DECIDED
        return ga.READY

    @kernel
    def advance_game(geometry: Table, games: GameSlots, search: Search, slot: int) -> None:
        status = play_until_blocked(geometry, games, search, slot)
        memory_fence()  # the runner uses a slot as soon as it sees its status, while other slots are still running
        games.status[slot] = status

    return advance_game
