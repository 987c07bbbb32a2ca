"""A worker's answers, with real nets and a clock that ticks whenever it is read."""

import io
import json
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.record_reader import extract_plies, read_records
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.play.engine import PlayEngine, PositionSnapshot, compute_hint
from ringrift_core.players.factory import load_evaluator
from ringrift_core.players.names import expert_net_path
from ringrift_core.search.win_finder import can_win_this_turn
from ringrift_core.serving import __main__ as worker_process
from ringrift_core.serving import search_scheduler
from ringrift_core.serving.__main__ import WARM_UP_REQUEST, MoveWorker
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.move_request import resolve_move_spec
from ringrift_core.serving.schemas import MoveRequest, ServedPlayer
from tests.tidy import ROOT
from tests.unit.nn.cpu_as_gpu import CpuAsGpu

GAME = "hex8_2p"
KEY = ConfigKey.parse(GAME)
TICK_S = 1e-4
OPENING = ["P 0,0 2", "M 0,0>2,0", "NL", "NT"]
RECORDS = [it for _, it in read_records(ROOT / "tests/conformance/parity/hex8-2p.jsonl.gz")]


class Asked:
    """A worker, and its answers by the number of their requests."""

    def __init__(self, device: str = "cpu") -> None:
        self._ticks, self._numbers, self._out = count(), count(1), io.BytesIO()
        self.worker = MoveWorker(EvaluatorCache(device), self._out, self.now)
        self.responses: dict[int, tuple[int, dict]] = {}

    def now(self) -> float:
        return TICK_S * next(self._ticks)

    def send(self, task: str, content: bytes) -> int:
        number = next(self._numbers)
        frame = b"%d %s %d\n%s" % (number, task.encode(), len(content), content)
        for part in (frame[:3], frame[3:-1], frame[-1:]):
            self.worker.receive_request_bytes(part)
        return number

    def order(self, task: str = "move", champion: ServedPlayer | None = None, **form) -> int:
        order = resolve_move_spec(MoveRequest(**form), task, champion, self.now())
        return self.send(task, order.model_dump_json().encode())

    def answer(self, number: int, status: int = 200) -> dict:
        while number not in self.responses:
            assert self.worker.is_busy, "the request was lost"
            self.worker.step()
            written = io.BytesIO(self._out.getvalue())
            self._out.seek(0)
            self._out.truncate()
            while head := written.readline():
                answered, code, size = map(int, head.split())
                self.responses[answered] = code, json.loads(written.read(size))
        assert self.responses[number][0] == status, self.responses[number]
        return self.responses[number][1]

    def move(self, status: int = 200, **form) -> dict:
        return self.answer(self.order(**form), status)

    def load(self, path: Path, status: int = 200) -> dict:
        return self.answer(self.send("net", f"{GAME}\n".encode() + path.read_bytes()), status)


@pytest.fixture
def asked() -> Asked:
    return Asked()


def after(record: dict, plies: list[str]) -> Game:
    return Game.from_json({**record, "plies": plies, "end": None})


def test_searches_side_by_side_choose_as_a_single_one_does(asked: Asked):
    games = [Game.from_json(record, plies=20) for record in RECORDS[:6]]
    for game in games:
        game.advance()
    numbers = [asked.order(record=game.to_json("a"), sims=16 + i) for i, game in enumerate(games)]
    thinker = PlayEngine(np.random.default_rng(0))
    for i, (game, number) in enumerate(zip(games, numbers, strict=True)):
        answer, alone = asked.answer(number), thinker.choose_move(PositionSnapshot.from_game(game), "expert", 16 + i)
        assert (answer["ply"]["ids"][0], answer["sims"]) == (alone.decision, 16 + i)
        by_seat = [alone.findings.values[agent - 1] for agent in game.agent_of_seat]
        assert answer["chances"] == pytest.approx(by_seat, abs=1e-3)


def test_every_line_of_an_analysis_can_be_played(asked: Asked):
    answer = asked.move(task="analysis", game=GAME, plies=OPENING, sims=100)
    assert len(answer["considered"]) == 16
    assert sum(it["visits"] for it in answer["considered"]) == answer["sims"] == 100
    assert answer["line"] == answer["considered"][0]["line"]
    assert len(answer["line"]) > 3
    for considered in answer["considered"]:
        game = after({"bd": "hex8", "n": 2, "sw": 1}, [*OPENING, *considered["line"]])
        assert game.record[len(OPENING)] == (considered["text"], tuple(considered["ids"]))
        assert sum(considered["chances"]) == pytest.approx(1, abs=1e-3)


