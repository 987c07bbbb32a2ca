"""A NodeClient with canned responses and a clock that only `sleep` advances. It opens no connection."""

from pydantic_core import to_json

from p2p.transport.client.node_client import NodeClient
from tests.support.builders.cluster_state import GAME

STARTED_AT = 1000.0


class ScriptedClient(NodeClient):
    """`responses` has a list for each "METHOD /path". Its last entry repeats, and exceptions are raised."""

    label = "the node"

    def __init__(self):
        self.responses = {}
        self.requests = []
        self.slept_s = 0.0

    def monotonic(self):
        return STARTED_AT + self.slept_s

    def sleep(self, seconds):
        self.slept_s += seconds

    def with_timeout(self, _timeout_s):
        return self

    def request(self, method, path, body=None, **_options):
        assert len(self.requests) < 1000, "the client does not give up"
        self.requests.append((f"{method} {path}", body))
        responses = self.responses[f"{method} {path.partition('?')[0]}"]
        response = responses.pop(0) if len(responses) > 1 else responses[0]
        if isinstance(response, Exception):
            raise response
        return response if isinstance(response, bytes) else to_json(response)

    def download(self, path, _bytes_max):
        return self.request("GET", path)

    def _open_response(self, *_):
        raise NotImplementedError


def job_response(**changes):
    """The response of `GET /jobs/j1`, by default about a training job that is running."""
    return {
        **dict.fromkeys(("node", "started_at", "cpu_s", "rss_bytes", "outcome")),
        **dict.fromkeys(("queued_at", "attempts", "priority", "cores", "attempts_max", "losses", "fence"), 1),
        **dict.fromkeys(("progress", "reason", "why"), "as it went"),
        "id": "j1",
        "kind": "training",
        "game": GAME,
        "status": "running",
        "spec": {},
        "history": [],
        **changes,
    }
