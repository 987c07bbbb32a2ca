"""Translates file paths and version numbers of this node in commands that it forwards, and in the leader's responses.

`model_path` names a file under `models/` of the node that received the command. The leader gets the digest of the file
instead, as `versions/DIGEST.pth`, and fetches the net from this node. A version is sent as a digest too, because
the leader may number its nets differently. In responses, paths become those of this node.
"""

import asyncio
import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TypeVar

from pydantic import BaseModel, ValidationError

from managers.promotion.manual_rollback import RollbackResult
from managers.promotion.net_intake import VERSION, version_path
from managers.promotion.promotion_ticket import PromotionTicket, ticket_number
from managers.promotion.version_numbers import VersionNumbers
from p2p.api.answers import PromotionsResponse
from p2p.api.distribution_api import file_of, learner_of, require_strategy_support
from p2p.api.forms import DistributeRequest
from p2p.api.forwarding import Translation
from p2p.api.nets.records import AddNetRequest
from p2p.api.node_facade import NodeFacade
from p2p.api.promotion_api import require_model
from p2p.api.promotion_forms import PromoteRequest, RollbackSection
from p2p.exchange.catalogue import Catalogue
from p2p.net.errors import parse_json_body
from ringrift_core.game.config_key import ConfigKey

INSTALL_S = 3.0  # for a champion to be installed here after the leader has it
NOT_HERE_YET = "the net is now champion, but this node has not installed its file yet"
EARLIER = (
    "the leader runs an older version of RingRift that cannot handle this request from another node: update it, "
    "or send the request to it directly (`ringrift-p2p status` shows the leader)"
)
SIGNS_OF_EARLIER = (b".pth: there is no such file", b"to_sha256")  # in refusals of a leader that knows no digests
ResponseT = TypeVar("ResponseT", bound=BaseModel)


class NetPathTranslator:
    """Translates between one node and its leader."""

    def __init__(self, node: NodeFacade, catalogue: Catalogue) -> None:
        self._node = node
        self._catalogue = catalogue
        self._installer = node.local.installer

    @property
    def by_route(self) -> Mapping[str, Translation]:
        """The translations, by route."""
        return {
            "POST /admin/promote": Translation(self._promotion, self._localize_response, plain_refusal),
            "GET /admin/promote": Translation(response=self._requests),
            "GET /admin/promote/{number}": Translation(response=self._localize_response),
            "POST /admin/distribute-model": Translation(self._distribution, self._localize_response, plain_refusal),
            "POST /admin/models": Translation(self._addition),
            "POST /admin/rollback": Translation(self._rollback, self._localize_response, plain_refusal),
        }

    # ---- orders ----

    async def _promotion(self, content: bytes) -> bytes:
        body = parse_json_body(content, PromoteRequest, lenient=True)
        if body.dry_run:
            await require_model(self._node, body)
            return content
        path, sha256 = await file_of(self._node, body.model_path, body.config_key)
        self._node.promotion.log.remember_path(ticket_number(sha256), body.model_path)
        return changed(content, {"model_path": self._offered(path, sha256)})

    async def _addition(self, content: bytes) -> bytes:
        body = parse_json_body(content, AddNetRequest, lenient=True)
        path, sha256 = await file_of(self._node, body.model_path, ConfigKey.parse_typed(body.game))
        return changed(content, {"model_path": self._offered(path, sha256)})

    async def _distribution(self, content: bytes) -> bytes:
        body = parse_json_body(content, DistributeRequest, lenient=True)
        require_strategy_support(self._node, body)  # an older leader would only report an unknown field
        path, sha256 = await file_of(self._node, body.model_path)
        key = ConfigKey.parse(learner_of(self._node, body, path, sha256).game)
        if body.force:
            self._node.promotion.log.remember_path(ticket_number(sha256), body.model_path)
        game = {"board_type": key.board_type, "num_players": key.players}
        return changed(content, {"model_path": self._offered(path, sha256), **game})

    def _offered(self, path: Path, sha256: str) -> str:
        """A path that names a net by its digest; it also lets other nodes fetch the file from now on."""
        self._catalogue.serve_unlisted(sha256, path)
        return version_path(sha256)

    async def _rollback(self, content: bytes) -> bytes:
        body = parse_json_body(content, RollbackSection, lenient=True)
        numbers = await self._numbers(str(ConfigKey.parse(body.game)))
        return changed(
            content, {"to_version": None, "to_sha256": numbers.resolve_digest(body.to_version, body.to_sha256)}
        )

    async def _numbers(self, game: str) -> VersionNumbers:
        return await asyncio.to_thread(VersionNumbers, self._node.state.learner(game), self._installer.registry)

    # ---- answers ----

    async def _localize_response(self, content: bytes) -> bytes:
        """A ticket or the result of a rollback, with the files and versions of this node."""
        if (ticket := read(content, PromotionTicket)) is not None:
            return (await self._ticket(ticket, INSTALL_S)).model_dump_json().encode()
        if (result := read(content, RollbackResult)) is None:
            return content
        numbers = await self._numbers(result.model_id)
        here = {
            "from_version": numbers.listed.get(result.from_sha256 or ""),
            "to_version": numbers.listed.get(result.to_sha256 or ""),
            "canonical_path": await self._installer.wait_installed(result.model_id, result.to_sha256 or "", INSTALL_S),
        }
        return result.model_copy(update=here).model_dump_json().encode()

    async def _requests(self, content: bytes) -> bytes:
        if (response := read(content, PromotionsResponse)) is None:
            return content
        tickets = tuple([await self._ticket(ticket, 0.0) for ticket in response.requests])
        return response.model_copy(update={"requests": tickets}).model_dump_json().encode()

    async def _ticket(self, ticket: PromotionTicket, install_s: float) -> PromotionTicket:
        named = VERSION.search(ticket.request.model_path)
        ticket = self._node.promotion.log.restore_path(
            ticket, ticket.number if named is None else ticket_number(named[1])
        )
        path = None if named is None else self._catalogue.unlisted.get(named[1])
        if named is not None and path is not None:
            error = re.sub(rf"\S*{named[1]}[.]pth", lambda _: str(path), ticket.error)
            ticket = ticket.model_copy(update={"error": error})
        result = ticket.result
        if result is None or result.canonical_path is None:
            return ticket
        installed = await self._installer.wait_installed(result.game, result.sha256 or "", install_s)
        here = {"canonical_path": installed, "remark": "" if installed else NOT_HERE_YET}
        return ticket.model_copy(update={"result": result.model_copy(update=here)})


async def plain_refusal(content: bytes) -> bytes:
    """The leader's refusal, replaced by one that says what to do if the leader runs an earlier version."""
    if not any(sign in content for sign in SIGNS_OF_EARLIER):
        return content
    return json.dumps({"error": {"code": "earlier_version", "message": EARLIER, "details": []}}).encode()


def changed(content: bytes, changes: Mapping[str, object]) -> bytes:
    """A JSON body with some fields changed; None removes a field."""
    fields = {**json.loads(content), **changes}
    return json.dumps({name: value for name, value in fields.items() if value is not None}).encode()


def read(content: bytes, schema: type[ResponseT]) -> ResponseT | None:
    """Parse a response; None if it has another form, as a node of another version may send."""
    try:
        return schema.model_validate_json(content)
    except ValidationError:
        return None
