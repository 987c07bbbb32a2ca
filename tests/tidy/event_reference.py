"""docs/reference/events.md, generated from the events: `python -m tests.tidy.event_reference` writes it."""

from typing import Any

from managers.events.base import DataEventType, Event
from managers.events.catalog import EVENTS
from tests.tidy import ROOT

HEAD = """\
# Events

Generated from the event classes by `python -m tests.tidy.event_reference`. The
[runtime](../design/runtime.md#events) delivers them. Every event has these fields:

| field | meaning |
|---|---|
| `type` | name of the event; where a name is expected, a dotted topic works too: `training.completed` |
| `at` | unix seconds; also called `timestamp` |
| `source` | who published it |
| `seq` | the replicated transition that caused it, or null |
| `index` | its position among the events of that transition |
| `event_id` | `seq.index`, the same on every node; without a transition `node/life/number` |

As JSON an event has `type`, `timestamp`, `source`, `event_id`, `seq` and `payload`. Unknown values are left out of the
payload. An event that is always about one game has `board_type` and `num_players` beside its `config_key`.

Your own event types need no registration: use `custom.YOUR_EVENT`, in Python also `DataEventType.YOUR_EVENT`. Their
payload is any JSON object of up to 4 KiB and 8 levels.

| event | when | payload (`?`: optional) |
|---|---|---|
"""
FIELDS = {
    "attempt": "counts from 1",
    "attempts_left": "remaining attempts",
    "available_bytes": "available memory",
    "baseline_elo": "rating of the net at its promotion",
    "board_type": "set from `config_key`",
    "changes": "the settings that were set or unset, as text",
    "revision": "revision of the cluster's settings",
    "by": "who requested it",
    "condition": "[type of the condition](../guide/monitoring.md#condition-types)",
    "detail": "the cause",
    "down_seconds": "time since the node was last known to be running",
    "message": "what is wrong",
    "outcome": "how the condition ended; of an experiment: `finished`, `failed` or `cancelled`",
    "experiment_id": "number of the experiment",
    "winner": "number of the best variant that is better than the base",
    "previous": "the previous leader",
    "remedy": "what to do",
    "since": "when the condition began, unix s",
    "subject": "the affected file, service or duty",
    "summary": "text for people",
    "config_key": "the configuration, such as `hex8_2p`; may be written as `config`",
    "consecutive_regressions": "successive checks that found a regression",
    "current_elo": "present rating",
    "daemon": "name of the service, such as `JOB_REAPER`",
    "duration_seconds": "duration",
    "early_stopped": "whether the run ended before its budget",
    "elo": "rating of the net; of a candidate only on the old scale",
    "elo_bound": "`lower` or `upper` if one-sided games make `elo` only a bound",
    "elo_margin": "half the 95 % interval of `elo`",
    "fails_no_net_baseline": "the net would not pass the gate as a first champion",
    "elo_delta": "new minus previous",
    "elo_drop": "Elo points lost",
    "epoch": "pass over the window",
    "epochs": "passes over the window",
    "expected_sha256": "the champion's digest",
    "fence": "fencing token: seq of the assignment",
    "first_seq": "the first skipped transition",
    "final_loss": "at the last step",
    "forced": "whether a person promoted it without a gauntlet",
    "found_sha256": "digest of the file; left out if there is none",
    "free_bytes": "free on that disk",
    "from_sha256": "the net taken back",
    "games_completed": "games of this shard",
    "games_copied": "games in the new shards",
    "games_per_second": "of this shard",
    "games_played": "games so far, or in all",
    "job_id": "the job's id",
    "last_seq": "the last skipped transition",
    "loss": "sum of the losses",
    "model_id": "name or digest of a net",
    "model_path": "file name below `models/`",
    "model_sha256": "digest of the net",
    "new_elo": "rating now",
    "node_id": "the node it is about",
    "num_players": "set from `config_key`",
    "opponent": "the opponent",
    "opponent_results": "share of first places by opponent",
    "parent_sha256": "the net that training started from",
    "passed": "whether it may become champion",
    "path": "file or folder",
    "previous_elo": "rating before",
    "previous_sha256": "the earlier net",
    "previous_weights": "shares before",
    "promoted_at": "unix s",
    "quality_score": "share of samples that are usable",
    "reason": "text for people; of a condition: a code for programs",
    "recommendation": "text for people",
    "schema_version": "of the replicated state",
    "restarts": "since the node started",
    "sample_count": "new samples",
    "samples": "samples of the shard, or of the window",
    "samples_trained": "samples processed, including repetitions",
    "cause": "why renting has ended",
    "share": "the spent share of the budget",
    "severity": "`minor` (20 Elo), `moderate` (35), `severe` (50) or `critical` (75); of a condition: `info`, "
    "`warning` or `critical`",
    "shard_sha256": "digest of the shard",
    "stalled": "running without progress",
    "status": "state of the service ([states](../design/runtime.md#states-of-a-service))",
    "step": "steps so far",
    "steps": "steps of the run",
    "model_name": "the name that a user gave to the net",
    "supersedes": "digest of the previous champion",
    "threshold": "required samples",
    "threshold_bytes": "free space or memory that the node keeps",
    "thresholds": "required share by opponent",
    "to_sha256": "the restored net",
    "total_games": "games of this configuration so far",
    "trained_by": "the node that trained it",
    "trigger": "what caused it; for a rollback `manual`, `auto_elo` or `auto_error`",
    "version": "number in the registry",
    "vs_heuristic_rate": "share of first places against heuristic-v1",
    "vs_previous_rate": "the same against the champion",
    "vs_random_rate": "the same against random",
    "weights": "share of selfplay by configuration",
    "win_rate": "share of first places",
    "win_rate_high": "upper end of its 95 % interval",
    "win_rate_low": "lower end of its 95 % interval",
    "work_id": "the job's id",
    "work_type": "kind of job, such as `selfplay`",
}
PARTS_OF_CONFIG_KEY = ("board_type", "num_players")
KINDS = {"integer": "integer", "number": "number", "string": "text", "boolean": "true or false", "object": "object"}


