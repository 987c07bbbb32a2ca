"""The tactical fields of a cell, each a set of up to seven flags.

There are two sides whatever the number of players: 0 is the mover, 1 all opponents. Lines and regions need markers of
one colour, so there side 1 is the next seat alone.
"""

LANDING_FLAGS = ("reached", "takes_foreign", "takes_own", "flips", "collapses", "passes_two", "captures_next")
THREAT_FLAGS = ("by_mover", "by_opponent", "by_mover_placing", "by_opponent_placing", "mover_launch", "opponent_launch")
REGION_FLAGS = ("enclosed", "claimable", "cut", "cut_claimable", "cut_large", "cut_rings", "cut_wins")
TACTICAL_FIELDS = {
    "mover_landing": LANDING_FLAGS,
    "opponent_landing": LANDING_FLAGS,
    "threat": THREAT_FLAGS,
    "mobility": ("stuck", "cramped", "can_capture", "can_score", "can_be_covered"),
    "sight": ("own_marker", "own_markers", "foreign_marker", "foreign_markers", "three_free", "five_free"),
    "line": ("mover_completes", "next_completes", "mover_prepares", "next_prepares"),
    "mover_region": REGION_FLAGS,
    "next_region": REGION_FLAGS,
}

# ---- fields; LANDING and REGION are followed by those of side 1 ----
LANDING, THREAT, MOBILITY, SIGHT, LINE, REGION = 0, 2, 3, 4, 5, 6
# ---- flags; those of THREAT and LINE are shifted left by the side ----
REACHED, TAKES_FOREIGN, TAKES_OWN, FLIPS, COLLAPSES, PASSES_TWO, CAPTURES_NEXT = 1, 2, 4, 8, 16, 32, 64
ATTACKED, ATTACKED_BY_PLACING, LAUNCH = 1, 4, 16
STUCK, CRAMPED, CAN_CAPTURE, CAN_SCORE, CAN_BE_COVERED = 1, 2, 4, 8, 16
OWN_MARKER, OWN_MARKERS, FOREIGN_MARKER, FOREIGN_MARKERS, THREE_FREE, FIVE_FREE = 1, 2, 4, 8, 16, 32
COMPLETES, PREPARES = 1, 4
ENCLOSED, CLAIMABLE, CUT, CUT_CLAIMABLE, CUT_LARGE, CUT_RINGS, CUT_WINS = 1, 2, 4, 8, 16, 32, 64
