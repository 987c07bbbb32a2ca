"""Splits the traffic between nodes into two lanes, so that control traffic never waits for file traffic. Pure.

Each lane has its own connection pool and circuit breaker at the caller, its own connection slots and call allowance at
the server, and its own streams at relays.
"""

from enum import StrEnum

# The routes under /cluster/ that use the control lane. No other route can use up the capacity that these need.
CONTROL_ROUTES = frozenset({
    "digests", "event", "gossip", "heartbeat", "pause", "propose", "reach", "relay", "rental", "standing", "traffic",
    "voters", "watch", "who",
})  # fmt: skip
FILE_QUERY = "lane=file"  # marks a relay request for file traffic


class Lane(StrEnum):
    """A class of traffic."""

    CONTROL = "control"  # commands, the replicated state, heartbeats, gossip
    FILE = "file"  # files, their lists, and calls that wait for work on them


def classify_request_lane(target: str) -> Lane:
    """Return the lane of a received request, by its path and query.

    Both are signed, so a replay gets the same lane.
    """
    path, _, query = target.partition("?")
    route = path.removeprefix("/cluster/").partition("/")[0]
    return Lane.CONTROL if route in CONTROL_ROUTES and query != FILE_QUERY else Lane.FILE
