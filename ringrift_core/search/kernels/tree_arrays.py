"""The trees of search version 1 in flat arrays: their layout, and kernels that create and score nodes.

A slot owns `nodes` consecutive rows of the node arrays. The first one is its root, and nodes refer to each other by
their distance from it. A node is a state with a real choice or the end of a game: forced decisions are played when it
is made (R070), so they cost no simulation.

The decisions that a node may still follow are its *choices*. They get a child on their first visit, the most probable
first. Values are win probabilities by *agent*, not by seat, so backing up over swap_sides (R180) needs no exchange.
"""

from collections.abc import MutableSequence, Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel, register_named_tuple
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
FIRST = 2  # index of the node's first choice within its slot
KEPT = 3  # number of choices
SORTED = 4  # the first SORTED choices are in order, best first
EXPANDED = 5  # the first EXPANDED choices have a child
CHILD = 6  # the child with the lowest decision, or NONE
NEXT = 7  # the sibling with the next higher decision, or NONE
PARENT = 8
DECISION = 9  # id of the decision that leads here; for a child of the root, its index in `root_ids`
VISITS = 10
STARTED = 11  # visits, including one whose leaf is waiting; under the root only
NODE_COLUMNS = 12
# ---- columns of `stat` ----
PRIOR = 0  # prior of the decision that leads here
GUMBEL_LOGIT = 1  # noise + logit of that decision, for children of the root only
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

UNLIMITED = 1 << 62  # a number of steps that no search reaches


class Tree(NamedTuple):
    """All arrays of a search, as kernels take them."""

    states: Rows  # int16 [slots * nodes, words]
    slot: Rows  # int32 [slots, SLOT_COLUMNS]
    node: Rows  # int32 [slots * nodes, NODE_COLUMNS]
    stat: FloatRows  # float32 [slots * nodes, STAT_COLUMNS]
    keys: Words  # int64 [slots * nodes] state hashes
    rest: Floats  # float64 [slots * nodes] sum of the priors of the decisions without a node
    choice_ids: Words  # uint16 [slots * choices] decisions as in DECISION
    choice_scores: Floats  # float32 [slots * choices] priors, or noise + logit at the root
    root_ids: Rows  # uint16 [slots, most decisions of a root]
    root_priors: FloatRows  # float32 [slots, most decisions of a root]
    schedule: Rows  # int32 [slots, nodes] visits that a root decision must have, by simulation
    table: Rows  # int32 [slots, 2 * nodes] scratch: a hash table of nodes
    seeds: Words  # int64 [slots] generator of each slot
    counters: Words  # int64 [COUNTERS]
    logits: Floats  # float32 [decisions] scratch: logits minus the largest one
    priors: Floats  # float32 [decisions] scratch: exponentials of `logits`, then priors
    scores: Floats  # float32 [decisions] scratch: noise + logits
    cache: EvaluationCache
    nodes: int  # nodes per slot
    choices: int  # choices per slot
    kept_max: int  # most choices that a node below the root keeps
    leaves_max: int  # most leaves of one slot that may wait at once
    visit_weight: float  # c_visit of the completed-Q transform
    value_weight: float  # c_scale of the completed-Q transform, for values in [0, 1]


register_named_tuple(
    "tree",
    Tree,
    states="states",
    slot="ints_rows",
    node="ints_rows",
    stat="floats_rows",
    keys="longs",
    rest=types.Array(types.float64, 1, "C"),
    choice_ids="ids",
    choice_scores="floats",
    root_ids="lists",
    root_priors="floats_rows",
    schedule="ints_rows",
    table="ints_rows",
    seeds="longs",
    counters="longs",
    logits="floats",
    priors="floats",
    scores="floats",
    cache="cache",
    nodes="int",
    choices="int",
    kept_max="int",
    leaves_max="int",
    visit_weight="float",
    value_weight="float",
)


@kernel
def root_index(trees: Tree, slot: int) -> int:
    """Row of a slot's root."""
    return slot * trees.nodes


@kernel
def simulations_started(trees: Tree, slot: int) -> int:
    """Count the simulations that are done or wait for an evaluation. The root must have been evaluated."""
    return trees.slot[slot][DONE] + trees.slot[slot][WAITING]


@kernel
def add_node(geometry: Table, trees: Tree, slot: int, node: int, count: int) -> None:
    """Create `node`, whose state is written already and has `count` legal decisions."""
    state = trees.states[node]
    trees.keys[node] = state_hash(geometry, state)
    row = trees.node[node]
    row[COUNT] = count
    row[AGENT] = state[at.AGENT + state[at.PLAYER]] - 1
    row[FIRST] = 0
    row[KEPT] = 0
    row[EXPANDED] = 0
    row[CHILD] = at.NONE
    row[VISITS] = 0
    row[STARTED] = 1
    for agent in range(AGENTS_MAX):
        trees.stat[node][VALUE_SUM + agent] = 0.0
    trees.slot[slot][NODES] += 1


@kernel
def link_child(trees: Tree, root: int, parent: int, node: int, decision: int) -> None:
    """Make `node` the child that a decision of `parent` leads to; children are in the order of their decisions."""
    row = trees.node[node]
    row[PARENT] = parent - root
    row[DECISION] = decision
    trees.node[parent][EXPANDED] += 1

    # Insert the node into the sorted list of its siblings.
    next_sibling = trees.node[parent][CHILD]
    if next_sibling == at.NONE or trees.node[root + next_sibling][DECISION] > decision:
        trees.node[parent][CHILD] = node - root
    else:
        previous_sibling = next_sibling
        next_sibling = trees.node[root + previous_sibling][NEXT]
        while next_sibling != at.NONE and trees.node[root + next_sibling][DECISION] < decision:
            previous_sibling = next_sibling
            next_sibling = trees.node[root + previous_sibling][NEXT]
        trees.node[root + previous_sibling][NEXT] = node - root
    row[NEXT] = next_sibling


@kernel
def set_terminal_value(trees: Tree, node: int) -> None:
    """Set the value of a finished game: 1 for the agent that won, and 0 for the others."""
    state = trees.states[node]
    for agent in range(AGENTS_MAX):
        trees.stat[node][VALUE + agent] = 0.0
    trees.stat[node][VALUE + state[at.AGENT + state[at.WINNER]] - 1] = 1.0


@kernel
def set_node_value(trees: Tree, node: int, values: Floats) -> None:
    """Write the evaluator's values, which are given by seat, seat 1 first."""
    state = trees.states[node]
    for agent in range(AGENTS_MAX):
        trees.stat[node][VALUE + agent] = 0.0
    for seat in range(1, state[at.SEATS] + 1):
        trees.stat[node][VALUE + state[at.AGENT + seat] - 1] = values[seat - 1]


@kernel
def back_up_value(trees: Tree, slot: int, leaf: int) -> None:
    """Add the value of `leaf` to it and every node above it but the root, and count the simulation."""
    root = root_index(trees, slot)
    node = leaf
    while node != root:
        trees.node[node][VISITS] += 1
        for agent in range(AGENTS_MAX):
            trees.stat[node][VALUE_SUM + agent] += trees.stat[leaf][VALUE + agent]
        node = root + trees.node[node][PARENT]
    trees.slot[slot][DONE] += 1
