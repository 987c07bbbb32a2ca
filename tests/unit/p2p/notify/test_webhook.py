"""One attempt to post to a real server; retries are tested in virtual time, in tests/sim/test_notifications.py."""

import asyncio

import pytest

from p2p.notify import webhook
from tests.support.system.webhook_receiver import SECRET, running_receiver


def post(url):
    delivery = asyncio.run(webhook.Webhook("notify.url", url).post({"text": "hello"}))
    assert SECRET not in delivery.model_dump_json()
    return delivery


@pytest.mark.parametrize(
    ("response", "delivered", "detail"),
    [
        (b"HTTP/1.0 204 No Content\r\n\r\n", True, "responded with status 204"),
        (b"HTTP/1.0 500 Error\r\n\r\n", False, "responded with status 500"),
        (b"HTTP/1.0 307 Moved\r\nLocation: /elsewhere\r\n\r\n", False, "responded with status 307"),
        (b"220 mail server\r\n\r\n", False, "did not send a valid HTTP response"),
    ],
)
def test_only_a_2xx_status_counts_as_delivered(response, delivered, detail):
    with running_receiver(response) as receiver:
        delivery = post(receiver.url)
    assert receiver.payloads == [{"text": "hello"}]
    assert delivery.delivered == delivered
    assert delivery.detail.startswith(detail)


def test_a_hanging_receiver_times_out(monkeypatch):
    monkeypatch.setattr(webhook, "TIMEOUT_S", 0.1)
    with running_receiver(None) as receiver:
        assert post(receiver.url).detail == "has not responded within 0.1 s"


def test_a_closed_port_is_reported():
    with running_receiver() as receiver:
        pass
    assert post(receiver.url).detail.startswith("cannot be reached")


def test_a_refusal_is_passed_on_without_the_secret_url():
    body = f"channel_is_archived\n\x1b[31mCannot POST /{SECRET}?key=abc%2Fdefghi (abc/defghi) {'x' * 100_000}"
    with running_receiver(f"HTTP/1.0 410 Gone\r\n\r\n{body}".encode()) as receiver:
        detail = post(f"{receiver.url}?key=abc%2Fdefghi").detail
    assert detail.startswith("responded with status 410: channel_is_archived Cannot POST")
    assert "defghi" not in detail
