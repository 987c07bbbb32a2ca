"""The arrays that hold the games of all slots. Kernels import this module as `ga`."""

from collections.abc import Sequence
from typing import NamedTuple

from ringrift_core.game.rules.jit import Rows, Words, register_named_tuple
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, FloatRows
from ringrift_core.selfplay.kernels.replay import RANKS

LEARNER = 0  # The index of the net being trained in the table of players. Only its searches give policy targets.

# ---- values of `status`: what a slot needs next ----
EMPTY = 0  # a game
READY = 1  # a call of the kernel
RUNNING = 2  # the end of that call
FINISHED = 3  # someone to read its record
OUT_OF_SPACE = 4  # longer arrays for its record
DECIDED = 5  # the spectator to read its search
NOT_FINITE = 6  # a better evaluator; its search begins again
WAITING = 7  # WAITING + i: an evaluation by player i of the table

# ---- values of STAGE: where the kernel continues ----
NEW_GAME = 0
BEFORE_SEARCH = 1
IN_SEARCH = 2
AT_LEAF = 3  # `logits` and `values` hold the evaluation of the leaf

# ---- columns of `header` ----
STAGE = 0
SEED = 1  # the bits of the game's uint64 seed
NUMBER = 2
OPENING_LENGTH = 3  # random decisions at the start
TAKEOVER = 4  # choices that were made before the current players took over
CHOICE_COUNT = 5  # lengths of the record
SAMPLE_COUNT = 6
ENTRY_COUNT = 7
SEARCHER = 8  # index of the player whose search is running
IS_FULL = 9  # 1: that search has the full budget
ROOT_COUNT = 10  # its legal decisions
PLAYERS = 11  # by agent: index into the table of players
ENDING = PLAYERS + AGENTS_MAX  # the columns of replay.py
HEADER_COLUMNS = ENDING + RANKS + AGENTS_MAX

# ---- columns of `totals` ----
DECISIONS = 0
SAMPLES = 1
SIMULATIONS = 2
DISTINCT = 3
TOTALS = 4

# ---- words of `settings`; a share is a part of 2^DRAW_BITS ----
DRAW_BITS = 32
OPENING_MAX = 0
DRAWN_DECISIONS = 1
FULL_SHARE = 2
FIRST_EVALUATOR = 3  # the learner's number in the caches, which keep evaluators apart
STEPS = 4  # most simulations without a new evaluation in one call
WORKSPACES = 5  # sets of caches and scratch memory; slot i uses number i % WORKSPACES
WATCHED_SLOT = 6  # or NONE
OPPONENT_SHARES = 7  # one word for each opponent follows


class GameSlots(NamedTuple):
    """The games in play, with the slot as the first axis."""

    settings: Words  # int64, for all slots
    start: Words  # int16 [words] the first state of every game
    initial_searches: Rows  # int32 [2, columns] the row of a slot at the start of a cheap and of a full search
    status: Words  # int32
    header: Rows  # int64 [HEADER_COLUMNS]
    totals: Rows  # int64 [TOTALS] over all games of the slot
    states: Rows  # int16 [words]
    scratch: Rows  # int16, for the rules
    # The record, as in PlayedGame.
    choices: Rows  # uint16 [choices]
    flags: Rows  # int8 [choices]
    policy_counts: Rows  # uint16 [choices]
    root_values: Sequence[FloatRows]  # float32 [choices, players]
    surprise: FloatRows  # float32 [choices]
    targets: FloatRows  # float32 [entries]
    # The position that waits for an evaluation, and that evaluation.
    leaves: Words  # int64, a row of the search's states
    legal_counts: Words  # int64
    legal: Rows  # uint16 [decisions]
    logits: FloatRows  # float32 [decisions]
    values: FloatRows  # float32 [AGENTS_MAX] by seat; after a search, the root's values by agent
    visits: Rows  # int64 [decisions] of the root's legal ids, after a search


register_named_tuple(
    "games",
    GameSlots,
    settings="longs",
    start="s",
    initial_searches="ints_rows",
    status="ints",
    header="longs_rows",
    totals="longs_rows",
    states="states",
    scratch="states",
    choices="lists",
    flags="bytes",
    policy_counts="lists",
    root_values="floats_blocks",
    surprise="floats_rows",
    targets="floats_rows",
    leaves="longs",
    legal_counts="longs",
    legal="lists",
    logits="floats_rows",
    values="floats_rows",
    visits="longs_rows",
)
