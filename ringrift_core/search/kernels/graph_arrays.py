"""The search graph of one slot of search version 2, and its nodes and edges. Kernels import this module as `gr`.

A node is a state with a real choice, and all paths to it share it. The first nodes stand for "agent i has won", so the
end of a game, or a position that the turn solver decides at once, takes an edge only. A node lists its legal decisions
as *choices*, which get edges in the order of their priors. Values are win probabilities by agent; agents count from 0.
"""

from collections.abc import Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import ARGUMENTS, Rows, Words, kernel, register_named_tuple
from ringrift_core.search.kernels import tree_arrays
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, CHOICES, NODES, FloatRows, Floats

ROOT = AGENTS_MAX  # the root follows the nodes that stand for the winners

# ---- columns of `slot`, after those of tree_arrays.py ----
EDGES = tree_arrays.SLOT_COLUMNS  # edges in use
NODE_LIMIT = EDGES + 1  # limits that depend on the budget alone, so that the size of the arrays changes no result
CHOICE_LIMIT = EDGES + 2
DESCENTS_LEFT = EDGES + 3  # bounds the search, since descents that add no node cost no simulation
DEPTH = EDGES + 4  # edges in `path`
SEED = EDGES + 5
IS_FINISHED = EDGES + 6
SLOT_COLUMNS = EDGES + 7
# ---- columns of `node` ----
HASH = 0
TURN = 1  # part of a node's identity, so the graph has no cycles
AGENT = 2  # who decides
FIRST_CHOICE = 3
CHOICE_COUNT = 4
EDGE_COUNT = 5  # the first EDGE_COUNT choices have edges, and the best remaining choice comes next
LAST_EDGE = 6  # head of the list of the node's edges, which PREVIOUS links
VISITS = 7  # 1 for the node's evaluation, plus the visits of its edges
WINNER = 8  # the agent that is proven to win, or NONE
EFFORT = 9  # the solver's largest effort so far, or SOLVED if it has proven that this turn has no win
PREFETCHED = 10  # the latest choice whose position was prefetched
NODE_COLUMNS = 11
SOLVED = 1 << 40
# ---- columns of `stat`, one for each agent ----
VALUE = 0  # the evaluator's value
MEAN = AGENTS_MAX  # the value after search
STAT_COLUMNS = 2 * AGENTS_MAX
# ---- columns of `edge` ----
PARENT = 0
CHILD = 1
CHOICE = 2
EDGE_VISITS = 3
PREVIOUS = 4  # the previous edge of the same parent, or NONE
EDGE_COLUMNS = 5


class PuctParameters(NamedTuple):
    """The fields of PuctSettings that kernels read."""

    c_puct: float
    fpu_reduction: float
    policy_temperature: float
    root_width: float
    lcb_weight: float
    solver_effort: float
    early_stop: float
    target_weight: float


class Graph(NamedTuple):
    """The arrays of one slot."""

    slot: Words  # int32 [SLOT_COLUMNS]
    states: Rows  # int16 [nodes, words]
    node: Rows  # int64 [nodes, NODE_COLUMNS]
    stat: FloatRows  # float32 [nodes, STAT_COLUMNS]
    edge: Rows  # int32 [edges, EDGE_COLUMNS]
    # `ids` and `priors` begin with the root's legal ids in ascending order, and the evaluator's unchanged policy.
    ids: Words  # uint16 [choices]
    priors: Floats  # float32 [choices]
    table: Words  # int32 [2 * nodes] the nodes by hash, with linear probing; 0: empty
    path: Words  # int32 [nodes] the edges of the current descent


class AllSlotGraphs(NamedTuple):
    """The arrays of `Graph` for all slots, with the slot as their first axis."""

    slot: Rows
    states: Sequence[Rows]
    node: Sequence[Rows]
    stat: Sequence[FloatRows]
    edge: Sequence[Rows]
    ids: Rows
    priors: FloatRows
    table: Rows
    path: Rows


ARGUMENTS["parameters"] = types.NamedUniTuple(types.float64, len(PuctParameters._fields), PuctParameters)
register_named_tuple(
    "graphs",
    AllSlotGraphs,
    slot="ints_rows",
    states="states_of",
    node=types.Array(types.int64, 3, "C"),
    stat=types.Array(types.float32, 3, "C"),
    edge=types.Array(types.int32, 3, "C"),
    ids="lists",
    priors="floats_rows",
    table="ints_rows",
    path="ints_rows",
)


@kernel
def get_slot_graph(graphs: AllSlotGraphs, i: int) -> Graph:
    """The graph of slot `i`."""
    slot, states, node, stat, edge, ids, priors, table, path = graphs
    return Graph(slot[i], states[i], node[i], stat[i], edge[i], ids[i], priors[i], table[i], path[i])


