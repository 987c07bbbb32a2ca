"""Errors are described in full, and never by an empty text."""

import errno
import json
import os

import pytest

from p2p.transport.client.errors import describe_connect_error, parse_error_body


def test_a_connection_error_has_a_reason_even_without_a_message():
    for error, reason in [
        (TimeoutError(), "no answer in time"),
        (TimeoutError("slow"), "slow"),
        (OSError(errno.ECONNREFUSED, "Connect call failed"), os.strerror(errno.ECONNREFUSED)),
        (OSError(0, "no relay"), "no relay"),
        (ConnectionResetError(), "ConnectionResetError"),
        (ValueError("bad port"), "bad port"),
        (ValueError(), "ValueError"),
    ]:
        assert describe_connect_error(error) == reason


@pytest.mark.parametrize(
    ("details", "text"),
    [(None, "ask b"), ({"leader": "b", "term": 3}, "ask b; term: 3"), (["b", "later"], "ask b; later")],
)
def test_details_are_appended_unless_the_message_has_them(details, text):
    assert parse_error_body(json.dumps({"error": {"message": "ask b", "details": details}})).text == text