@pytest.mark.parametrize("effort", [{"sims": 6}, {"level": "beginner"}])
def test_each_kind_of_ply_is_answered_with_a_legal_one_and_what_follows(asked: Asked, effort: dict):
    """Forced plies and recovery slides, which take several decisions, are among them."""
    places = {}
    for record in RECORDS:
        for number, text in enumerate(extract_plies(record)):
            places[text.partition(" ")[0], len(record["plies"][number]["l"]) > 1] = record, number
    assert {("NL", False), ("RS", True), ("T", True), ("SW", True)} <= places.keys()
    for record, number in places.values():
        game = Game.from_json(record, plies=number)
        seat, answer = game.player, asked.move(record=game.to_json("a"), **effort)
        game.play(answer["ply"]["text"])
        game.advance()
        assert (answer["seat"], answer["ply"]["ids"]) == (seat, list(game.record[number][1]))
        assert (answer["forced"], answer["agents"]) == (game.plies[number + 1 :], game.agent_of_seat)
        assert answer["to_move"] == (None if game.over else game.player)


def test_chances_are_by_seat_after_a_swap(asked: Asked):
    record = next(it for it in RECORDS if "SW" in extract_plies(it))
    answer = asked.move(record={**record, "plies": extract_plies(record)[:-1], "end": None}, sims=32)
    assert answer["agents"] == [2, 1]
    assert answer["chances"][answer["end"]["winner"] - 1] > 0.9


def test_a_position_shows_the_legal_plies_after_the_forced_ones(asked: Asked):
    answer = asked.answer(asked.send("position", json.dumps({"game": GAME, "plies": OPENING[:2]}).encode()))
    assert (answer["forced"], answer["to_move"], answer["state"]["s"]) == (["NL", "NT"], 2, {"2,0": "11"})
    assert "SW" in [it["text"] for it in answer["legal"]]
    assert asked.move(game=GAME, position=answer["state"], sims=0)["seat"] == 2


def test_a_level_varies_its_plies_unless_it_gets_a_seed(asked: Asked):
    def plies(seeds) -> set[str]:
        return {asked.move(game=GAME, level="beginner", seed=seed)["ply"]["text"] for seed in seeds}

    assert len(plies([7] * 10)) == 1 < len(plies([None] * 10))


def test_more_time_buys_more_simulations_and_a_limit_cuts_a_search_short(asked: Asked):
    short, long = (asked.move(game=GAME, plies=OPENING, ms=ms)["sims"] for ms in (5, 100))
    assert 0 < short <= 16 < long
    assert 0 < asked.move(game=GAME, sims=2000, ms=20)["sims"] < long


