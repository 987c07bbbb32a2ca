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

FORCED_MAX = 32  # forced decisions played after one that is scored


@entry("g states longs longs s s ids ids longs longs longs_rows longs_rows")
def score_decisions(
    g: Table,
    states: Rows,
    rows: Words,
    weights: Words,
    w: Words,
    trial: Words,
    out: Words,
    ids: Words,
    offsets: Words,
    scores: Words,
    values: Rows,
    sums: Rows,
) -> None:
    """Score the positions states[rows[i]] and their decisions ids[offsets[i] : offsets[i + 1]].

    Writes values[i] [4], the score of each seat, and one score for each id. `w`, `trial` [words], `out` [actions]
    and `sums` [3, 4] are scratch.
    """
    seats = sums[0]
    before = sums[1]
    after = sums[2]
    for i in range(len(rows)):
        s = states[rows[i]]
        whole = claim_checks.is_board_connected(g, s, w)
        zero_claim_values(before)
        if not whole:
            claim_checks.write_best_claim_values(g, s, w, before)
        score_seats(g, s, w, weights, before, values[i])
        agent = s[at.AGENT + s[at.PLAYER]]
        for j in range(offsets[i], offsets[i + 1]):
            for word in range(len(trial)):
                trial[word] = s[word]
            apply_action(g, trial, w, out, ids[j])
            cut = not whole or trial[at.RECOVERY_TURN] == 1 or claim_checks.may_cut_region(g, trial, ids[j])
            autoplay_rest_of_turn(g, trial, w, out, cut)
            if ids[j] < g[at.RAY_ID] or not cut:  # a placement cuts nothing off
                score_seats(g, trial, w, weights, before, seats)
            else:
                claim_checks.write_best_claim_values(g, trial, w, after)
                score_seats(g, trial, w, weights, after, seats)
            scores[j] = score_vs_opponents(trial, seats, agent)


@kernel
def zero_claim_values(claims: Words) -> None:
    """Set every seat's claim to 0."""
    for seat in range(4):
        claims[seat] = 0


@kernel
def score_vs_opponents(s: Words, seats: Words, agent: int) -> int:
    """Twice the score of the agent, minus the best and the mean score of its opponents."""
    own = 0
    best = -(1 << 40)
    total = 0
    for seat in range(1, s[at.SEATS] + 1):
        if s[at.AGENT + seat] == agent:
            own = seats[seat - 1]
        else:
            best = max(best, seats[seat - 1])
            total += seats[seat - 1]
    return 2 * own - best - total // (s[at.SEATS] - 1)


@kernel
def autoplay_rest_of_turn(g: Table, s: Words, w: Words, out: Words, cut: bool) -> None:
    """Play on to a choice of placement, movement or capture or to the end of the turn; `cut`: perhaps a region."""
    turn = s[at.TURN]
    for _ in range(FORCED_MAX):
        phase = s[at.PHASE]
        if s[at.REASON] != 0 or s[at.TURN] != turn or phase == at.PLACEMENT or phase == at.CAPTURE:
            return
        if phase == at.MOVEMENT and s[at.PENDING] == 0:
            return
        choice = g[at.SPECIAL_ID] + at.NO_ACTION
        if phase != at.TERRITORY_PHASE or s[at.REGION_DUE] == 1 or cut:
            count = list_legal(g, s, w, out)
            if count > 1 and phase < at.LINES:
                return
            choice = cheapest_payment(g, s, out, count)
            if count > 1 and phase == at.TERRITORY_PHASE and s[at.REGION_DUE] == 0:
                choice = claim_checks.largest_region(g, s, w, out, count)
        if phase != at.TERRITORY_PHASE and choice < g[at.SPECIAL_ID]:
            cut = True
        apply_action(g, s, w, out, choice)


@kernel
def cheapest_payment(g: Table, s: Words, out: Words, count: int) -> int:
    """Among payments the one that gives up the smallest cap, otherwise the first decision, which is never a skip."""
    chosen = out[0]
    if chosen < g[at.ELIM_ID] or chosen >= g[at.REGION_ID]:
        return chosen
    for i in range(1, count):
        if cap_height(g, s, out[i] - g[at.ELIM_ID]) < cap_height(g, s, chosen - g[at.ELIM_ID]):
            chosen = out[i]
    return chosen
