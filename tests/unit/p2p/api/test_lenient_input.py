"""Input as people send it: every field of every body, query and file that users write."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

import pytest
from pydantic import BaseModel, ValidationError

from p2p.api.routes import ROUTES
from p2p.api.schemas.requests import PromoteRequest
from p2p.auth.principals import NODES
from p2p.transport.server.error_responses import NODE_PATHS, RequestError, parse_json_body, parse_request_body
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.input_coercion import Schema, coerce_fields, schema_alternatives
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.hosts_file import SshHost, read_hosts
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.config.schema import GameConfigEntry
from ringrift_core.config.settings_catalog import all_settings, get_setting
from ringrift_core.jobs.spec import AnySpec, read_spec
from ringrift_core.serving.schemas import MoveRequest
from tests.support.nodes.games_node import games_node

USER_ROUTES = [route for route in ROUTES if not route.pattern.startswith(NODE_PATHS)]
BODIES = dict.fromkeys(route.body for route in USER_ROUTES if route.body and route.body.model_fields)
WORDS = {
    "game": "hex8_2p",
    "model_id": "hex8_2p",
    "board_type": "hex8",
    "who": "expert",
    "to_sha256": "abcdef01",
    "rules": "ab",
}
PROMOTE = {"board_type": "HEX8", "num_players": "2", "dry_run": "True", "reason": None}


def variants(schema: Schema, definitions: Schema, name: str = "") -> Iterator[tuple[object, object]]:
    """Pairs of what a person may write, and what it means."""
    for option in schema_alternatives(schema, definitions):
        kind = option.get("type")
        if choices := option.get("enum", [option["const"]] if "const" in option else []):
            yield from ((str(choice).upper(), choice) for choice in choices)
        elif kind == "string":
            yield (WORDS[name].upper(), WORDS[name]) if name in WORDS else (" Text 1 ", " Text 1 ")
        elif kind == "array" and "items" in option:
            yield from (([sent], [meant]) for sent, meant in variants(option["items"], definitions, name))
        for field, below in option.get("properties", {}).items():
            yield from (({field: sent}, {field: meant}) for sent, meant in variants(below, definitions, field))
            keeps_null = field in option.get("required", ()) or '"null"' in json.dumps(below.get("anyOf"))
            yield {field: None}, {field: None} if keeps_null else {}
        yield from {
            "integer": (("3", 3), (3.0, 3), (" 3.0", 3)),
            "number": (("0.5", 0.5), ("1E-3", 0.001)),
            "boolean": (("TRUE", True), ("false", False), (0, False)),
        }.get(kind, ())


@pytest.mark.parametrize("model", [*BODIES, SshHost, GameConfigEntry, *get_args(AnySpec)])
def test_every_field_is_normalized(model: type[BaseModel]):
    schema = model.model_json_schema()
    sent, meant = zip(*variants(schema, schema.get("$defs", {})), strict=True)
    assert [repr(coerce_fields(fields, model)) for fields in sent] == list(map(repr, meant))


def test_every_setting_may_be_quoted_in_capitals_or_null(tmp_path: Path):
    path, defaults = tmp_path / "settings.yaml", load_settings(environment={}).settings
    scalars = [key for key, setting in all_settings().items() if not setting.types & {"string", "array"}]
    quoted = {key: str(value).upper() for key in scalars if (value := get_setting(defaults, key)) is not None}
    nulls = {key: None for key, setting in all_settings().items() if "null" not in setting.types}
    for values in (quoted, nulls):
        path.write_text(json.dumps(values))
        assert load_settings(path, environment={}).settings == defaults


def test_files_accept_ordinary_forms_and_name_a_wrong_field(tmp_path: Path):
    path = tmp_path / "file"
    path.write_text('hosts: {a: {ssh_host: null, ssh_port: "2222", status: null}}')
    assert read_hosts(path).hosts == (SshHost(name="a", ssh_host="a", ssh_port=2222),)
    path.write_text('rental: {machines: [{provider: Vast, max_dollars_per_hour: "0.45", disk_gb: 30.7}]}')
    assert load_settings(path).settings.rental.machines == (
        MachineRequest(provider="vast", max_dollars_per_hour=0.45, disk_gb=31),
    )
    path.write_text('rental: {machines: [{provider: vast}, {provider: vast, max_dollars_per_hour: "0,45"}]}')
    with pytest.raises(ConfigError, match=r"rental\.machines, entry 2: .?max_dollars_per_hour"):
        load_settings(path)
    spec = {
        "kind": "Selfplay",
        "game": "Hex8_2P",
        "model": "random",
        "out": "o",
        "seed": "1",
        "games": 2,
        "device": None,
    }
    path.write_text(json.dumps(spec))
    assert (read_spec(path).game, read_spec(path).device) == ("hex8_2p", "auto")


def test_a_time_is_rounded():
    bodies = (json.dumps({"game": "hex8_2p", "ms": ms}).encode() for ms in (333.3, "333.7", 0.2))
    assert [parse_json_body(body, MoveRequest, lenient=True).ms for body in bodies] == [333, 334, 1]


@pytest.mark.parametrize(
    ("field", "value"),
    [("sims", 2.5), ("ms", -0.4), ("ms", "1e999"), ("ms", float("nan")), ("ms", "1,5"), ("level", "Best"), ("x", None)],
)
def test_what_makes_no_sense_is_refused_by_name(field: str, value: object):
    with pytest.raises(RequestError) as refusal:
        parse_json_body(json.dumps({"game": "hex8_2p", field: value}).encode(), MoveRequest, lenient=True)
    assert refusal.value.details[0].startswith(f"{field}: ")


def test_messages_between_nodes_and_stored_records_stay_strict():
    class Message:
        path = "/cluster/propose"

        async def read(self) -> bytes:
            return json.dumps(PROMOTE).encode()

    assert [route.pattern for route in USER_ROUTES if route.body and route.principals <= NODES] == []
    with pytest.raises(RequestError):
        asyncio.run(parse_request_body(Message(), PromoteRequest))
    with pytest.raises(ValidationError):
        MachineRequest.model_validate_json('{"provider": "Vast"}')


def test_a_node_accepts_ordinary_queries(tmp_path: Path):
    words = {"game": "Hex8-2P", "peers": "FULL", "status": "Active", "kind": "Selfplay", "weight": "Outcome",
             "cause": "Any", "fields": "Node_ID, node_id", "result": "Ring", "types": "training_completed"}  # fmt: skip

    async def run() -> None:
        async with games_node(tmp_path, as_admin=True) as node:
            for route in (route for route in USER_ROUTES if route.queries and "{" not in route.pattern):
                for query in () if route.forwarded else route.queries:  # this node has no leader
                    word = "Net" if (route.pattern, query.name) == ("/manifest", "kind") else words.get(query.name, "")
                    await node.request("GET", f"{route.pattern}?{query.name}={'1.0' if query.number else word}")
                    if route.pattern not in {"/curves", "/play/players"}:  # these require a game
                        await node.request("GET", f"{route.pattern}?{query.name}=null")

    asyncio.run(run())
