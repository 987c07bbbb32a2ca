"""Why a net is champion and what it comes from, also when the state has forgotten it."""

from pathlib import Path

from managers.state.commands import AddNet, LabelNet
from managers.state.records.jobs import JobTable
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.registry.checkpoint_import import admit_net
from tests.support.builders.cluster_state import (
    GAME,
    HEURISTIC,
    KEY,
    NETS,
    add_net_command,
    digest,
    rollback,
    single_node,
)
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client
from tests.unit.managers.stored_gauntlets import WEAK, GauntletState
from tests.unit.registry.nets import NOW, family


async def read(client: Client, path: str, status: int = 200) -> dict[str, object]:
    answer = await client.get(path)
    found: dict[str, object] = await answer.json()
    assert answer.status == status, found
    return found


def test_reigns_follow_each_other_and_the_last_one_is_open():
    loop = single_node()
    for number in (1, 2):
        loop.add_champion(digest(number), elo=1400)
    loop.do(rollback(expected=digest(2), to=digest(1)))
    first, second, third = (reign.at for reign in loop.state.learner(GAME).reigns)

    async def use(client: Client) -> None:
        one = await read(client, f"/models/{digest(1)}")
        assert one["reigns"] == [{"from": first, "until": second}, {"from": third, "until": None}]
        assert (await read(client, f"/models/{digest(2)}"))["reigns"] == [{"from": second, "until": third}]

    run_with_client(build_server_parts(FakeFacade(loop)), use)


def test_the_gate_of_every_judged_net_has_the_line_to_be_exceeded():
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    loop.train_and_gate(digest(2), "failed", elo=1400)
    waiting = loop.add_candidate(digest(3))

    async def use(client: Client) -> None:
        found = await read(client, f"/models/{digest(2)}/gate")
        assert (found["sha256"], found["game"], found["version"], found["outcome"]) == (digest(2), GAME, 2, "failed")
        assert found["rows"] == [
            {
                "opponent": "heuristic", "sha256": HEURISTIC, "games": 40, "wins": 30, "share": 0.75, "low": 0.6,
                "high": 0.9, "threshold": 0.6, "outcome": "passed",
            }
        ]  # fmt: skip
        assert waiting in loop.state.jobs.active
        error = await read(client, f"/models/{digest(3)}/gate", 404)
        assert "its gauntlet has not finished yet" in str(error)

    run_with_client(build_server_parts(FakeFacade(loop)), use)


def test_a_gauntlet_that_the_state_has_forgotten_is_read_from_a_file_here_or_elsewhere(tmp_path: Path):
    world = GauntletState()
    stem = world.examined(NETS[0], WEAK)
    stored = write_gauntlet(tmp_path / "data" / "results" / GAME, world.stored[stem])
    learner = world.learner()
    net = learner.nets[NETS[0]].model_copy(update={"gauntlet": stored.stem})
    forgetful = {"jobs": JobTable(), "learners": {GAME: learner.model_copy(update={"nets": {net.sha256: net}})}}
    path, loop = f"/models/{NETS[0]}/gate", single_node()
    loop.state = world.state
    here, empty = FakeFacade(loop, folder=tmp_path), FakeFacade(loop)
    reports = list[dict[str, object]]()

    async def use(client: Client) -> None:
        reports.append(await read(client, path))

    run_with_client(build_server_parts(here), use)
    loop.state = world.state.model_copy(update=forgetful)
    run_with_client(build_server_parts(here), use)
    known, filed = reports
    assert known["outcome"] == filed["outcome"] == "failed"
    assert known["rows"] == filed["rows"]

    async def use_elsewhere(client: Client) -> None:
        assert (f"the gauntlet result {stored.stem} is stored only on nodes that are not responding") in str(
            await read(client, path, 404)
        )
        empty.files[stored.stem] = ("gone", "b")
        empty.peer_responses["b", path] = filed
        assert await read(client, path) == filed

    run_with_client(build_server_parts(empty), use_elsewhere)
    assert empty.asked == [("gone", path), ("b", path)]


