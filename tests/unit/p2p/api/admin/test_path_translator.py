"""Orders that a follower hands on: its files travel by digest, and come back under its own names."""

import json
import time
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from managers.pipeline import Pipeline
from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import PromotionRequest, PromotionResult, PromotionTicket, RollbackResult
from managers.promotion.request_tickets import ticket_number
from p2p.api.admin import path_translator
from p2p.api.admin.path_translator import NOT_HERE_YET, NetPathTranslator
from p2p.api.leader_forwarder import FORWARDED_BY, ForwardedBodyRewriters
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.transport.server.error_responses import RequestError
from ringrift_core.commands.net import export_net_file
from ringrift_core.game.config_key import ConfigKey
from tests.support.builders.cluster_state import GAME
from tests.support.nodes.lone_node import build_facade
from tests.unit.p2p.api.admin.test_promotion_api import HEX8, Client, asked, get, post
from tests.unit.registry.nets import SavedNet, family

MINE = "models/mine.pth"
ABSENT = "ab" * 32


@pytest.fixture(scope="module")
def nets(tmp_path_factory: pytest.TempPathFactory) -> list[SavedNet]:
    return family(tmp_path_factory.mktemp("nets"), 3)


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(path_translator, "INSTALL_S", 0.0)


def follower(pipeline: Pipeline) -> tuple[FileCatalogue, Mapping[str, ForwardedBodyRewriters]]:
    """What a node has for others to fetch, and its translations."""
    catalogue = FileCatalogue(pipeline.node.folder, pipeline.files.game_counter.shards, time.monotonic)
    return catalogue, NetPathTranslator(build_facade(pipeline), catalogue).translations_by_route


async def told(translation: ForwardedBodyRewriters, body: Mapping[str, object]) -> Any:
    return json.loads(await translation.request(json.dumps(body).encode()))


@pytest.mark.parametrize("route", ["POST /admin/promote", "POST /admin/distribute-model"])
def test_the_leader_is_told_the_digest_of_a_file_and_may_fetch_it(tmp_path: Path, nets: list[SavedNet], route: str):
    async def ask(_client: Client, pipeline: Pipeline) -> None:
        (tmp_path / MINE).write_bytes(b"any bytes: the leader reads them")
        catalogue, translations = follower(pipeline)
        order = await told(translations[route], {"model_path": MINE, **HEX8, "force": True})
        sha256 = Path(order["model_path"]).stem
        assert order == {"model_path": model_path_for_digest(sha256), **HEX8, "force": True}
        assert catalogue.find_path(sha256) == tmp_path / MINE
        assert catalogue.read_chunk_digests(sha256) is not None
        with pytest.raises(RequestError, match=r"other\.pth: this file does not exist"):
            await told(translations[route], {"model_path": "models/other.pth", **HEX8})

    asked(tmp_path, nets[:1], ask, serving=False)


def test_the_result_of_a_rollback_does_not_name_the_file_of_the_leader(tmp_path: Path, nets: list[SavedNet]):
    async def ask(_client: Client, pipeline: Pipeline) -> None:
        translation = follower(pipeline)[1]["POST /admin/rollback"]
        result = RollbackResult(
            model_id=GAME, success=True, from_version=7, from_sha256=nets[1].sha256, to_version=8,
            to_sha256=nets[0].sha256, canonical_path="/of/the/leader",
        )  # fmt: skip
        answer = RollbackResult.model_validate_json(await translation.response(result.model_dump_json().encode()))
        assert (answer.from_version, answer.to_version, answer.canonical_path) == (7, 8, None)

    asked(tmp_path, nets, ask)


def test_answers_name_the_files_of_the_node_that_was_asked(tmp_path: Path, nets: list[SavedNet]):
    async def ask(_client: Client, pipeline: Pipeline) -> None:
        (tmp_path / MINE).write_bytes(b"no net")
        translation = follower(pipeline)[1]["POST /admin/promote"]
        order = PromotionRequest(**await told(translation, {"model_path": MINE, **HEX8}))
        sha256 = Path(order.model_path).stem
        error = f"net {sha256[:16]} was discarded: /leader/incoming/{sha256}.pth: damaged"
        result = PromotionResult(game=GAME, promoted=True, sha256=sha256, canonical_path="/of/the/leader")
        ticket = PromotionTicket(number=1, request=order, error=error, result=result)
        answer = PromotionTicket.model_validate_json(await translation.response(ticket.model_dump_json().encode()))
        assert answer.error == f"net {sha256[:16]} was discarded: {tmp_path / MINE}: damaged"
        assert answer.result is not None
        assert (answer.result.canonical_path, answer.result.remark) == (None, NOT_HERE_YET)

    asked(tmp_path, nets[:1], ask, serving=False)


def test_the_leader_fetches_a_net_first_from_the_node_that_hands_the_order_on(tmp_path: Path, nets: list[SavedNet]):
    async def ask(client: Client, pipeline: Pipeline) -> Any:
        fetched: list[tuple[str, ConfigKey, str | None]] = []

        async def fetch(game: str, sha256: str, holder: str | None) -> None:
            fetched.append((sha256, ConfigKey.parse(game), holder))

        pipeline.intake.inputs = SimpleNamespace(fetch_net=fetch)
        body = {"model_path": model_path_for_digest(ABSENT), **HEX8, "force": True, "reason": "I know it"}
        answer = await client.post("/admin/promote", json=body, headers={FORWARDED_BY: "b"})
        ticket = await answer.json()
        assert (answer.status, ticket["number"], ticket["progress"]) == (202, ticket_number(ABSENT), "done")
        return fetched, ticket["error"]

    fetched, error = asked(tmp_path, nets[:1], ask)
    assert fetched == [(ABSENT, ConfigKey.parse(GAME), "b")]
    assert "this file does not exist" in error


def test_a_dry_run_needs_its_file_on_the_node_that_was_called(tmp_path: Path, nets: list[SavedNet]):
    async def scenario(client: Client, pipeline: Pipeline) -> None:
        body = {"board_type": "HEX8", "num_players": "2", "dry_run": True, "reason": None}
        for path, status in ((None, 200), ("expert", 200), (MINE, 404), (model_path_for_digest(ABSENT), 404)):
            assert (await post(client, "/admin/promote", {**body, "model_path": path}))[0] == status
        body["model_path"] = MINE
        with pytest.raises(RequestError, match="does not exist"):
            await told(follower(pipeline)[1]["POST /admin/promote"], body)
        assert (await client.post("/admin/promote", json=body, headers={FORWARDED_BY: "b"})).status == 200

    asked(tmp_path, nets[:1], scenario, serving=False)


def test_an_export_is_forwarded_and_promoted_as_a_standard_checkpoint(tmp_path: Path, nets: list[SavedNet]):
    export_net_file(tmp_path / "models/mine.safetensors", nets[1].path, None)

    async def scenario(client: Client, pipeline: Pipeline) -> None:
        body = {"model_path": "mine.safetensors", **HEX8, "force": True}
        forwarded = await told(follower(pipeline)[1]["POST /admin/promote"], body)
        _, ticket = await post(client, "/admin/promote", body)
        while ticket["progress"] != "done":
            _, ticket = await get(client, f"/admin/promote/{ticket['number']}")
        assert forwarded["model_path"] == model_path_for_digest(ticket["result"]["sha256"])

    asked(tmp_path, nets[:1], scenario)
    assert (tmp_path / f"models/canonical_{GAME}.pth").read_bytes().startswith(b"PK")
