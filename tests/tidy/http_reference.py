"""docs/reference/http.md, generated from the table of routes: `python -m tests.tidy.http_reference` writes it."""

from collections.abc import Iterator, Mapping
from typing import Any

from pydantic import BaseModel

from managers.events.records import EventRow
from managers.report.diagnostics.advice_records import AdviceRow, Headline, RemedyButton
from managers.report.learning.records import EloRow, GateMatchup, NetAncestor
from managers.report.status_lists import SlowdownCause
from managers.report.status_records import DaemonRow, JobStatusRow, NodeRow
from managers.runtime.condition import Condition
from p2p.api.route_spec import Route
from p2p.api.routes import ROUTES
from p2p.api.schemas.responses import OpenApiResponse
from p2p.auth.principals import Principal
from ringrift_core.play import schemas as play
from ringrift_core.registry import RollbackEvent
from ringrift_core.serving import schemas as serving
from tests.tidy import ROOT

PAGE = ROOT / "docs" / "reference" / "http.md"
HEAD = """\
# HTTP

Generated from the route table (`p2p/api/routes.py`) by `python -m tests.tidy.http_reference`. A node serves the same
table as OpenAPI at `/openapi.json`.

| where a node listens | routes |
|---|---|
| `node.port` (8770) | all |
| the Unix socket in its data folder | all, as admin |
| `node.metrics_port` (9090), `node.health_port` (8780) | those marked with * |

Examples: [the loop](../guide/node.md#http). Credentials, and how a request is checked:
[security](../design/security.md).

In bodies and queries, `null` stands for an omitted optional field, choices match in any letter case, and numbers and
booleans may be quoted. A count may be written as `2.0`; an amount such as `ms` is rounded.
Routes between nodes are strict.

An error is `{"error": {"code", "message", "details"}}`:

| status | reason |
|---|---|
| 400 | invalid request; the message says what to change |
| 401, 403 | no valid credential; not allowed for it (see the table) |
| 404, 409 | not found; not possible in the current state |
| 408, 413, 415 | the body arrived too slowly, is too large, or has the wrong type |
| 421 | the `Host` header does not name this node |
| 500 | a bug; `logs/coordination.log` has the details |
| 503 | something that the request needs is not available now, or did not respond in time |

| route | who | answer | meaning |
|---|---|---|---|
"""
PRINCIPALS = (
    Principal.VIEWER,
    Principal.OBSERVER,
    Principal.WORKER,
    Principal.VOTER,
    Principal.ADMIN,
)  # in the order of the page
EVENTS = """\
## Events

`since` and `next` are cursors: `SEQ.NUMBER`, or `SEQ` alone for the end of a transition's events. The `seq` of an event
is the transition that caused it, or the latest one when the node published it.

After a restart a cursor still works for the last 2,000 log records after the latest snapshot, because the node derives
their events again. Events that only this node published (about its services and the progress of its jobs) do not
survive a restart.

`gap` is true if events after `since` are missing: they are no longer kept, the cursor is ahead of this node, or the
node installed a snapshot of the state. In the last case `EVENTS_MISSED` names the skipped transitions, whatever `types`
are requested.

With `Accept: text/event-stream` the same events come as server-sent events: `id:` is the cursor, `data:` the event. The
stream starts after `Last-Event-ID`, else after `since`, else now. A comment is sent every 15 s; `event: gap` means that
events are missing. A client that falls too far behind is disconnected after a comment. At most 32 streams are open.
"""
MACHINES = """\
## Machines

Only the leader knows all machines, so other nodes pass on its response to `GET /nodes`. Without a leader they report
what they know themselves.

`expected_per_h` is the speed of comparable machines that nothing holds back, or else a machine's cores times the
others' speed per core; null without another machine to compare with. No games are expected from drained or paused
nodes, or from cores that run jobs other than selfplay.

`causes` name what holds a machine back, each with a figure as evidence:

| `kind` | `value` | meaning |
|---|---|---|
| `silent` | seconds | no heartbeat for a whole lease |
| `heat` | degrees Celsius of a GPU, or a share of the time for the processor | it is being throttled |
| `quota` | share of the time | a CPU quota stops its jobs |
| `disk`, `memory` | free bytes | too little for jobs, or soon |
| `clock` | seconds ahead of the leader's | other nodes refuse its calls |
| `twin` | cores offered in total | it runs twice, or several nodes offer more cores than their machine has |
| `network` | nodes that cannot reach it, or seconds for a response from the leader | |
| `version` | | it is too old, or runs another version of the game rules |
| `work` | idle cores | the cluster has no work for it, or its owner has paused it: the machine is not at fault |

`remedy` is a button: a request (`method`, `path`, `body`), or a `view` of the dashboard.

## Logs of jobs

`GET /jobs/{id}/log` gives whole lines. `next` is `from` for the lines after them. If `node` changes, the job has moved,
and its log there begins at byte 0. `ended`: the job has ended and all lines have been sent.

With `Accept: text/event-stream` the same objects come as server-sent events, even when the job moves. `event: end`
ends the stream, and a client should not connect again. Such streams count with those of `GET /events`.
"""
PLAY_ROWS = (play.PlyDetails, play.SearchedPly, play.LegalPly, play.OpponentRow, play.DecisivePosition)
MOVE_ROWS = (serving.Ply, serving.ConsideredPly, serving.GameResult, serving.ServedPlayer, serving.GamePlayers)
ROWS = (
    Headline,
    AdviceRow,
    Condition,
    RemedyButton,
    EventRow,
    JobStatusRow,
    NodeRow,
    EloRow,
    DaemonRow,
    RollbackEvent,
    SlowdownCause,
    GateMatchup,
    NetAncestor,
    *PLAY_ROWS,
    *MOVE_ROWS,
)  # of lists in answers


