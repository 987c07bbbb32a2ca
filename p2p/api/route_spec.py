"""Route: a method and a path, who may use it, and its bodies. routes.py has the table of all routes."""

from dataclasses import dataclass, replace

from pydantic import BaseModel

from p2p.auth.principals import ADMINS, VIEWERS, Principal

BODY_BYTES_MAX = 64 << 10
GAME_BYTES_MAX = 256 << 10  # size limit of a request with a whole game; long games on the largest board need a tenth


@dataclass(frozen=True, slots=True)
class QueryParam:
    """A query parameter."""

    name: str
    meaning: str
    number: bool = False


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path pattern, who may use it, and its bodies; each `{name}` matches one path segment."""

    method: str
    pattern: str
    principals: frozenset[Principal]
    summary: str
    response: type[BaseModel] | None  # None: the response is not JSON
    body: type[BaseModel] | None = None
    status: int = 200
    queries: tuple[QueryParam, ...] = ()
    others: tuple[tuple[int, type[BaseModel]], ...] = ()  # other responses by status; the summary says when
    aliased: bool = False  # also served on node.metrics_port and node.health_port
    forwarded: bool = False  # handled by the leader; other nodes forward the request to it
    body_bytes_max: int = BODY_BYTES_MAX
    guests: bool = True  # False: refused if a guest has signed the request
    binary: bool = False  # the request body is raw bytes instead of JSON


GAME = (QueryParam("game", "a configuration"),)


def get(
    pattern: str,
    summary: str,
    answer: type[BaseModel] | None,
    principals: frozenset[Principal] = VIEWERS,
    queries: tuple[QueryParam, ...] = (),
    *,
    aliased: bool = False,
    forwarded: bool = False,
) -> Route:
    """Return a GET route."""
    return Route("GET", pattern, principals, summary, answer, queries=queries, aliased=aliased, forwarded=forwarded)


def deny_guests(route: Route) -> Route:
    """Return a copy of the route that is closed to guests.

    The owners of guest machines are not trusted, and the cluster may be paying them.
    """
    return replace(route, guests=False, summary=f"{route.summary}; not for guests")


def post(
    pattern: str,
    summary: str,
    body: type[BaseModel],
    response: type[BaseModel],
    *,
    status: int = 200,
    others: tuple[tuple[int, type[BaseModel]], ...] = (),
    forwarded: bool = True,
) -> Route:
    """Return a POST route for admins. Pass `forwarded=False` if it concerns only the node that receives it."""
    return Route("POST", pattern, ADMINS, summary, response, body, status, others=others, forwarded=forwarded)
