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
LANDING = 0
THREAT = 2
MOBILITY = 3
SIGHT = 4
LINE = 5
REGION = 6
# ---- flags of LANDING: what a move or capture to this cell does ----
REACHED = 1
TAKES_FOREIGN = 2
TAKES_OWN = 4
FLIPS = 8
COLLAPSES = 16
PASSES_TWO = 32
CAPTURES_NEXT = 64
# ---- flags of THREAT, shifted left by the attacking side ----
ATTACKED = 1
ATTACKED_BY_PLACING = 4
LAUNCH = 16  # a stack placed on this cell could capture
# ---- flags of MOBILITY ----
STUCK = 1
CRAMPED = 2
CAN_CAPTURE = 4
CAN_SCORE = 8  # the stack can land on a marker
CAN_BE_COVERED = 16  # the stack could still move with another colour's ring on top
# ---- flags of SIGHT: what some ray from this cell passes ----
OWN_MARKER = 1
OWN_MARKERS = 2
FOREIGN_MARKER = 4
FOREIGN_MARKERS = 8
THREE_FREE = 16
FIVE_FREE = 32
# ---- flags of LINE, shifted left by the side ----
COMPLETES = 1  # a marker here completes a line
PREPARES = 4  # a marker here leaves a line at most one short
# ---- flags of REGION ----
ENCLOSED = 1  # the cell's region has at most half of the open cells
CLAIMABLE = 2
CUT = 4  # a marker here splits the region; the next flags describe the pieces
CUT_CLAIMABLE = 8
CUT_LARGE = 16
CUT_RINGS = 32
CUT_WINS = 64