def test_a_lineage_goes_through_checkpoints_here_and_elsewhere_and_through_the_state(tmp_path: Path):
    nets = family(tmp_path / "nets", 3)
    loop = single_node()
    loop.add_champion(digest(1), elo=1400)
    door = FakeFacade(loop, tmp_path / "models")
    admit_net(tmp_path / "models", nets[2].path, KEY, NOW)

    async def use(client: Client) -> None:
        (first,) = rows_of(await read(client, f"/models/{digest(1)}/lineage"))
        assert first == {
            "sha256": digest(1), "version": 1, "game": GAME, "steps": 100, "games": None, "rows": 1000, "shards": None,
            "seed": 1, "rules": None, "at": loop.state.learner(GAME).nets[digest(1)].at,
        }  # fmt: skip

        path = f"/models/{nets[2].sha256}/lineage"
        child, gap = rows_of(await read(client, path))
        assert (child["version"], child["steps"], child["rows"], child["at"]) == (3, 3, 10, 1767225603.0)
        assert (gap["sha256"], gap["steps"], gap["rules"]) == (nets[1].sha256, None, None)

        parents = [{**child, "sha256": net.sha256, "version": label} for label, net in ((2, nets[1]), (1, nets[0]))]
        door.files[nets[1].sha256] = ("b",)
        door.peer_responses["b", f"/models/{nets[1].sha256}/lineage"] = {"nets": parents}
        assert rows_of(await read(client, path)) == [child, *parents]

    run_with_client(build_server_parts(door), use)


def rows_of(answer: dict[str, object]) -> list[dict[str, object]]:
    found = answer["nets"]
    assert isinstance(found, list)
    return found


def test_a_role_means_the_net_of_the_clusters_game_and_a_shared_version_is_a_conflict():
    loop = single_node()
    loop.add_champion(digest(1))
    loop.force_promote(digest(2), game="square19_4p")
    loop.do(add_net_command(digest(3), version=1))

    async def use(client: Client) -> None:
        assert (await read(client, "/models/champion"))["sha256"] == digest(1)
        for typed, status in (("v1", 409), ("nobody", 400), ("ffffffff", 404)):
            await read(client, f"/models/{typed}", status)

    run_with_client(build_server_parts(FakeFacade(loop)), use)


def test_the_limit_of_the_list_hides_no_champion_or_named_net_and_old_nets_are_found(monkeypatch):
    monkeypatch.setattr("managers.report.learning.listings.MODELS_MAX", 5)
    loop = single_node()
    for number in range(1, 8):
        loop.advance(1)
        if number <= 2:
            loop.add_champion(digest(number))
        else:
            loop.do(AddNet(game=GAME, sha256=digest(number), size_bytes=1, version=10 * number, parent=None))
    loop.do(LabelNet(game=GAME, sha256=digest(3), name="Low rate", note="from Monday"))
    for number in (8, 9):
        loop.advance(1)
        loop.do(AddNet(game="square8_2p", sha256=digest(number), size_bytes=1, version=1, parent=None))
    expected_nets = {
        "": [9, 8, 3, 2, 1],
        f"game={GAME}&limit=1": [7, 3, 2, 1],
        "search=V40": [4],
        "search=monday+low": [3],
        f"search={digest(5)}": [5],
        "search=nothing": [],
    }

    async def use(client: Client) -> None:
        for query, numbers in expected_nets.items():
            listing = await read(client, f"/models?{query}")
            assert [row["sha256"] for row in listing["models"]] == list(map(digest, numbers)), query
        assert (await read(client, "/models"))["total"] == 9
        for reference in (digest(4), "v40"):
            assert (await read(client, f"/models/{reference}"))["sha256"] == digest(4)

    run_with_client(build_server_parts(FakeFacade(loop)), use)
