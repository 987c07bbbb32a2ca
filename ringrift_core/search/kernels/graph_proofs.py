"""Applies the turn solver to the nodes of a graph. A node gets more effort as it gets more visits."""

from typing import NamedTuple

from numba import types

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import ARGUMENTS, Table, Words, kernel
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.bitboard import BOARD
from ringrift_core.search.kernels.evaluation_cache import KEY_MULTIPLIER, EvaluationCache
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph
from ringrift_core.search.kernels.tree_arrays import NODES
from ringrift_core.search.kernels.turn_solver import NO_WIN, WIN, SolverArrays, solve_turn
from ringrift_core.search.kernels.winning_decisions import step_within_turn

EFFORT_MAX = 1024  # at the start of a turn; bounds the time of one call to some 50 ms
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


ARGUMENTS["shared"] = types.NamedTuple(
    tuple(ARGUMENTS[name] for name in ("cache", "longs", "solver", "ids", "longs")), CrossSlotArrays
)


@kernel
def quantize_effort(shared: CrossSlotArrays, s: Words, wanted: float) -> int:
    """The solver's effort for a state: 0 or a power of EFFORT_STEP, so that later searches find it in the cache."""
    wanted = min(wanted, EFFORT_MAX) * (1 if s[at.PHASE] == at.PLACEMENT else MID_TURN_FACTOR)
    if shared.solver.tables[BOARD] == 0:
        wanted /= LARGE_BOARD_DIVISOR
    effort = 1
    while effort <= wanted:
        effort *= EFFORT_STEP
    return effort // EFFORT_STEP


@kernel
def try_prove_node_win(g: Table, graph: Graph, shared: CrossSlotArrays, node: int, wanted: float) -> bool:
    """Whether the solver finds a win within the turn; False at once if the node has had that much effort."""
    row = graph.node[node]
    effort = quantize_effort(shared, graph.states[node], wanted)
    if effort <= row[gr.EFFORT]:
        return False
    key = (row[gr.HASH] ^ effort * KEY_MULTIPLIER) & KEY_MASK
    entry = key % len(shared.verdicts)
    if shared.verdicts[entry] >> VERDICT_BITS != key:
        shared.verdicts[entry] = key << VERDICT_BITS | solve_turn(g, graph.states[node], shared.solver, effort)
    verdict = shared.verdicts[entry] ^ key << VERDICT_BITS
    row[gr.EFFORT] = gr.SOLVED if verdict == NO_WIN else effort
    return verdict == WIN


@kernel
def try_prove_root_win(g: Table, graph: Graph, shared: CrossSlotArrays, wanted: float) -> None:
    """If the mover can win within the turn, prove the root, and give an edge to each decision that keeps the win."""
    if not try_prove_node_win(g, graph, shared, ROOT, wanted):
        return
    row = graph.node[ROOT]
    before = graph.states[ROOT]
    s = graph.states[graph.slot[NODES]]
    for choice in range(row[gr.FIRST_CHOICE], row[gr.FIRST_CHOICE] + row[gr.CHOICE_COUNT]):
        if step_within_turn(g, before, s, shared.solver.scratch, shared.legal, graph.ids[choice]) > 0:
            seat = s[at.PLAYER] if solve_turn(g, s, shared.solver, row[gr.EFFORT]) == WIN else 0
        else:
            seat = s[at.WINNER]
        if seat > 0 and s[at.AGENT + seat] - 1 == row[gr.AGENT] and graph.slot[gr.DESCENTS_LEFT] > 0:
            graph.slot[gr.DESCENTS_LEFT] -= 1
            gr.swap_choices(graph, choice, gr.next_unexpanded_choice(graph, ROOT))
            graph.edge[gr.add_edge(graph, ROOT, row[gr.AGENT])][gr.EDGE_VISITS] = 1
            gr.mark_proven_win(graph, ROOT, row[gr.AGENT])