def http_reference() -> str:
    """The whole page."""
    lines = [_line(route) for route in ROUTES]
    bodies = [line for route in ROUTES if route.body is not None or route.queries for line in _asked(route)]
    answers = ["## Answers", "", *_answers()]
    return HEAD + "\n".join([*lines, "", "## Requests", "", *bodies, "", EVENTS, MACHINES, *answers]) + "\n"


def _line(route: Route) -> str:
    who = ", ".join(it for it in PRINCIPALS if it in route.principals)
    who = "everybody" if Principal.ANYBODY in route.principals else who
    mark = "*" if route.aliased else ""
    plain = "text" if route.status == 200 else str(route.status)
    answer = plain if route.response is None else f"{route.status} {_name(route.response)}"
    answer = "; ".join([answer, *(f"{status} {_name(model)}" for status, model in route.others)])
    return f"| `{route.method} {route.pattern}`{mark} | {who} | {answer} | {route.summary} |"


def _name(model: type[BaseModel]) -> str:
    return "object" if model is OpenApiResponse else f"`{model.__name__}`"


def _asked(route: Route) -> Iterator[str]:
    yield f"* `{route.method} {route.pattern}`: " + "; ".join(_parts(route))


def _parts(route: Route) -> Iterator[str]:
    for query in route.queries:
        yield f"`{query.name}`: {query.meaning}"
    if route.body is not None:
        fields = [
            f"`{name}`{'' if field.is_required() else '?'} {_kind(_schema(route.body)['properties'][name])}"
            for name, field in ((field.alias or name, field) for name, field in route.body.model_fields.items())
        ]
        yield ", ".join(fields) if fields else "no fields"


def _answers() -> Iterator[str]:
    told = [model for route in ROUTES for model in (route.response, *(it for _, it in route.others))]
    for model in dict.fromkeys([*told, *ROWS]):
        if model is None or model is OpenApiResponse:
            continue
        if model.__name__ == "NodeStatus":
            yield "* `Status`: [its page](../formats/status.md)"
            continue
        parts = (f"`{name}` {_kind(schema)}" for name, schema in _schema(model)["properties"].items())
        yield f"* `{model.__name__}`: {', '.join(parts)}"


def _schema(model: type[BaseModel]) -> dict[str, Any]:
    return model.model_json_schema(mode="validation")


def _kind(schema: Mapping[str, Any]) -> str:
    """A JSON schema in a few words."""
    if "anyOf" in schema:
        return " or ".join(dict.fromkeys(_kind(part) for part in schema["anyOf"]))
    if "$ref" in schema:
        return str(schema["$ref"]).rpartition("/")[2]
    match schema.get("type"):
        case "array":
            return f"[{_kind(schema.get('items', {}))}]" if schema.get("items") else "list"
        case "object":
            more = schema.get("additionalProperties")
            return f"{{name: {_kind(more)}}}" if isinstance(more, dict) and more else "object"
        case "boolean":
            return "true or false"
        case "null":
            return "null"
        case "string":
            return "text"
        case None:
            return "any"
        case kind:
            return str(kind)


if __name__ == "__main__":
    PAGE.write_text(http_reference())
