"""One-ply lookahead: scores a position, and the position that each legal decision leads to.

A decision leads to the state after it and after what follows in the same turn automatically: forced decisions, lines
and regions (the largest, paid with the smallest cap), up to a choice of placement, movement or capture. Regions are
the expensive part of that: while nothing on the board is cut off, they are looked for only after a move that leaves a
barrier between two open sides.
Scores are those of the agent that decides, which after a swap sits elsewhere.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.stack_operations import cap_height
from ringrift_core.players.kernels import claims as claim_checks
from ringrift_core.players.kernels.position_score import score_seats

FORCED_MAX = 32  # most decisions that are played automatically after the one that is scored
SCORE_MIN = -(1 << 40)  # below every score


@entry("g states longs longs s s ids ids longs longs longs_rows longs_rows")
def score_decisions(
    geometry: Table,
    states: Rows,
    rows: Words,
    weights: Words,
    scratch: Words,
    trial: Words,
    out: Words,
    ids: Words,
    offsets: Words,
    scores: Words,
    values: Rows,
    sums: Rows,
) -> None:
    """Score the positions states[rows[i]] and their decisions ids[offsets[i] : offsets[i + 1]].

    Writes values[i] [4], the score of each seat, and one score for each id. `scratch`, `trial` [words], `out` [actions]
    and `sums` [3, 4] are scratch.
    """
    seat_scores = sums[0]
    claims_before = sums[1]
    claims_after = sums[2]
    for i in range(len(rows)):
        state = states[rows[i]]
        is_connected = claim_checks.is_board_connected(geometry, state, scratch)
        zero_claim_values(claims_before)
        if not is_connected:
            claim_checks.write_best_claim_values(geometry, state, scratch, claims_before)
        score_seats(geometry, state, scratch, weights, claims_before, values[i])

        # Play each decision on a copy of the state, and score the result.
        agent = state[at.AGENT + state[at.PLAYER]]
        for j in range(offsets[i], offsets[i + 1]):
            for word in range(len(trial)):
                trial[word] = state[word]
            apply_action(geometry, trial, scratch, out, ids[j])
            may_have_region = (
                not is_connected or trial[at.RECOVERY_TURN] == 1 or claim_checks.may_cut_region(geometry, trial, ids[j])
            )
            autoplay_rest_of_turn(geometry, trial, scratch, out, may_have_region)
            if ids[j] < geometry[at.RAY_ID] or not may_have_region:  # a placement cuts nothing off
                score_seats(geometry, trial, scratch, weights, claims_before, seat_scores)
            else:
                claim_checks.write_best_claim_values(geometry, trial, scratch, claims_after)
                score_seats(geometry, trial, scratch, weights, claims_after, seat_scores)
            scores[j] = score_vs_opponents(trial, seat_scores, agent)


@kernel
def zero_claim_values(claims: Words) -> None:
    """Set every seat's claim to 0."""
    for seat in range(4):
        claims[seat] = 0


@kernel
def score_vs_opponents(state: Words, seat_scores: Words, agent: int) -> int:
    """Twice the score of the agent, minus the best and the mean score of its opponents."""
    own_score = 0
    best_opponent = SCORE_MIN
    opponent_sum = 0
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.AGENT + seat] == agent:
            own_score = seat_scores[seat - 1]
        else:
            best_opponent = max(best_opponent, seat_scores[seat - 1])
            opponent_sum += seat_scores[seat - 1]
    return 2 * own_score - best_opponent - opponent_sum // (state[at.SEATS] - 1)


@kernel
def autoplay_rest_of_turn(geometry: Table, state: Words, scratch: Words, out: Words, may_have_region: bool) -> None:
    """Play on until the turn ends or there is a choice of placement, movement or capture.

    Unless `may_have_region` is set, the expensive search for regions is skipped.
    """
    turn = state[at.TURN]
    for _ in range(FORCED_MAX):
        phase = state[at.PHASE]
        if state[at.REASON] != 0 or state[at.TURN] != turn or phase == at.PLACEMENT or phase == at.CAPTURE:
            return
        if phase == at.MOVEMENT and state[at.PENDING] == 0:
            return

        choice = geometry[at.SPECIAL_ID] + at.NO_ACTION
        if phase != at.TERRITORY_PHASE or state[at.REGION_DUE] == 1 or may_have_region:
            count = list_legal(geometry, state, scratch, out)
            if count > 1 and phase < at.LINES:
                return
            choice = cheapest_payment(geometry, state, out, count)
            if count > 1 and phase == at.TERRITORY_PHASE and state[at.REGION_DUE] == 0:
                choice = claim_checks.largest_region(geometry, state, scratch, out, count)
        if phase != at.TERRITORY_PHASE and choice < geometry[at.SPECIAL_ID]:
            may_have_region = True
        apply_action(geometry, state, scratch, out, choice)


@kernel
def cheapest_payment(geometry: Table, state: Words, out: Words, count: int) -> int:
    """Return the listed payment with the smallest cap. If the list is not of payments, return its first decision."""
    best_action = out[0]
    if best_action < geometry[at.ELIM_ID] or best_action >= geometry[at.REGION_ID]:
        return best_action
    for i in range(1, count):
        cell = out[i] - geometry[at.ELIM_ID]
        best_cell = best_action - geometry[at.ELIM_ID]
        if cap_height(geometry, state, cell) < cap_height(geometry, state, best_cell):
            best_action = out[i]
    return best_action
