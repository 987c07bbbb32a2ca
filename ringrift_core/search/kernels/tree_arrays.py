"""The trees of many games in flat arrays: their layout, and kernels that create and score nodes.

A *slot* is one game's search. It owns the rows slot * nodes .. of the node arrays; the first one is its root, and nodes
refer to each other by their distance from it. A node is a state with a real choice or the end of a game: forced
decisions are played when it is made (R070), so they cost no simulation. A decision has a node once it was visited; for
the others a node has *choices*, which are followed most probable first. The root has all its decisions. Values are win
probabilities by *agent*, not by seat, so backing up over swap_sides (R180) needs no exchange.
"""

from collections.abc import MutableSequence, Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import ARGUMENTS, Rows, Table, Words, kernel
from ringrift_core.search.kernels.evaluation_cache import EvaluationCache

Floats = MutableSequence[float]
FloatRows = Sequence[MutableSequence[float]]

# ---- columns of `slot` ----
BUDGET = 0  # simulations to make
DONE = 1  # simulations made
NODES = 2  # nodes in use
CHOICES = 3  # choices in use
WAITING = 4  # leaves that wait for an evaluation
NOISE = 5  # 1: Gumbel noise at the root
CONSIDERED = 6  # most decisions considered at the root
EVALUATOR = 7  # number of the evaluator; the cache keeps their evaluations apart
SLOT_COLUMNS = 8
# ---- columns of `node` ----
COUNT = 0  # legal decisions; 0 = the game is over here
AGENT = 1  # agent that decides, from 0
FIRST = 2  # first choice
KEPT = 3  # choices
SORTED = 4  # choices that are in their order; the others come after them in any order
EXPANDED = 5  # decisions that have a node: the first ones of the choices
CHILD = 6  # node of the lowest of them, NONE without one
NEXT = 7  # the same parent's node of the next higher decision, NONE after the last
PARENT = 8
DECISION = 9  # that leads here: its id, under the root its index among the root's decisions
VISITS = 10
STARTED = 11  # visits, including one whose leaf is waiting; under the root only
NODE_COLUMNS = 12
# ---- columns of `stat` ----
PRIOR = 0  # of the decision that leads here
GUMBEL_LOGIT = 1  # its noise + logit, under the root only
AGENTS_MAX = 4
VALUE = 2  # the evaluator's value or the result of the game, one column per agent
VALUE_SUM = VALUE + AGENTS_MAX  # sum of the values that were backed up through the node, one column per agent
STAT_COLUMNS = VALUE_SUM + AGENTS_MAX
# ---- counters ----
EVALUATED = 0  # positions sent to the evaluator
CACHED = 1  # positions whose evaluation was in the cache
TERMINAL = 2  # simulations that ended in the end of a game
FORCED = 3  # positions sent to the evaluator although only one decision was legal: always 0
COUNTERS = 4


class Tree(NamedTuple):
    """All arrays of a search, as kernels take them."""

    states: Rows  # int16 [slots * nodes, words]
    slot: Rows  # int32 [slots, SLOT_COLUMNS]
    node: Rows  # int32 [slots * nodes, NODE_COLUMNS]
    stat: FloatRows  # float32 [slots * nodes, STAT_COLUMNS]
    keys: Words  # int64 [slots * nodes] state hashes
    rest: Floats  # float64 [slots * nodes] sum of the priors of the decisions without a node
    choice_ids: Words  # uint16 [slots * choices] decisions as in DECISION
    choice_scores: Floats  # float32 [slots * choices] priors; of the root's choices noise + logit
    root_ids: Rows  # uint16 [slots, most decisions of a root]
    root_priors: FloatRows  # float32 [slots, most decisions of a root]
    schedule: Rows  # int32 [slots, nodes] visits that a root decision must have, by simulation
    seeds: Words  # int64 [slots] generator of each slot
    counters: Words  # int64 [COUNTERS]
    logits: Floats  # float32 [actions] scratch, as the next two: logits minus the largest one
    priors: Floats  # float32 [actions] their exponentials, then priors
    scores: Floats  # float32 [actions] noise + logits
    cache: EvaluationCache
    nodes: int  # rows of each slot
    choices: int  # of each slot
    kept_max: int  # choices of a node below the root
    leaves_max: int  # of a slot that may wait at once
    visit_weight: float  # c_visit of the completed-Q transform
    value_weight: float  # c_scale of it, for values in [0, 1]