def test_long_searches_hold_up_no_others(asked: Asked, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setitem(search_scheduler.SLOTS, 2000, 2)
    long = [asked.order(game=GAME, sims=2000) for _ in range(3)]
    assert asked.move(game=GAME, plies=OPENING, sims=8)["sims"] == 8
    assert asked.move(game=GAME, plies=OPENING, sims=2000, ms=10)["sims"] == 0  # no slot was free in time
    assert not asked.responses.keys() & long


def test_a_search_ends_with_the_champion_that_began_it(asked: Asked, tmp_path: Path):
    checkpoint = load_checkpoint(expert_net_path(KEY))
    with torch.no_grad():
        checkpoint.net.win.bias[0] += 50  # the mover always wins
    save_checkpoint(tmp_path / "new.pth", checkpoint.net, checkpoint.head)
    old = ServedPlayer(**asked.load(expert_net_path(KEY)))
    begun = asked.order(champion=old, game=GAME, sims=40)
    new = ServedPlayer(**asked.load(tmp_path / "new.pth"))
    assert begun not in asked.responses
    assert asked.move(champion=new, game=GAME, sims=0)["chances"] == [1, 0]
    assert asked.answer(begun)["chances"] == pytest.approx(asked.move(game=GAME, sims=40)["chances"], abs=1e-3)
    assert "cannot load the champion" in asked.move(503, champion=old, game=GAME)["message"]
    assert "config_key" in asked.load(expert_net_path(ConfigKey.parse("hex8_3p")), 503)["message"]
    assert asked.move(champion=new, game=GAME, sims=0)["player"]["sha256"] == new.sha256


def save_champion(path: Path, win_bias: float) -> Path:
    checkpoint = load_checkpoint(expert_net_path(KEY))
    checkpoint.net.win.bias.data[0] += win_bias
    save_checkpoint(path, checkpoint.net, checkpoint.head)
    return path


def test_champions_share_one_net_on_the_gpu_unless_a_search_needs_the_old_one(monkeypatch, tmp_path):
    gpu, asked = CpuAsGpu(monkeypatch), Asked("cuda")
    paths = [save_champion(tmp_path / f"{bias}.pth", bias) for bias in (50, -50)]
    for index in (0, 1, 0):
        champion = ServedPlayer(**asked.load(paths[index]))
        assert asked.move(champion=champion, game=GAME, sims=0)["chances"][index] == 1
    assert len(gpu.devices) == 2, "one for the warm-up, one for all champions"
    running = asked.order(champion=champion, game=GAME, sims=8)
    asked.load(paths[1])
    assert len(gpu.nets) == 2
    assert asked.answer(running)["player"]["sha256"] == champion.sha256
    assert (len(gpu.nets), gpu.nets_at_release) == (1, [1])


def test_an_expert_with_the_digest_of_a_replaced_champion_keeps_its_weights(asked: Asked, tmp_path):
    asked.move(champion=ServedPlayer(**asked.load(expert_net_path(KEY))), game=GAME, sims=0)
    asked.load(save_champion(tmp_path / "new.pth", 50))
    assert max(asked.move(game=GAME, plies=OPENING, sims=0)["chances"]) < 1


def test_a_broken_champion_leaves_the_old_weights(asked: Asked, tmp_path):
    champion = ServedPlayer(**asked.load(save_champion(tmp_path / "old.pth", 50)))
    broken = load_checkpoint(expert_net_path(KEY))
    broken.net.hidden.weight.data.fill_(3e38)
    save_checkpoint(tmp_path / "broken.pth", broken.net, broken.head)
    assert "outputs are not finite" in asked.load(tmp_path / "broken.pth", 503)["message"]
    assert asked.move(champion=champion, game=GAME, sims=0)["chances"] == [1, 0]


@pytest.mark.parametrize(("device", "indices"), [("cuda", [0, 1, 0]), ("auto", [0, 1, 0]), ("cuda:1", [1, 1, 1])])
def test_workers_take_the_gpus_in_turn(monkeypatch, device, indices):
    gpu = CpuAsGpu(monkeypatch, count=2)
    for worker_index in range(3):
        EvaluatorCache(device, worker_index)
    assert [device.index for device in gpu.devices] == indices


@pytest.mark.parametrize(
    ("form", "status", "message"),
    [
        ({"game": GAME, "plies": ["P 0,0 2", "M 0,0>1,0"]}, 400, "ply 2: 'M 0,0>1,0' is not legal"),
        ({"game": GAME, "plies": ["P 0,0 2", "C 0,0*1,0>2,0"]}, 400, "ply 2: "),
        ({"game": GAME, "plies": ["x" * 4000]}, 400, "ply 1: "),
        ({"game": "hex8_3p", "swap": True}, 400, "only in two-player games"),
        ({"game": GAME, "position": {"h": [1, 1], "e": [0, 0], "t": [0, 0]}}, 400, "do not add up to 2 x 18"),
        ({"game": GAME, "position": {"f": [], "h": [18, 18], "e": [0, 0], "t": [0, 0]}}, 400, "'f' must be"),
        ({"record": {"bd": "hex8", "n": 2, "L": 5, "plies": []}}, 400, "lines have 4 markers"),
        ({"record": {"bd": "hex8", "n": 2, "plies": ["NL"] * 5001}}, 400, "the limit is 5000"),
        ({"game": GAME, "rules": "abc"}, 409, "uses the rules"),
        ({"record": RECORDS[0]}, 409, "the game is over: seat"),
    ],
)
def test_bad_input_is_refused_with_its_reason_while_others_are_searched(asked: Asked, form, status, message):
    other = asked.order(game=GAME, sims=4)
    assert message in asked.move(status, **form)["message"]
    assert other not in asked.responses
    assert asked.answer(other)["sims"] == 4


def test_the_rehearsal_at_the_start_replays_and_searches(asked: Asked):
    assert WARM_UP_REQUEST.plies
    assert asked.move(**WARM_UP_REQUEST.model_dump(exclude_unset=True))["sims"] > 0


@pytest.mark.parametrize("steps", [0, 5])
def test_cancelled_searches_stop_and_do_not_affect_the_next(asked: Asked, monkeypatch: pytest.MonkeyPatch, steps: int):
    monkeypatch.setitem(search_scheduler.SLOTS, 256, 1)
    expected = Asked().move(game=GAME, plies=OPENING, sims=16)
    running, queued = (asked.order(game=GAME, sims=256) for _ in range(2))
    remaining = asked.order(game=GAME, plies=OPENING, sims=16)
    for _ in range(steps):
        asked.worker.step()
    asked.worker.receive_request_bytes(b"%d cancel 0\n%d cancel 0\n" % (running, queued))
    assert asked.answer(remaining) == expected
    assert (asked.responses[running][0], asked.responses[queued][0], asked.worker.is_busy) == (499, 499, False)


def test_worker_survives_cancelling_searches_of_two_lanes_that_never_ran(asked: Asked):
    remaining = asked.order(game=GAME, sims=2, search=1)
    move = asked.order("move", game=GAME, sims=2)
    analysis = asked.order("analysis", game=GAME, sims=2)
    asked.worker.step()
    asked.worker.receive_request_bytes(b"%d cancel 0\n%d cancel 0\n" % (move, analysis))
    assert asked.answer(remaining)["sims"] == 2


@pytest.mark.parametrize(("form", "version"), [({}, 2), ({"search": 1}, 1), ({"level": "advanced"}, 1)])
def test_the_response_names_the_search_version_and_levels_keep_theirs(asked: Asked, form, version):
    assert asked.move(game=GAME, plies=OPENING, **form)["search"] == version


def test_lines_and_hints_show_a_proven_win_to_its_end(asked: Asked):
    lengths, thinker = [], PlayEngine(np.random.default_rng(0))
    for opening in OpeningBook.of("square8_2p", 1).openings[:60]:
        game = Game.start("square8_2p")
        for choice in opening.choices:
            game.decide_legal(choice)
            game.advance()
        if not can_win_this_turn(game.board, 2, game.row[None], 16)[0]:
            continue
        record = game.to_json("a")
        response = asked.move(record=record, ms=20_000)
        assert response["chances"][game.player - 1] == 1
        assert after(record, [*game.plies, *response["line"]]).outcome.winner == game.player
        lengths.append(len(compute_hint(game, thinker, "expert").plies))
    assert max(lengths) >= 4


def test_a_served_level_plays_like_the_level_in_matches(asked: Asked):
    games = [Game.from_json(record, plies=20) for record in RECORDS[:6]]
    for game in games:
        game.advance()
        served = asked.move(record=game.to_json("a"), level="advanced")["ply"]["ids"][0]
        assert (
            served
            == PlayEngine(np.random.default_rng(0))
            .choose_move(PositionSnapshot.from_game(game), "level:advanced", None)
            .decision
        )


def evaluators_from(get_for_move):
    return SimpleNamespace(get_for_move=get_for_move, free_old_champions=lambda _in_use: None)


def move_frame(number):
    spec = resolve_move_spec(MoveRequest(game=GAME, sims=0), "move", None, 0).model_dump_json().encode()
    return b"%d move %d\n%s" % (number, len(spec), spec)


@pytest.mark.parametrize(("error", "header"), [(MemoryError, b"7 503 "), (ZeroDivisionError, b"7 500 ")])
def test_an_unexpected_error_is_answered_within_the_step(error, header):
    def fail(_spec):
        raise error

    pipe = io.BytesIO()
    with io.BufferedWriter(pipe) as responses:
        worker = MoveWorker(evaluators_from(fail), responses, lambda: 0.0)
        worker.receive_request_bytes(move_frame(7))
        worker.step()
        assert pipe.getvalue().startswith(header)


def test_the_process_warms_up_reports_ready_and_serves_until_its_input_closes(monkeypatch):
    output = io.BytesIO()
    chunks = iter([move_frame(7), b""])
    events = []

    def get_for_move(spec):
        events.append(f"search {spec.sims}")
        return load_evaluator("random", KEY)

    def create_evaluators(device, index):
        assert (device, index) == ("cpu", 3)
        return evaluators_from(get_for_move)

    def select_when_idle(readers, _writers, _errors, timeout_s):
        return readers if timeout_s else [], [], []

    process = SimpleNamespace(
        nice=lambda level: events.append(f"nice {level}"),
        dup=lambda _descriptor: 3,
        dup2=lambda _source, _target: None,
        fdopen=lambda *_: output,
        read=lambda *_: next(chunks),
        _exit=lambda code: events.append(f"exit {code}"),
    )
    monkeypatch.setattr(worker_process, "os", process)
    monkeypatch.setattr(worker_process, "select", SimpleNamespace(select=select_when_idle))
    monkeypatch.setattr(worker_process, "ensure_compiled", lambda *_: events.append("compile"))
    monkeypatch.setattr(worker_process, "EvaluatorCache", create_evaluators)
    monkeypatch.setattr(worker_process, "INTAKE_S", 1e9)
    monkeypatch.setattr("sys.argv", ["worker", "cpu", "5", "3"])
    worker_process.main()
    assert events == ["nice 5", "compile", f"search {WARM_UP_REQUEST.sims}", "search 0", "exit 0"]
    assert output.getvalue().startswith(b"0 200 2\n{}7 200 ")
