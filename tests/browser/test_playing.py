"""A game on the page stays equal to the one on the node, is never lost, and can be played on a phone."""

import asyncio
import re

from ringrift_core.game import Game
from ringrift_core.play.annotated_replay import GameReplay
from ringrift_core.play.play_sessions import PERSON, SessionPlayer
from ringrift_core.records.seat_info import SeatInfo
from tests.browser.fake_game_routes import recorded
from tests.browser.game_input import PLY
from tests.browser.test_dashboard import browse, go
from tests.browser.test_learning import GAME, YOUR_TURN, button, cell, choose, shows

HUMAN = SessionPlayer(PERSON, SeatInfo(name=PERSON))
CONFIRM = "document.querySelector('dialog[open] .p')"
# The node gets the next move, but the page does not get the response.
LOSE_A_RESPONSE = """{ const real = fetch; window.fetch = (url, options) => real(url, options).then((response) => {
  if (options.method !== 'POST') return response;
  window.fetch = real;
  throw new TypeError('lost');
}) }"""
# The next action does not reach the node.
DROP_A_REQUEST = """{ const real = fetch; window.fetch = async (url, options) => {
  if (options.method !== 'POST') return real(url, options);
  window.fetch = real;
  throw new TypeError('offline');
} }"""


def computer(name):
    return SessionPlayer(name, SeatInfo(name=name, sha256="e" * 64))


def is_in_view(element):
    """Whether a tap on the bottom of an element would reach it, without scrolling."""
    return f"""(() => {{ const element = {element}; const box = element?.getBoundingClientRect();
      return box && element.contains(document.elementFromPoint(box.x + box.width / 2, box.bottom - 2)) }})()"""


def has_stack(name):
    return f"document.querySelector('[aria-label^=\"{name}, stack\"]')"


async def open_game(page, prepared, game, agents):
    session = prepared.played.sessions.start_game(game, agents, [], "champion").id
    await page.open(f"{prepared.url}#games")
    await page.until(f"document.querySelector('.index a[href=\"#games/play/{session}\"]')")
    await go(page, f"games/play/{session}")
    await page.until(YOUR_TURN)
    return session


async def play_on_a_phone(page, prepared):
    await page.look(390, 720)
    await page.open(f"{prepared.url}#games/learn/place")
    await page.tap("document.querySelector('.hit.legal')")
    await page.until(is_in_view("document.querySelector('.choices .b, .ctl .p')"))

    await open_game(page, prepared, "square8_3p", [HUMAN, computer("beginner"), computer("beginner level")])
    await page.tap(cell("3,3"))
    await page.until(is_in_view(button("Cancel")))
    assert not await page.js(shows("Places", ".say")), "nothing is placed yet"
    await page.tap(button("one ring"))
    await page.tap(f"{PLY} === 1 && {cell('3,4')}")
    await page.until(is_in_view(button("Confirm move")))
    await page.tap(button("Confirm move"))
    await page.until(f"{YOUR_TURN} && {PLY} > 8")
    turns = await page.js("[...document.querySelectorAll('.moves h4')].map(it => it.textContent)")
    assert turns == ["entry-level netturn 3", "beginnerturn 2", "Youturn 1"]
    assert await page.js(shows("turn 4", ".middle .head"))


