"""The selfplay loop with search version 1."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, entry, kernel
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels.tree_arrays import Tree
from ringrift_core.search.kernels.tree_results import read_tree_result
from ringrift_core.search.kernels.tree_simulations import feed_tree_leaf, mark_leaf_waiting, run_to_leaf
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels.game_arrays import GameSlots
from ringrift_core.selfplay.slots.kernels.game_loop import OUT_OF_STEPS, SEARCH_OVER, define_game_loop
from ringrift_core.selfplay.slots.kernels.workspaces import get_cache_part, get_part


@kernel
def with_tree_workspace(trees: Tree, slot: int, workspaces: int) -> Tree:
    """The trees of all slots, with the workspace of one."""
    return Tree(
        trees.states,
        trees.slot,
        trees.node,
        trees.stat,
        trees.keys,
        trees.rest,
        trees.choice_ids,
        trees.choice_scores,
        trees.root_ids,
        trees.root_priors,
        trees.schedule,
        trees.table,
        trees.seeds,
        get_part(trees.counters, slot, workspaces),
        get_part(trees.logits, slot, workspaces),
        get_part(trees.priors, slot, workspaces),
        get_part(trees.scores, slot, workspaces),
        get_cache_part(trees.cache, slot, workspaces),
        trees.nodes,
        trees.choices,
        trees.kept_max,
        trees.leaves_max,
        trees.visit_weight,
        trees.value_weight,
    )


@kernel
def begin_tree_search(games: GameSlots, trees: Tree, slot: int, seed: int, evaluator: int) -> None:
    """Start a search of the game's position."""
    for i in range(tree.SLOT_COLUMNS):
        trees.slot[slot][i] = games.initial_searches[games.header[slot][ga.IS_FULL]][i]
    trees.seeds[slot] = seed
    trees.slot[slot][tree.EVALUATOR] = evaluator
    root_state = trees.states[tree.root_index(trees, slot)]
    for i in range(len(root_state)):
        root_state[i] = games.states[slot][i]


@kernel
def run_tree_search(geometry: Table, games: GameSlots, trees: Tree, slot: int) -> int:
    """Search up to the next leaf, and return its row."""
    leaf = run_to_leaf(geometry, trees, slot, games.scratch[slot], games.legal[slot], games.settings[ga.STEPS])
    if leaf == at.NONE:
        return SEARCH_OVER if trees.slot[slot][tree.DONE] >= trees.slot[slot][tree.BUDGET] else OUT_OF_STEPS
    mark_leaf_waiting(trees, slot, leaf)
    games.legal_counts[slot] = trees.node[leaf][tree.COUNT]
    return leaf


@kernel
def feed_tree_search(games: GameSlots, trees: Tree, slot: int) -> None:
    """Apply the evaluation of the leaf."""
    feed_tree_leaf(trees, slot, games.leaves[slot], games.legal[slot], games.logits[slot], 0, games.values[slot])


@kernel
def read_tree_search(games: GameSlots, trees: Tree, slot: int) -> tuple[float, int, int, int]:
    """Read the result of the finished search."""
    target = games.targets[slot][games.header[slot][ga.ENTRY_COUNT] :]
    return read_tree_result(trees, slot, target, games.visits[slot], games.values[slot])


advance_gumbel_game = define_game_loop(begin_tree_search, run_tree_search, feed_tree_search, read_tree_search)


@entry("int int longs g games tree")
def advance_gumbel_games(first: int, last: int, slots: Words, geometry: Table, games: GameSlots, trees: Tree) -> None:
    """Advance the games in slots[first:last]."""
    for i in range(first, last):
        slot = slots[i]
        advance_gumbel_game(geometry, games, with_tree_workspace(trees, slot, games.settings[ga.WORKSPACES]), slot)
