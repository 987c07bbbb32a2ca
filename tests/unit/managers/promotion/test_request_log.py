"""The positions and outcomes of promotion requests, across a restart."""

from managers.promotion.records import PromotionRequest, PromotionTicket
from managers.promotion.request_log import RequestLog
from tests.support.builders.cluster_state import KEY
from tests.support.system.threadless_loop import threadless


def ticket(number, path="unknown", **fields):
    return PromotionTicket(number=number, request=PromotionRequest.from_key(KEY, path), **fields)


@threadless
async def test_an_outcome_is_stored_with_the_open_requests_for_its_net_only(tmp_path):
    log = RequestLog()
    await log.open(tmp_path / "data/requests.json")
    await log.add(ticket(8, "other"), None)
    await log.add(ticket(7), None)
    await log.add(ticket(7), ticket(7, progress="done", error="first"))
    await log.add(ticket(7), ticket(7, progress="done", error="second"))
    await log.add(ticket(7), ticket(7, error="not done"))

    restarted = RequestLog()
    await restarted.open(tmp_path / "data/requests.json")
    assert [entry.error for entry in restarted.accepted.values()] == ["", "first", "second", "", ""]
    assert restarted.saved_position == log.saved_position == 5
    assert restarted.latest_positions(after=1) == {7: 5}
    assert restarted.with_original_model_path(ticket(8), 8) == ticket(8, "other")


@threadless
async def test_only_the_latest_requests_and_paths_are_kept(monkeypatch):
    monkeypatch.setattr("managers.promotion.request_log.ENTRIES_MAX", 2)
    log = RequestLog()
    for number in (7, 8, 7, 9):
        await log.add(ticket(number, "sent"), None)
    assert (list(log.accepted), log.saved_position) == ([3, 4], 0)
    paths = [log.with_original_model_path(ticket(number), number).request.model_path for number in (7, 8, 9)]
    assert paths == ["sent", "unknown", "sent"]
