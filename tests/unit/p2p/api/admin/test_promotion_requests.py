"""A promotion request reads back as it was sent: by its number, by its position and in the list."""

import json

import pytest

from managers.promotion import manual_promotion
from managers.promotion.records import PromotionRequest, PromotionTicket
from managers.promotion.request_log import RequestLog
from managers.promotion.request_tickets import ticket_number
from tests.unit.p2p.api.admin.test_path_translator import follower, told
from tests.unit.p2p.api.admin.test_promotion_api import HEX8, asked, get, post
from tests.unit.registry.nets import family

PLAIN = {"model_path": "models/mine.pth", **HEX8, "gauntlet_games": 60, "force": False, "reason": "nightly build"}
FORCED = PLAIN | {"force": True, "gauntlet_games": None}


@pytest.fixture(scope="module")
def nets(tmp_path_factory):
    return family(tmp_path_factory.mktemp("nets"), 2)


@pytest.fixture(autouse=True)
def _model_file(tmp_path, nets, monkeypatch):
    monkeypatch.setattr(manual_promotion, "ACCEPT_S", 60.0)
    (tmp_path / "models").mkdir()
    (tmp_path / PLAIN["model_path"]).write_bytes(nets[1].path.read_bytes())


async def restart_log(pipeline):
    pipeline.promotion.log = RequestLog()
    await pipeline.promotion.log.open(pipeline.node.folder.promotion_requests)


@pytest.mark.parametrize(("body", "progress"), [(PLAIN, "waiting"), (PLAIN, "working"), (FORCED, "done")])
def test_a_request_reads_back_as_sent(tmp_path, nets, monkeypatch, body, progress):
    async def scenario(client, pipeline):
        await restart_log(pipeline)
        _, ticket = await post(client, "/admin/promote", body)
        assert (ticket["request"], ticket["progress"]) == (body, progress)
        number = ticket_number(nets[1].sha256)
        assert await get(client, f"/admin/promote/{number}") == (200, ticket | {"number": number})
        assert await get(client, "/admin/promote/1") == (200, ticket)
        assert (await get(client, "/admin/promote"))[1]["requests"][0] == ticket

    if progress == "waiting":
        monkeypatch.setattr(manual_promotion, "ACCEPT_S", 0.0)
    asked(tmp_path, nets, scenario, serving=progress != "waiting")


def test_an_earlier_request_for_the_same_net_keeps_its_result(tmp_path, nets):
    async def scenario(client, pipeline):
        await restart_log(pipeline)
        tickets = [(await post(client, "/admin/promote", body))[1] for body in (FORCED, PLAIN)]
        assert [ticket["result"]["promoted"] for ticket in tickets] == [True, False]
        assert [(await get(client, f"/admin/promote/{position}"))[1] for position in (1, 2)] == tickets
        assert (await get(client, "/admin/promote"))[1]["requests"][0] == tickets[1]

    asked(tmp_path, nets, scenario)


@pytest.mark.parametrize(("body", "fields"), [(PLAIN, ["force", "gauntlet_games"]), (FORCED, ["force", "reason"])])
def test_a_later_leader_rebuilds_the_request_from_the_state(tmp_path, nets, monkeypatch, body, fields):
    monkeypatch.setattr(manual_promotion.ManualPromotion, "_is_single_node", False)

    async def scenario(client, pipeline):
        await restart_log(pipeline)
        _, ticket = await post(client, "/admin/promote", body)
        pipeline.promotion._epoch = -1
        _, later = await get(client, f"/admin/promote/{ticket['number']}")
        assert all(later["request"][field] == body[field] for field in [*fields, "model_path"])
        assert later["number"] == ticket_number(nets[1].sha256)

    asked(tmp_path, nets, scenario)


def test_a_position_is_never_given_out_twice(tmp_path, nets, caplog):
    async def scenario(client, pipeline):
        await restart_log(pipeline)
        _, first = await post(client, "/admin/promote", FORCED)
        await restart_log(pipeline)
        assert await get(client, "/admin/promote/1") == (200, first)
        assert (await post(client, "/admin/promote", PLAIN))[1]["number"] == 2
        pipeline.node.folder.promotion_requests.write_text("{")
        await restart_log(pipeline)
        assert (await post(client, "/admin/promote", PLAIN))[1]["number"] == ticket_number(nets[1].sha256)

    asked(tmp_path, nets, scenario)
    assert "promotion_requests.json cannot be read" in caplog.text


def test_a_follower_shows_the_path_that_it_was_sent(tmp_path, nets):
    async def scenario(_client, pipeline):
        translations = follower(pipeline)[1]
        forwarded = PromotionRequest(**await told(translations["POST /admin/promote"], FORCED))
        ticket = PromotionTicket(number=ticket_number(nets[1].sha256), request=forwarded).model_dump()
        single = await translations["GET /admin/promote/{number}"].response(json.dumps(ticket).encode())
        listing = json.dumps({"requests": [ticket], "last_evaluation": None}).encode()
        listed = json.loads(await translations["GET /admin/promote"].response(listing))["requests"]
        assert listed == [json.loads(single)] == [ticket | {"request": FORCED}]

    asked(tmp_path, nets, scenario, serving=False)
