"""Lessons, what a game offers beside the board, reviews, puzzles and filters, in a real browser."""

import json
from xml.etree.ElementTree import fromstring

from ringrift_core.game import Game
from ringrift_core.play.annotated_replay import GameReplay
from ringrift_core.play.game_review import game_after_plies
from ringrift_core.play.lesson_attempt import LessonAttempt
from ringrift_core.play.lessons import LESSONS, find_lesson
from ringrift_core.play.play_sessions import build_legal_ply
from ringrift_core.play.puzzle_finder import build_puzzle_option
from ringrift_core.play.schemas import Mistake, Puzzle, PuzzlesResponse, ReviewResponse
from tests.browser.chromium import Page
from tests.browser.fake_cluster import FakeCluster
from tests.browser.fake_game_routes import recorded, recording
from tests.browser.game_input import PLY
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import browse, go

GAME = "hex8_2p"
OPENING = ("P 0,0 1", "M 0,0>1,0", "NL", "NT", "P 2,2 2", "M 2,2>0,2")
KEEP_DOWNLOADS = """{ window.saved = []; URL.createObjectURL = (blob) => { saved.push(blob); return '#' };
  HTMLAnchorElement.prototype.click = () => {} }"""
YOUR_TURN = "document.querySelector('.middle h2')?.innerText === 'Your turn'"


def button(text: str) -> str:
    return f"[...document.querySelectorAll('main .b:not(:disabled)')].find(it => it.innerText.includes({text!r}))"


def cell(name: str) -> str:
    return f"document.querySelector('.hit.legal[aria-label^=\"{name},\"]')"


def shows(text: str, where: str = "main") -> str:
    return f"document.querySelector('{where}')?.innerText.includes({json.dumps(text)})"


async def choose(page: Page, game: Game, text: str) -> None:
    """Play a ply with the mouse."""
    ply, names = build_legal_ply(game.board, game.row, text), game.board.cell_text
    if ply.from_ is not None and ply.to is not None:
        await page.until(f"{cell(names[ply.from_])} || {cell(names[ply.to])}")
        if await page.js(f"Boolean({cell(names[ply.from_])})"):
            await page.click(cell(names[ply.from_]))
    await page.click(cell(names[next(it for it in (ply.to, ply.from_, *ply.cells) if it is not None)]))
    if ply.kind == "place" and names[ply.to] not in game.state()["s"]:
        await page.until("document.querySelector('.board .marked')")
        await page.click(f"document.querySelectorAll('.choices .b')[{int(text[-1]) - 1}]")
    if text.startswith("O2"):
        await page.click(button(ply.says))


def test_all_lessons_are_solved_with_the_mouse_and_lead_to_a_game_with_the_same_rules_beside_it():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(f"{prepared.url}#games")
        await page.until(button("Learn the game"))
        assert not await page.js("performance.getEntries().some(it => /learn|lessons|\\/play\\.js/.test(it.name))")
        await page.click(button("Learn the game"))
        assert await page.until("document.querySelector('.board .named')?.textContent") == "1,0", "as in the task"
        await page.click(cell("0,0"))  # without choosing the only stack first
        await page.until(shows(f"Not quite. {LESSONS[0].tasks[0].help}"))
        await page.press("Enter")
        for lesson in LESSONS:
            attempt = LessonAttempt(lesson)
            while attempt.verdict == "open":
                await page.until(shows(attempt.feedback_text, ".task"))
                await choose(page, attempt.replay.game, attempt.solutions[0])
                attempt.play(attempt.solutions[0])
            await page.until(f"{shows(f'Correct. {lesson.success}')} && document.activeElement.matches('.task .p')")
            await page.press("Enter")
        await page.until(f"{YOUR_TURN} && {shows(find_lesson('place').rule, '.rules')}")
        assert await page.js(shows("beginner", ".beside"))
        await choose(page, Game.start(GAME), "P 0,0 2")
        await page.until(shows(find_lesson("move").rule, ".rules"))
        await page.open(f"{prepared.url}#games/learn")
        await page.until(f"document.querySelectorAll('[aria-label=solved]').length === {len(LESSONS)}")

    browse(use)