def fields_of(kind: type[Event]) -> dict[str, dict[str, Any]]:
    """The payload's fields of an event with their JSON schemas."""
    properties = kind.model_json_schema()["properties"]
    return {name: schema for name, schema in properties.items() if name not in Event.model_fields}


def type_of(schema: dict[str, Any]) -> str:
    """What a field holds, in a word."""
    known = [part for part in schema.get("anyOf", [schema]) if part.get("type") != "null"]
    return KINDS[known[0]["type"]]


def event_reference() -> str:
    """The whole page."""
    lines = []
    used: dict[str, str] = {}
    for name, kind in EVENTS.items():
        fields = fields_of(kind)
        used |= {field: type_of(schema) for field, schema in fields.items()}
        listed = [field for field in fields if field not in PARTS_OF_CONFIG_KEY]
        payload = ", ".join(f"`{field}`{'' if kind.model_fields[field].is_required() else '?'}" for field in listed)
        lines.append(f"| `{name}` | {' '.join((kind.__doc__ or '').split())} | {payload} |")
    lines += ["", "## Aliases", "", "| alias | event |", "|---|---|"]
    lines += [f"| `{name}` | `{of}` |" for name, of in DataEventType.__members__.items() if name != of.value]
    lines += ["", "## Fields"]
    for type_name in KINDS.values():
        fields = sorted(field for field in used if used[field] == type_name)
        lines += ["", f"### {type_name.capitalize()}", "", *(f"* `{field}`: {FIELDS[field]}" for field in fields)]
    return HEAD + "\n".join(lines) + "\n"


if __name__ == "__main__":
    (ROOT / "docs" / "reference" / "events.md").write_text(event_reference())