@kernel
def mark_proven_win(graph: Graph, node: int, winner: int) -> None:
    """Record that an agent wins from a node."""
    graph.node[node][WINNER] = winner
    for agent in range(AGENTS_MAX):
        graph.stat[node][MEAN + agent] = 1.0 if agent == winner else 0.0


@kernel
def clear_graph(graph: Graph) -> None:
    """Remove all nodes but those that stand for the winners."""
    for agent in range(AGENTS_MAX):
        mark_proven_win(graph, agent, agent)
        graph.node[agent][LAST_EDGE] = at.NONE
    for i in range(2 * graph.slot[NODE_LIMIT]):
        graph.table[i] = 0
    graph.slot[NODES] = ROOT


@kernel
def probe_hash_table(graph: Graph, state_hash: int, turn: int) -> int:
    """Return the index in `graph.table` of a position's node, or of the empty entry where it belongs."""
    size = 2 * graph.slot[NODE_LIMIT]
    i = state_hash % size
    while graph.table[i] != 0:
        row = graph.node[graph.table[i]]
        if row[HASH] == state_hash and row[TURN] == turn:
            break
        i = (i + 1) % size
    return i


@kernel
def prepare_node(graph: Graph, state_hash: int) -> int:
    """Fill in the next free node, whose state is written already; `add_node` makes it part of the graph."""
    node = graph.slot[NODES]
    state = graph.states[node]
    row = graph.node[node]
    row[HASH] = state_hash
    row[TURN] = state[at.TURN]
    row[AGENT] = state[at.AGENT + state[at.PLAYER]] - 1
    row[EDGE_COUNT] = row[VISITS] = row[EFFORT] = 0
    row[LAST_EDGE] = row[WINNER] = row[PREFETCHED] = at.NONE
    return node


@kernel
def add_node(graph: Graph, legal: Words, count: int) -> None:
    """Add the prepared node, with these legal decisions."""
    row = graph.node[graph.slot[NODES]]
    first = graph.slot[CHOICES]
    row[FIRST_CHOICE] = first
    row[CHOICE_COUNT] = count
    for i in range(count):
        graph.ids[first + i] = legal[i]
    graph.table[probe_hash_table(graph, row[HASH], row[TURN])] = graph.slot[NODES]
    graph.slot[CHOICES] += count
    graph.slot[NODES] += 1


@kernel
def next_unexpanded_choice(graph: Graph, node: int) -> int:
    """The best choice of a node that has no edge yet, or NONE."""
    row = graph.node[node]
    return row[FIRST_CHOICE] + row[EDGE_COUNT] if row[EDGE_COUNT] < row[CHOICE_COUNT] else at.NONE


@kernel
def swap_choices(graph: Graph, one: int, other: int) -> None:
    """Exchange two choices that have no edge."""
    graph.ids[one], graph.ids[other] = graph.ids[other], graph.ids[one]
    graph.priors[one], graph.priors[other] = graph.priors[other], graph.priors[one]


@kernel
def move_best_choice_to_front(graph: Graph, node: int) -> None:
    """Make the unexpanded choice with the highest prior the node's next choice: one step of a selection sort."""
    best = first = next_unexpanded_choice(graph, node)
    if first != at.NONE:
        highest = graph.priors[first]
        for choice in range(first + 1, graph.node[node][FIRST_CHOICE] + graph.node[node][CHOICE_COUNT]):
            if graph.priors[choice] > highest:
                best = choice
                highest = graph.priors[choice]
        swap_choices(graph, first, best)


@kernel
def add_edge(graph: Graph, parent: int, child: int) -> int:
    """Add an edge to `child` for the next choice of `parent`, and return it."""
    edge = graph.slot[EDGES]
    row = graph.edge[edge]
    row[PARENT] = parent
    row[CHILD] = child
    row[CHOICE] = next_unexpanded_choice(graph, parent)
    row[EDGE_VISITS] = 0
    row[PREVIOUS] = graph.node[parent][LAST_EDGE]
    graph.node[parent][LAST_EDGE] = edge
    graph.node[parent][EDGE_COUNT] += 1
    graph.slot[EDGES] += 1
    return edge


@kernel
def edge_statistics(graph: Graph, edge: int, agent: int) -> tuple[int, float, float, bool]:
    """Return (visits, prior, value, is_lost) of an edge for an agent. Lost means that another agent provably wins."""
    row = graph.edge[edge]
    winner = graph.node[row[CHILD]][WINNER]
    value = graph.stat[row[CHILD]][MEAN + agent]
    return row[EDGE_VISITS], graph.priors[row[CHOICE]], value, winner > at.NONE and winner != agent
