"""PromotionController: a client that promotes nets, at the node in this process or at one over HTTP."""

import asyncio
from typing import Self

from managers.promotion.records import PromotionRequest, PromotionResult
from managers.state.ports import BusyError
from p2p.api.schemas.responses import PromotionsResponse
from p2p.client.attached import node_on_this_thread
from p2p.client.node_http import node_http
from p2p.client.promotion_client import PROMOTE_PATH, PromotionClient, make_http_caller
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey

VERDICT_S = 25 * 3600.0  # time limit for a gauntlet, including its time in the queue


class PromotionController:
    """Evaluates nets, and promotes those that pass."""

    @classmethod
    def get_instance(cls) -> Self:
        """Create a controller, as calling the class does."""
        return cls()

    @property
    def last_evaluation(self) -> PromotionResult | None:
        """The result of the latest finished gauntlet, whoever requested it."""
        pipeline = node_on_this_thread()
        if pipeline is not None:
            return pipeline.promotion.last_evaluation
        return node_http().get(PROMOTE_PATH, PromotionsResponse).last_evaluation

    async def evaluate_and_promote(
        self, model_path: str, board_type: str, num_players: int, gauntlet_games: int | None = None
    ) -> PromotionResult:
        """Evaluate a net of the node's `models/` in a gauntlet, wait for the result, and promote the net if it passes.

        Raises RulesError for invalid arguments, StorageError if the file is missing, BusyError if too many requests are
        waiting.
        """
        key = ConfigKey(board_type, num_players)
        return await _promote_and_wait(PromotionRequest.from_key(key, model_path, gauntlet_games=gauntlet_games))

    async def force(self, model_path: str, board_type: str, num_players: int, reason: str) -> PromotionResult:
        """Promote a net without any games, even if it is blocked. Raises the errors of `evaluate_and_promote`."""
        key = ConfigKey(board_type, num_players)
        return await _promote_and_wait(PromotionRequest.from_key(key, model_path, force=True, reason=reason))


async def _promote_and_wait(request: PromotionRequest) -> PromotionResult:
    client = PromotionClient(make_http_caller(node_http()))
    try:
        async with asyncio.timeout(VERDICT_S):
            return await client.promote(request, lambda _: None)
    except NodeRefusal as refusal:
        if refusal.status == 404:
            raise StorageError(str(refusal)) from refusal
        if refusal.status == 409:
            raise BusyError(str(refusal)) from refusal
        raise
