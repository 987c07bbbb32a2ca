"""When a notifier delivers, waits and retries."""

import asyncio
from types import SimpleNamespace

from managers.runtime.condition import Condition, ConditionRegistry, ConditionType
from p2p.notify import notifier
from p2p.notify.notifier import StandaloneSenderPolicy, build_notify_service
from p2p.notify.schemas import WebhookDeliveryResult
from tests.support.nodes.direct_calls import in_background, in_virtual_time, now

PROBLEM = Condition(type=ConditionType.BACKUP_STALLED, message="the disk is full")


@in_virtual_time
async def test_a_lasting_problem_is_retried_with_backoff_until_it_arrives_once(monkeypatch):
    posts = []
    registry = ConditionRegistry(now)
    registry.add_source(lambda: [PROBLEM])
    registry.refresh()

    async def post(webhook, payload):
        posts.append(SimpleNamespace(**payload, conditions=[condition.message for condition in registry.refresh()]))
        return WebhookDeliveryResult(receiver=webhook.name, delivered=len(posts) > 5, detail="is down")

    monkeypatch.setattr(notifier.Webhook, "post", post)
    monkeypatch.setattr(notifier, "POLL_S", 10)
    monkeypatch.setattr(notifier, "RETRY_S", (20, 50))
    service = build_notify_service({"chat": "http://chat.test"}, StandaloneSenderPolicy("serve", str), registry, now)
    async with in_background(service.run(lambda: None)):
        await asyncio.sleep(notifier.NOTIFY_AFTER_S + 600)
    assert [attempt.at - posts[0].at for attempt in posts] == [0, 20, 70, 120, 170, 220]
    assert "disk is full" in posts[-1].text
    assert "Notifications cannot be delivered: chat is down." in posts[-1].conditions
    assert len(registry.refresh()) == 1
