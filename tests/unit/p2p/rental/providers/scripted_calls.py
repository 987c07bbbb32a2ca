"""Calls to a provider whose answers the test has written; for adapters without a network."""

import json
from collections import deque
from typing import Any

from p2p.rental.providers.api_client import ApiResponse, ProviderEndpoint


class ScriptedCalls:
    """Answers each call with the next reply for its endpoint, and remembers what was asked."""

    def __init__(self, *answers: tuple[ProviderEndpoint, int, Any]) -> None:
        """`answers`: endpoint, status, and content as JSON or bytes."""
        self._responses = deque(answers)
        self.asked: list[tuple[ProviderEndpoint, tuple[str, ...], Any]] = []  # with the ids, and the query or the body

    async def request(self, endpoint: ProviderEndpoint, *ids: str, query: Any = None, body: Any = None) -> ApiResponse:
        self.asked.append((endpoint, ids, dict(query) if body is None and query is not None else body))
        expected, status, content = self._responses.popleft()
        assert expected == endpoint
        return ApiResponse(status, content if isinstance(content, bytes) else json.dumps(content).encode())

    def estimate_provider_time(self) -> None:
        """The responses have no date."""

    def body(self) -> Any:
        """The last body or query."""
        return self.asked[-1][2]
