"""The selfplay loop with search version 2."""

from ringrift_core.game.rules.jit import Table, Words, entry, kernel
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels import tree_arrays
from ringrift_core.search.kernels.graph_arrays import AllSlotGraphs, Graph, PuctParameters
from ringrift_core.search.kernels.graph_leaves import feed_graph_node
from ringrift_core.search.kernels.graph_proofs import CrossSlotArrays
from ringrift_core.search.kernels.graph_results import read_graph_result
from ringrift_core.search.kernels.graph_simulations import run_until_cache_miss
from ringrift_core.search.kernels.turn_solver import SolverArrays
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels.game_arrays import GameSlots
from ringrift_core.selfplay.slots.kernels.game_loop import OUT_OF_STEPS, SEARCH_OVER, define_game_loop
from ringrift_core.selfplay.slots.kernels.workspaces import get_cache_part, get_part

SlotSearch = tuple[Graph, CrossSlotArrays, PuctParameters]


@kernel
def get_graph_workspace(shared: CrossSlotArrays, legal: Words, slot: int, workspaces: int) -> CrossSlotArrays:
    """The workspace of a slot, in which the search lists legal ids into `legal`."""
    solver = SolverArrays(
        shared.solver.tables,
        get_part(shared.solver.frames, slot, workspaces),
        get_part(shared.solver.path, slot, workspaces),
        get_part(shared.solver.lists, slot, workspaces),
        get_part(shared.solver.untried, slot, workspaces),
        get_part(shared.solver.scratch, slot, workspaces),
    )
    cache = get_cache_part(shared.cache, slot, workspaces)
    verdicts = get_part(shared.verdicts, slot, workspaces)
    return CrossSlotArrays(cache, verdicts, solver, legal, get_part(shared.counters, slot, workspaces))


@kernel
def begin_graph_search(games: GameSlots, search: SlotSearch, slot: int, seed: int, evaluator: int) -> None:
    """Start a search of the game's position."""
    graph, _, _ = search
    for i in range(len(graph.slot)):
        graph.slot[i] = games.initial_searches[games.header[slot][ga.IS_FULL]][i]
    graph.slot[gr.SEED] = seed
    graph.slot[tree_arrays.EVALUATOR] = evaluator
    for i in range(len(games.start)):
        graph.states[gr.ROOT][i] = games.states[slot][i]


@kernel
def run_graph_search(geometry: Table, games: GameSlots, search: SlotSearch, slot: int) -> int:
    """Search up to the next leaf, and return its row."""
    graph, shared, params = search
    run_until_cache_miss(geometry, graph, shared, params, games.settings[ga.STEPS])
    if graph.slot[tree_arrays.WAITING] == 0:
        return SEARCH_OVER if graph.slot[gr.IS_FINISHED] == 1 else OUT_OF_STEPS
    leaf = graph.slot[tree_arrays.NODES] - 1
    games.legal_counts[slot] = graph.node[leaf][gr.CHOICE_COUNT]
    return slot * len(graph.node) + leaf


@kernel
def feed_graph_search(games: GameSlots, search: SlotSearch, slot: int) -> None:
    """Apply the evaluation of the leaf."""
    graph, shared, params = search
    logits = games.logits[slot][: games.legal_counts[slot]]
    feed_graph_node(graph, shared.cache, params, graph.slot[tree_arrays.NODES] - 1, logits, games.values[slot])


@kernel
def read_graph_search(games: GameSlots, search: SlotSearch, slot: int) -> tuple[float, int, int, int]:
    """Read the result of the finished search."""
    graph, _, params = search
    first = games.header[slot][ga.ENTRY_COUNT]
    target = games.targets[slot][first : first + games.header[slot][ga.ROOT_COUNT]]
    return read_graph_result(graph, params, target, games.visits[slot], games.values[slot])


advance_puct_game = define_game_loop(begin_graph_search, run_graph_search, feed_graph_search, read_graph_search)


@entry("int int longs g games graphs shared parameters")
def advance_puct_games(
    first: int,
    last: int,
    slots: Words,
    geometry: Table,
    games: GameSlots,
    graphs: AllSlotGraphs,
    shared: CrossSlotArrays,
    params: PuctParameters,
) -> None:
    """Advance the games in slots[first:last]."""
    for i in range(first, last):
        slot = slots[i]
        workspace = get_graph_workspace(shared, games.legal[slot], slot, games.settings[ga.WORKSPACES])
        advance_puct_game(geometry, games, (gr.get_slot_graph(graphs, slot), workspace, params), slot)