async def play_and_resign(page: Page) -> None:
    """A hint, a turn that is taken back and one that stays; then the game is given up."""
    await page.click(button("Show a hint"))
    await page.until(shows("In your place, the computer:\n\nplaces", ".hint"))
    for is_kept in (False, True):
        await choose(page, Game.start(GAME), OPENING[0])
        await page.click(f"document.querySelector('.hit[aria-selected]') && {cell('1,0')}")
        await page.until(f"{YOUR_TURN} && {PLY} > 4")
        if not is_kept:
            await page.click(button("Take back turn"))
            await page.until(f"{PLY} === 0")
    await page.click(button("Resign"))
    await page.click("document.querySelector('dialog[open] .p')")
    await page.until(shows("beginner won by resignation."))


def test_a_game_has_hints_takebacks_resignation_downloads_a_review_and_a_rematch_from_the_other_seat():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        await page.look(1280)
        await page.open(f"{prepared.url}#games/new/against/square8_3p/champion")
        chosen = "[...document.querySelectorAll('.newgame select')].map(it => it.value).join()"
        assert await page.until(chosen) == "square8_3p,champion,64"
        await go(page, "games/new")
        assert await page.until(chosen) == "hex8_2p,beginner", "the beginner has no strength to choose"
        await page.click("document.querySelector('.newgame .p:not(:disabled)')")
        await play_and_resign(page)
        await page.js(KEEP_DOWNLOADS)
        for name in ("Save record", "Save picture"):
            await page.click(button(name))
        record, picture = await page.js("Promise.all(saved.map(it => it.text()))")
        assert Game.from_json(json.loads(record)).plies[:2] == list(OPENING[:2])
        assert json.loads(record)["end"].items() >= {"r": "resigned", "w": 2}.items()
        assert "rgb(201, 56, 26)" in {it.get("fill") for it in fromstring(picture).iter()}
        await page.js("Object.defineProperty(navigator, 'clipboard', { value: undefined })")
        await page.click(button("Copy link"))
        await page.until("document.querySelector('dialog[open]')?.innerText.includes(location.href)")
        await page.press("Escape")
        await page.click(button("Review game"))
        await page.until(shows("no serious mistakes", ".review"))
        assert await page.js(shows("red (you)", ".seat"))
        await page.js("history.back()")
        await page.click(button("Switch seats"))
        await page.until(f"{YOUR_TURN} && {button('Swap sides')}")
        assert await page.js("[...document.querySelectorAll('.seat b')].map(it => it.innerText)") == ["beginner", "You"]

    browse(use)


def studied(prepared: FakeDashboardApi) -> None:
    """A short game with a mistake in its last ply, and a puzzle there."""
    tape, name = GameReplay(GAME), f"{GAME}-recorded"
    for text in OPENING:
        tape.play_ply(text)
    prepared.played.more["short"] = recorded(tape, "short").model_copy(update={"winner": 1, "searched": True})
    better = GameReplay(game_after_plies(Game.start(GAME), OPENING[:4]))
    for text in (OPENING[4], "M 2,2>2,0"):
        better.play_ply(text)
    mistake = Mistake(ply=5, seat=2, chance=0.1, better="M 2,2>2,0", better_chance=0.7, better_says="moves up")
    both = [
        mistake.model_copy(
            update={"ply": 4, "chance": 0.2, "level": "intermediate", "better_plies": tuple(better.plies)}
        ),
        mistake.model_copy(update={"better_plies": (better.plies[1].model_copy(update={"says": "moves up"}),)}),
    ]
    prepared.played.studied["/reviews/short"] = ReviewResponse(progress=1, values=[(0.235, 0.765)] * 7, mistakes=both)
    first, move = (it.text for it in recording(GAME).plies[:2])
    game = game_after_plies(Game.start(GAME), [first])
    tries = [build_puzzle_option(game, text, 0.95 if text == move else 0.2) for text in game.legal_plies()]
    puzzle = Puzzle(ply=1, seat=1, difficulty="hard", asks="Move.", solution=move, says="runs", tries=tries)
    prepared.played.studied[f"/puzzles/{name}"] = PuzzlesResponse(progress=1, puzzles=[puzzle])


