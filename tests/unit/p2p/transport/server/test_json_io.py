"""The body of a request is limited in size, time and depth."""

from types import SimpleNamespace

import pytest
from aiohttp import web

from p2p.transport.client.errors import RequestError
from p2p.transport.server.json_io import is_nested_too_deep, read_body
from tests.support.system.virtual_time import run_virtual


@pytest.mark.parametrize(
    ("declared", "outcome", "status"),
    [
        (6, b"", 413),
        (None, b"123456", 413),
        (None, web.HTTPRequestEntityTooLarge(5, 6), 413),
        (5, TimeoutError(), 408),
        (5, ConnectionResetError(), 400),
    ],
)
def test_a_body_that_is_too_long_late_or_broken_is_refused(declared, outcome, status):
    async def read():
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    request = SimpleNamespace(headers={}, content_length=declared, read=read)
    with pytest.raises(RequestError) as failure:
        run_virtual(read_body(request, limit_s=1, bytes_max=5))
    assert failure.value.status == status


def test_neither_siblings_nor_brackets_in_strings_count_as_depth():
    assert not is_nested_too_deep(b'[[], {"a": "[[["}, []]', 2)
    assert is_nested_too_deep(b'["]", {"a": []}]', 2)