async def catch_up(page, prepared):
    await page.look(1280, 800)
    sessions = prepared.played.sessions
    session = await open_game(page, prepared, GAME, [HUMAN, HUMAN])
    await page.js(LOSE_A_RESPONSE)
    await choose(page, Game.start(GAME), "P 0,0 1")
    await page.until(has_stack("0,0"))

    # Another tab replaces that ply. Its position also allows the ply that is typed here.
    await page.js("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
    await page.click("document.querySelector('.notation input')")
    await page.press(*"nonsense", "Enter")
    await page.until(shows("nonsense", ".middle .error"))
    sessions.undo_last_choice(session)
    sessions.play(session, "P 0,0 1")
    sessions.play(session, "M 0,0>0,1")
    await page.click(cell("1,0"))
    await page.until(f"{shows('has changed in the meantime')} && {has_stack('0,1')}")
    await page.js("delete document.hidden")
    sessions.undo_last_turn(session)
    sessions.play(session, "P 2,2 1")
    await page.until(f"{has_stack('2,2')} && !{has_stack('0,1')} && !{has_stack('0,0')}")
    page.ignore_errors("status of 40")

    # An action that does not reach the node is sent again by Retry.
    await page.js(DROP_A_REQUEST)
    await page.click(button("Undo move"))
    await page.until(button("Retry"))
    assert await page.js(has_stack("2,2"))
    await page.click(button("Retry"))
    await page.until(f"!{has_stack('2,2')} && !{button('Retry')}")

    await go(page, "games/new")
    prepared.is_silent = True
    await page.js(f"location.hash = 'games/play/{session}'")
    await page.until(button("Retry"))
    prepared.is_silent = False
    await page.until(YOUR_TURN)
    page.ignore_errors("net::ERR")
    return session


async def resign(page, session):
    await page.click(button("Resign"))
    await page.until(CONFIRM)
    await page.js(f"{CONFIRM}.dispatchEvent(new MouseEvent('click', {{ bubbles: true, cancelable: true, detail: 2 }}))")
    await asyncio.sleep(0.2)  # for a request that must not be sent
    assert await page.js(YOUR_TURN), "the second click of a double click confirms nothing"
    await page.click(CONFIRM)
    await page.until(f"{shows('by resignation')} && !document.querySelector('.index a[href$=\"{session}\"]')")
    await go(page, f"games/{session}~node-004/999")
    await page.until("[...document.querySelectorAll('.seat strong')].map(it => it.innerText) == '0%,100%'")


async def review_a_swap(page, prepared):
    replay = GameReplay(GAME)
    for text in ("P 0,0 1", "M 0,0>1,0", "NL", "NT", "SW", "P 2,2 1"):
        replay.play_ply(text)
    game = recorded(replay, "swapped")  # v14 and v13 are its final seats, so v13 has begun
    net = game.seats[0]
    prepared.played.more = {
        "swapped": game,
        "continued": game.model_copy(update={"continued_at": 1}),
        "siblings": game.model_copy(update={"seats": (net, net.model_copy(update={"sha256": "a" * 64}))}),
        "efforts": game.model_copy(update={"seats": (net, net.model_copy(update={"sims": 8}))}),
        "people": game.model_copy(update={"seats": (HUMAN.info, HUMAN.info)}),
    }
    for place, text in (
        ("swapped/0", "v13 places"), ("swapped/4", "v14 swaps"), ("swapped/5", "v13 places"),
        ("continued/0", "red places"), ("continued/1", "v13 moves"),
        ("siblings/0", "v14 (aaaaaa) places"), ("siblings/4", "v14 (eeeeee) swaps"),
        ("efforts/5", "v14 (8 simulations) places"),
        ("people/0", "player 1 places"), ("people/4", "player 2 swaps"), ("people/5", "player 1 places"),
    ):  # fmt: skip
        await go(page, f"games/{place}")
        await page.until(shows(f"Next: {text}", ".say"))
    assert not await page.js(shows("swaps sides", ".beside")), "the swap is not part of player 1's turn"
    await page.click("document.querySelector('.filter summary')")
    await page.until(shows("hex8_4p", ".filter [name=game]"))  # recorded, but not trained


def as_selfplay_of_the_bundled_net(response, path):
    answer = response.model_dump(mode="json", by_alias=True)
    if path == "/games":
        for row in answer["games"]:
            row["seats"] = row["seats"][:1] * len(row["seats"])
    elif path == "/models":
        answer["models"][0] |= {"sha256": "e" * 64, "vs_bundled": {"opponent": "expert-v3", "games": 0}}
    return answer


async def list_selfplay(page, prepared):
    prepared.changed = as_selfplay_of_the_bundled_net
    await page.open(f"{prepared.url}#games/new")
    await page.until(shows("expert-v3 against itself", ".index"))
    results = await page.js("document.querySelector('.index').innerText")
    assert re.search(r"_2p · player [12] won", results), "a row does not say whether the colours were swapped"


def test_games_are_listed_played_on_a_phone_kept_in_step_recorded_and_credited():
    async def use(page, prepared):
        await play_on_a_phone(page, prepared)
        await resign(page, await catch_up(page, prepared))
        await review_a_swap(page, prepared)
        await list_selfplay(page, prepared)

    browse(use)