ARGUMENTS["tree"] = types.NamedTuple(
    (
        ARGUMENTS["states"],
        ARGUMENTS["ints_rows"],
        ARGUMENTS["ints_rows"],
        ARGUMENTS["floats_rows"],
        ARGUMENTS["longs"],
        types.Array(types.float64, 1, "C"),
        ARGUMENTS["ids"],
        ARGUMENTS["floats"],
        ARGUMENTS["lists"],
        ARGUMENTS["floats_rows"],
        ARGUMENTS["ints_rows"],
        ARGUMENTS["longs"],
        ARGUMENTS["longs"],
        ARGUMENTS["floats"],
        ARGUMENTS["floats"],
        ARGUMENTS["floats"],
        ARGUMENTS["cache"],
        types.int64,
        types.int64,
        types.int64,
        types.int64,
        types.float64,
        types.float64,
    ),
    Tree,
)


@kernel
def root_index(t: Tree, slot: int) -> int:
    """Row of a slot's root."""
    return slot * t.nodes


@kernel
def simulations_started(t: Tree, slot: int) -> int:
    """Simulations that are done or wait for an evaluation; the root must have its own."""
    return t.slot[slot][DONE] + t.slot[slot][WAITING]


@kernel
def add_node(g: Table, t: Tree, slot: int, node: int, count: int) -> None:
    """Create `node`, whose state is written already and has `count` legal decisions."""
    s = t.states[node]
    t.keys[node] = state_hash(g, s)
    row = t.node[node]
    row[COUNT] = count
    row[AGENT] = s[at.AGENT + s[at.PLAYER]] - 1
    row[FIRST] = 0
    row[KEPT] = 0
    row[EXPANDED] = 0
    row[CHILD] = at.NONE
    row[VISITS] = 0
    row[STARTED] = 1
    for agent in range(AGENTS_MAX):
        t.stat[node][VALUE_SUM + agent] = 0.0
    t.slot[slot][NODES] += 1


@kernel
def link_child(t: Tree, root: int, parent: int, node: int, decision: int) -> None:
    """Make `node` the child that a decision of `parent` leads to; children are in the order of their decisions."""
    row = t.node[node]
    row[PARENT] = parent - root
    row[DECISION] = decision
    t.node[parent][EXPANDED] += 1
    after = t.node[parent][CHILD]
    if after == at.NONE or t.node[root + after][DECISION] > decision:
        t.node[parent][CHILD] = node - root
    else:
        before = after
        after = t.node[root + before][NEXT]
        while after != at.NONE and t.node[root + after][DECISION] < decision:
            before = after
            after = t.node[root + before][NEXT]
        t.node[root + before][NEXT] = node - root
    row[NEXT] = after


@kernel
def set_terminal_value(t: Tree, node: int) -> None:
    """The value of a finished game: 1 for the agent that won."""
    s = t.states[node]
    for agent in range(AGENTS_MAX):
        t.stat[node][VALUE + agent] = 0.0
    t.stat[node][VALUE + s[at.AGENT + s[at.WINNER]] - 1] = 1.0


@kernel
def set_node_value(t: Tree, node: int, values: Floats) -> None:
    """Write the evaluator's values, which are given by seat, seat 1 first."""
    s = t.states[node]
    for agent in range(AGENTS_MAX):
        t.stat[node][VALUE + agent] = 0.0
    for seat in range(1, s[at.SEATS] + 1):
        t.stat[node][VALUE + s[at.AGENT + seat] - 1] = values[seat - 1]


@kernel
def back_up_value(t: Tree, slot: int, leaf: int) -> None:
    """Add the value of `leaf` to it and every node above it but the root, and count the simulation."""
    root = root_index(t, slot)
    node = leaf
    while node != root:
        t.node[node][VISITS] += 1
        for agent in range(AGENTS_MAX):
            t.stat[node][VALUE_SUM + agent] += t.stat[leaf][VALUE + agent]
        node = root + t.node[node][PARENT]
    t.slot[slot][DONE] += 1
