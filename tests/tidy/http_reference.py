"""docs/reference/http.md, generated from the table of routes: `python -m tests.tidy.http_reference` writes it."""

import json
import re
from collections.abc import Iterator

from pydantic import BaseModel

from managers.events.records import EventRow
from managers.rental.ledger import Ledger
from managers.report.diagnostics.advice_records import AdviceRow, Headline, RemedyButton
from managers.report.learning.records import EloRow, GateMatchup, NetAncestor
from managers.report.status_lists import SlowdownCause
from managers.report.status_records import DaemonRow, JobStatusRow, NodeRow, NodeStatus
from managers.runtime.condition import Condition
from p2p.api.peer.routes import PEER_ROUTES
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

Generated from the route table by `python -m tests.tidy.http_reference`. A node's `/openapi.json` also has the type of
every field, and the messages between nodes.

All routes are served at `node.port` (8770) and, as admin, on the Unix socket in the data folder. Those marked with *
are also at `node.metrics_port` (9090) and `node.health_port` (8780). The [principals](../design/security.md#principals)
are, in rising order: viewer, observer, worker, voter and admin. A + admits the higher ones too.

A field with `?` is optional, and `null` counts as omitted. Choices match in any letter case, and numbers and booleans
may be quoted, except between nodes. An error is `{"error": {"code", "message", "details"}}`. Beside the
[refusals](../design/security.md#checks-and-refusals), 400 is an invalid request, 409 one that the current state does
not allow, 500 a bug, and 503 means that something is not available now.
"""
PRINCIPALS = (Principal.VIEWER, Principal.OBSERVER, Principal.WORKER, Principal.VOTER, Principal.ADMIN)
SHARED_QUERIES = ("a configuration", "maximum results, 1 to 1000 (default 100)", "cursor for the next page")
QUERIES = """\
Unless a route says otherwise, `game` is a configuration, `limit` is 1 to 1000 results (default 100), and `cursor` is
`next` from the previous page.
"""
NOTES = """\
## Events

`since` and `next` are cursors: `SEQ.NUMBER`, or `SEQ` alone for the end of a transition's events. After a restart a
cursor still works for the last 2,000 log records, but events that only this node published are lost. `gap` is true if
events after `since` are missing.

With `Accept: text/event-stream`, `id:` is the cursor and `data:` the event. The stream starts after `Last-Event-ID`,
else after `since`, else now. `event: gap` means that events are missing, and a client that falls too far behind is
disconnected. At most 32 streams are open, including those of logs.

## Logs of jobs

`GET /jobs/{id}/log` gives whole lines. If `node` changes, the job has moved, and its log there begins at byte 0. A
stream follows such moves, and ends with `event: end`.

## Machines

Other nodes pass on the leader's response to `GET /nodes`; without a leader they report what they know themselves.
`expected_per_h` is the speed of comparable machines that nothing holds back, or null without any. `causes` name what
holds a machine back, and their `remedy` is a request or a `view` of the dashboard.

| `kind` | `value` | meaning |
|---|---|---|
| `silent` | seconds | no heartbeat for a whole lease |
| `heat` | a GPU's degrees Celsius, or the processor's share of the time | it is being throttled |
| `quota` | share of the time | a CPU quota stops its jobs |
| `disk`, `memory` | free bytes | too little for jobs, or soon |
| `clock` | seconds ahead of the leader's | other nodes refuse its calls |
| `twin` | cores offered in total | it runs twice, or nodes offer more cores than their machine has |
| `network` | nodes that cannot reach it, or seconds for a response from the leader | |
| `version` | | it runs another version of the game rules |
| `work` | idle cores | it has no work, or its owner has paused it |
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
    Ledger,
)  # records in responses, and the ledger, which is also a stored file


def http_reference() -> str:
    """The whole page."""
    for_users = [route for route in ROUTES if route not in PEER_ROUTES]
    lines = [HEAD, "## Routes", "", *map(_describe_route, for_users), ""]
    lines += ["## Requests", "", QUERIES, *_describe_requests(for_users), ""]
    lines += ["## Responses", "", *_describe_responses(for_users), "", NOTES]
    lines += ["## Between nodes", ""]
    lines += [f"* `{route.method} {route.pattern}` ({_name_principals(route)})" for route in PEER_ROUTES]
    return "\n".join(lines) + "\n"


def _describe_route(route: Route) -> str:
    responses = [_name_response(status, model) for status, model in ((route.status, route.response), *route.others)]
    returned = f" Returns {' or '.join(responses)}." if any(responses) else ""
    mark = "\\*" if route.aliased else ""
    return f"* `{route.method} {route.pattern}`{mark} ({_name_principals(route)}): {route.summary}.{returned}"


def _name_principals(route: Route) -> str:
    if Principal.ANYBODY in route.principals:
        return "everybody"
    allowed = tuple(principal for principal in PRINCIPALS if principal in route.principals)
    if len(allowed) > 1 and allowed == PRINCIPALS[-len(allowed) :]:
        return f"{allowed[0]}+"
    return ", ".join(allowed)


def _name_response(status: int, model: type[BaseModel] | None) -> str:
    """The status unless it is 200, and the type if the response has one."""
    name = "" if model in {None, OpenApiResponse} else f"`{model.__name__}`"
    return name if status == 200 else f"{status} {name}".strip()


def _describe_requests(routes: list[Route]) -> Iterator[str]:
    for route in routes:
        parts = [
            f"`{query.name}`" if _is_shared(query.meaning) else f"`{query.name}`: {query.meaning}"
            for query in route.queries
        ]
        if route.body is not None and route.body.model_fields:
            parts.append(_list_fields(route.body, mark_optional=True))
        if parts:
            yield f"* `{route.method} {route.pattern}`: {'; '.join(parts)}"


def _is_shared(meaning: str) -> bool:
    return meaning.partition(":")[0] in SHARED_QUERIES


def _describe_responses(routes: list[Route]) -> Iterator[str]:
    models = [model for route in routes for _, model in ((route.status, route.response), *route.others)]
    for model in dict.fromkeys([*models, *ROWS]):
        if model in {None, OpenApiResponse}:
            continue
        fields = "see [its page](../formats/status.md)" if model is NodeStatus else _list_fields(model)
        yield f"* `{model.__name__}`: {fields}"


def _list_fields(model: type[BaseModel], *, mark_optional: bool = False) -> str:
    """The names of a model's fields, each with the record that it holds, if any."""
    schema = model.model_json_schema(mode="validation")
    fields = []
    for name, field in schema["properties"].items():
        mark = "?" if mark_optional and name not in schema.get("required", ()) else ""
        record = re.search(r"#/\$defs/(\w+)", json.dumps(field))
        fields.append(f"`{name}`{mark}" + (f" ({record[1]})" if record else ""))
    return ", ".join(fields)


if __name__ == "__main__":
    PAGE.write_text(http_reference())
