"""Exceptions become responses that reveal no internals."""

from types import SimpleNamespace

import pytest
from aiohttp import web

from managers.files.file_ref import FileRef
from p2p.transport.client.errors import RequestError
from p2p.transport.server.error_responses import CLIENT_GONE, error_middleware, parse_json_body
from ringrift_core.errors import InvariantError, RingriftError, StorageError
from tests.support.system.virtual_time import run_virtual


@pytest.mark.parametrize(
    ("error", "is_closed", "status", "text"),
    [
        (StorageError("disk full"), False, 503, "disk full"),
        (TimeoutError(), False, 503, "no answer"),
        (RingriftError("for users"), False, 500, "for users"),
        (InvariantError("secret"), False, 500, "internal error"),
        (KeyError("secret"), True, 500, "internal error"),
        (ConnectionResetError(), False, 500, "internal error"),
        (ConnectionResetError(), True, CLIENT_GONE, ""),
        (web.HTTPMethodNotAllowed("PUT", ["GET"]), False, 405, "method_not_allowed"),
    ],
)
def test_each_error_has_its_status_and_message(error, is_closed, status, text):
    async def fail(_request):
        raise error

    request = SimpleNamespace(method="PUT", path="/", transport=SimpleNamespace(is_closing=lambda: is_closed))
    response = run_virtual(error_middleware(request, fail))
    assert response.status == status
    assert text in (response.text or "")
    assert response.headers.get("Allow") == ("GET" if status == 405 else None)


def test_a_body_that_is_not_json_is_refused():
    with pytest.raises(RequestError, match="not valid JSON"):
        parse_json_body(b"{", FileRef)