def test_a_review_leads_to_the_better_move_a_puzzle_is_solved_and_games_are_filtered():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        studied(prepared)
        await page.look(1280)
        await page.open(f"{prepared.url}#games/short")
        await page.until(shows("This move was chosen without a search"))
        await go(page, "games/short/2")
        await page.until(shows("This was the only legal move."))
        await page.click(button("Review this game"))
        await page.until(f"{shows('70% → 20%*')} && {shows('* Between intermediate players.')}")
        assert await page.js("[...document.querySelectorAll('.seat strong')].map(it => it.innerText)") == ["24%", "76%"]
        await page.click(button("70% → 10%"))
        await page.until(f"{shows('Better (A): moves up.')} && document.querySelectorAll('.board .arrow').length === 2")
        await page.click(button("Try it from here"))
        await page.until(shows("Continue from turn 2"))
        await page.click(button("Puzzles"))
        (puzzle,) = prepared.played.studied[f"/puzzles/{GAME}-recorded"].puzzles
        names = recording(GAME).board.names
        wrong, right = (names[pick(puzzle.tries, key=lambda it: it.chance).ply.to] for pick in (min, max))
        await page.click(f"{shows('hard puzzle')} && {cell(wrong)}")
        await page.until(shows("Not quite. After this move your chance to win is about 20%."))
        await page.click(button("Try again"))
        await page.click(cell(right))
        await page.until(shows("Correct. Red runs."))
        await go(page, f"games/net/{'e' * 64}")
        for name, value in (("result", "lost"), ("length", "plies_min=500"), ("surprise", "surprise_min=90")):
            field = f"document.querySelector('.filter [name={name}]')"
            await page.until(field)
            await page.js(f"{field}.value = '{value}'; {field}.dispatchEvent(new Event('change'))")
        await page.until("performance.getEntries().some(it => it.name.endsWith('surprise_min=90'))")
        asked = {"limit": "20", "model": "e" * 64, "result": "lost", "plies_min": "500", "surprise_min": "90"}
        assert asked in prepared.played.queries
        await page.until(shows("won after its chances fell to 8%", ".list .index"))

    browse(use)


def test_a_phone_shows_coordinates_steps_through_a_better_turn_and_offers_the_trained_game():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        studied(prepared)
        prepared.cluster = FakeCluster(games=("square8_2p",))
        await page.look(390, 844)
        await page.open(f"{prepared.url}#games/short")
        await page.click(button("Review this game"))
        await page.click(button("70% → 20%"))
        await page.until(shows("Better, step 1 of 2 (A): places"))
        assert await page.js("document.querySelectorAll('.board .name').length") == 9
        await page.until("""[...document.querySelectorAll('.variation, .board, .board .name')]
          .map(part => part.getBoundingClientRect())
          .every(box => box.top >= 0 && box.left >= 0 && box.bottom < innerHeight)""")
        for name in ("2,2", "2,0"):
            await page.click(button("Next step"))
            await page.until(f"document.querySelector('[aria-label^=\"{name}, stack of 2\"]')")
        await go(page, "games/new")
        await page.until("document.querySelector('.newgame select')?.value === 'square8_2p'")

    browse(use)


def test_a_failing_node_is_not_called_live_and_still_shows_its_games():
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.cluster = FakeCluster(state="failing")
        await page.open(f"{prepared.url}#games")
        await page.until(f"document.querySelector('.middle .board') && {shows('node is failing', 'header')}")
        page.ignore_errors("status of 503")

    browse(use)
