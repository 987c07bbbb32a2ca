"""Applies the turn solver to the nodes of a graph. A node gets more effort as it gets more visits."""

from typing import NamedTuple

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel, register_named_tuple
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.bitboard import BOARD
from ringrift_core.search.kernels.evaluation_cache import KEY_MULTIPLIER, EvaluationCache
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph
from ringrift_core.search.kernels.tree_arrays import NODES
from ringrift_core.search.kernels.turn_solver import NO_WIN, WIN, SolverArrays, solve_turn
from ringrift_core.search.kernels.winning_decisions import step_within_turn

EFFORT_MAX = 1024  # largest effort at the start of a turn; bounds the time of one call to some 50 ms
EFFORT_STEP = 4  # a node is solved again only with this many times the effort
MID_TURN_FACTOR = 16  # later in a turn there are far fewer stacks to try
LARGE_BOARD_DIVISOR = 64  # the full rules are slow, and few turns there can end the game
VERDICT_BITS = 2
KEY_MASK = (1 << 60) - 1


class CrossSlotArrays(NamedTuple):
    """What all slots of a search share."""

    cache: EvaluationCache
    verdicts: Words  # int64 [entries] a direct-mapped cache of the solver: position and effort, then the verdict
    solver: SolverArrays
    legal: Words  # uint16 [actions] scratch
    counters: Words  # int64 [tree.COUNTERS]


register_named_tuple(
    "shared", CrossSlotArrays, cache="cache", verdicts="longs", solver="solver", legal="ids", counters="longs"
)


@kernel
def quantize_effort(shared: CrossSlotArrays, state: Words, requested_effort: float) -> int:
    """Scale a requested effort to the state, and round it down to 0 or a power of EFFORT_STEP.

    The rounding lets later searches find the verdict in the cache.
    """
    requested_effort = min(requested_effort, EFFORT_MAX) * (1 if state[at.PHASE] == at.PLACEMENT else MID_TURN_FACTOR)
    if shared.solver.tables[BOARD] == 0:
        requested_effort /= LARGE_BOARD_DIVISOR
    effort = 1
    while effort <= requested_effort:
        effort *= EFFORT_STEP
    return effort // EFFORT_STEP


@kernel
def try_prove_node_win(
    geometry: Table, graph: Graph, shared: CrossSlotArrays, node: int, requested_effort: float
) -> bool:
    """Return whether the solver finds a win within the turn. A node is never solved twice with the same effort."""
    row = graph.node[node]
    effort = quantize_effort(shared, graph.states[node], requested_effort)
    if effort <= row[gr.EFFORT]:
        return False

    # The key includes the effort, so a cached verdict is exactly what the solver would return.
    key = (row[gr.HASH] ^ effort * KEY_MULTIPLIER) & KEY_MASK
    entry = key % len(shared.verdicts)
    if shared.verdicts[entry] >> VERDICT_BITS != key:
        shared.verdicts[entry] = key << VERDICT_BITS | solve_turn(geometry, graph.states[node], shared.solver, effort)
    verdict = shared.verdicts[entry] ^ key << VERDICT_BITS

    row[gr.EFFORT] = gr.SOLVED if verdict == NO_WIN else effort
    return verdict == WIN


@kernel
def try_prove_root_win(geometry: Table, graph: Graph, shared: CrossSlotArrays, requested_effort: float) -> None:
    """If the mover can win within the turn, prove the root, and give an edge to each decision that keeps the win."""
    if not try_prove_node_win(geometry, graph, shared, ROOT, requested_effort):
        return

    # The solver does not say which decisions win, so solve the position after each one.
    row = graph.node[ROOT]
    root_state = graph.states[ROOT]
    state = graph.states[graph.slot[NODES]]  # a spare node
    for choice in range(row[gr.FIRST_CHOICE], row[gr.FIRST_CHOICE] + row[gr.CHOICE_COUNT]):
        if step_within_turn(geometry, root_state, state, shared.solver.scratch, shared.legal, graph.ids[choice]) > 0:
            winning_seat = state[at.PLAYER] if solve_turn(geometry, state, shared.solver, row[gr.EFFORT]) == WIN else 0
        else:
            winning_seat = state[at.WINNER]
        is_win = winning_seat > 0 and state[at.AGENT + winning_seat] - 1 == row[gr.AGENT]
        if is_win and graph.slot[gr.DESCENTS_LEFT] > 0:
            graph.slot[gr.DESCENTS_LEFT] -= 1
            gr.swap_choices(graph, choice, gr.next_unexpanded_choice(graph, ROOT))
            edge = gr.add_edge(graph, ROOT, row[gr.AGENT])
            graph.edge[edge][gr.EDGE_VISITS] = 1
            gr.mark_proven_win(graph, ROOT, row[gr.AGENT])
