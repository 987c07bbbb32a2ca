"""Translates file paths of this node in commands that it forwards, and in the leader's responses.

`model_path` names a file under `models/` of the node that received the command. The leader gets the digest of the file
instead, as `versions/DIGEST.pth`, and fetches the net from this node. In responses, paths become those of this node.
"""

import json
import re
from collections.abc import Mapping
from pathlib import Path

from pydantic import ValidationError

from managers.promotion.net_importer import VERSION, model_path_for_digest
from managers.promotion.records import PromotionTicket, RollbackResult
from managers.promotion.request_tickets import ticket_number
from p2p.api.admin.champions import (
    find_game_learner_for_net,
    find_net_file,
    require_net_exists,
)
from p2p.api.leader_forwarder import ForwardedBodyRewriters
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.nets import AddNetRequest
from p2p.api.schemas.requests import DistributeRequest, PromoteRequest
from p2p.api.schemas.responses import PromotionsResponse
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.transport.server.error_responses import parse_json_body
from ringrift_core.game.config_key import ConfigKey

INSTALL_S = 3.0  # how long a response waits for this node to install a new champion
NOT_HERE_YET = "the net is now champion, but this node has not installed its file yet"


class NetPathTranslator:
    """Translates between one node and its leader."""

    def __init__(self, node: NodeFacade, catalogue: FileCatalogue) -> None:
        self._node = node
        self._catalogue = catalogue
        self._installer = node.local.installer

    @property
    def translations_by_route(self) -> Mapping[str, ForwardedBodyRewriters]:
        """The translations, by route."""
        localize = self._localize_response_paths
        return {
            "POST /admin/promote": ForwardedBodyRewriters(self._rewrite_promote_body, localize),
            "GET /admin/promote": ForwardedBodyRewriters(response=self._localize_ticket_list),
            "GET /admin/promote/{number}": ForwardedBodyRewriters(response=localize),
            "POST /admin/distribute-model": ForwardedBodyRewriters(self._rewrite_distribute_body, localize),
            "POST /admin/models": ForwardedBodyRewriters(self._rewrite_add_net_body),
            "POST /admin/rollback": ForwardedBodyRewriters(response=self._localize_rollback),
        }

    # ---- requests ----

    async def _rewrite_promote_body(self, content: bytes) -> bytes:
        body = parse_json_body(content, PromoteRequest, lenient=True)
        if body.dry_run:
            await require_net_exists(self._node, body)
            return content
        path, sha256 = await find_net_file(self._node, body.model_path, body.config_key)
        self._node.promotion.log.remember_path(ticket_number(sha256), body.model_path)
        return patch_json(content, {"model_path": await self._share_as_digest_path(path, sha256)})

    async def _rewrite_add_net_body(self, content: bytes) -> bytes:
        body = parse_json_body(content, AddNetRequest, lenient=True)
        path, sha256 = await find_net_file(self._node, body.model_path, ConfigKey.parse_typed(body.game))
        return patch_json(content, {"model_path": await self._share_as_digest_path(path, sha256)})

    async def _rewrite_distribute_body(self, content: bytes) -> bytes:
        body = parse_json_body(content, DistributeRequest, lenient=True)
        path, sha256 = await find_net_file(self._node, body.model_path)
        key = ConfigKey.parse(find_game_learner_for_net(self._node, body, path, sha256).game)
        if body.force:
            self._node.promotion.log.remember_path(ticket_number(sha256), body.model_path)
        game_fields = {"board_type": key.board_type, "num_players": key.players}
        return patch_json(content, {"model_path": await self._share_as_digest_path(path, sha256), **game_fields})

    async def _share_as_digest_path(self, path: Path, sha256: str) -> str:
        """Offer a file to other nodes, and return the path that names it by its digest."""
        # Check first, because the leader registers the net as soon as it has fetched the file.
        self._catalogue.add_unlisted_file(sha256, path)
        return model_path_for_digest(sha256)

    # ---- responses ----

    async def _localize_response_paths(self, content: bytes) -> bytes:
        """Put this node's paths into a ticket."""
        try:
            ticket = PromotionTicket.model_validate_json(content)
        except ValidationError:  # the plan of a dry run, or the nodes that have installed a champion
            return content
        return (await self._localize_ticket_paths(ticket, INSTALL_S)).model_dump_json().encode()

    async def _localize_rollback(self, content: bytes) -> bytes:
        result = RollbackResult.model_validate_json(content)
        sha256 = result.to_sha256 or ""
        local_fields = {"canonical_path": await self._installer.wait_installed(result.model_id, sha256, INSTALL_S)}
        if result.success:
            local_fields["failure_reason"] = self._installer.describe_failure(result.model_id, sha256)
        return result.model_copy(update=local_fields).model_dump_json().encode()

    async def _localize_ticket_list(self, content: bytes) -> bytes:
        response = PromotionsResponse.model_validate_json(content)
        tickets = tuple([await self._localize_ticket_paths(ticket, 0.0) for ticket in response.requests])
        return response.model_copy(update={"requests": tickets}).model_dump_json().encode()

    async def _localize_ticket_paths(self, ticket: PromotionTicket, install_s: float) -> PromotionTicket:
        digest_path = VERSION.search(ticket.request.model_path)
        number = ticket.number if digest_path is None else ticket_number(digest_path[1])
        ticket = self._node.promotion.log.with_original_model_path(ticket, number)

        # An error names the leader's copy of the file. Name the user's file instead.
        path = None if digest_path is None else self._catalogue.unlisted.get(digest_path[1])
        if digest_path is not None and path is not None:
            error = re.sub(rf"\S*{digest_path[1]}[.]pth", lambda _: str(path), ticket.error)
            ticket = ticket.model_copy(update={"error": error})

        result = ticket.result
        if result is None or result.canonical_path is None:
            return ticket
        installed_path = await self._installer.wait_installed(result.game, result.sha256 or "", install_s)
        failure = self._installer.describe_failure(result.game, result.sha256 or "")
        remark = "" if installed_path or failure else NOT_HERE_YET
        local_fields = {"canonical_path": installed_path, "failure_reason": failure, "remark": remark}
        return ticket.model_copy(update={"result": result.model_copy(update=local_fields)})


def patch_json(content: bytes, changes: Mapping[str, object]) -> bytes:
    """Change some fields of a JSON body. A value of None removes the field."""
    fields = {**json.loads(content), **changes}
    return json.dumps({name: value for name, value in fields.items() if value is not None}).encode()
