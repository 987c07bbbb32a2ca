"""Every kind of decision of the game is reached on the dashboard, explained there, and made with the mouse."""

import asyncio
import re

import numpy as np

from ringrift_core.play.annotated_replay import GameReplay
from tests.browser.chromium import Page
from tests.browser.fake_game_routes import recorded
from tests.browser.game_input import PLY
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import browse, go

GAME = "hex8_2p"
SEEDS = range(1, 20)
DECISIONS = {  # letter of its plies: step of the turn that is marked, what the page asks
    "P": ("Place", "Place up to 3 rings on an empty cell, or one ring on any stack"),
    "SW": ("Place", "or swap sides"),
    "M": ("Move", "Move"),
    "K": ("Capture", "The stack that just captured must continue: choose its next capture."),
    "O1": ("Line", "Choose which of your lines becomes territory."),
    "EL": ("Line", "Choose a stack to pay for the line: it loses its top ring."),
    "T": ("Region", "Claim an enclosed region, or skip."),
    "ET": ("Region", "Choose a stack to pay for the region: it loses all rings of your colour on top."),
    "RF": ("Move", "You have no stacks. Slide one of your markers by one cell, or skip."),
    "F": ("Region", "You had no legal move this turn. Choose a stack to lose its top rings."),
}
STEP = "document.querySelector('.middle [aria-current=step]')?.innerText"
FURTHER = "['.choices .b', '.hit.legal', 'h2'].map(it => document.querySelector(it)).find(it => it)"
SWAP = "[...document.querySelectorAll('button')].find(it => /^Swap sides/.test(it.innerText))"


def reached() -> dict[str, GameReplay]:
    """Games played at random, which end with a choice of each kind, by the letter of its plies."""
    found: dict[str, GameReplay] = {}
    for seed in SEEDS:
        tape, chance = GameReplay(GAME), np.random.default_rng(seed)
        while found.keys() != DECISIONS.keys():
            tape.play_forced()
            if tape.game.over:
                break
            legal = tape.game.legal_plies()
            new = {text.partition(" ")[0] for text in legal} & (DECISIONS.keys() - found.keys())
            for letter in new if len(legal) > 1 else ():
                found[letter] = GameReplay(GAME)
                for text in [it.text for it in tape.plies] + [
                    next(it for it in legal if it.partition(" ")[0] == letter)
                ]:
                    found[letter].play_ply(text)
            tape.apply_decision(int(chance.choice(tape.game.legal_decisions())))
    return found


def test_every_kind_of_decision_is_explained_and_made_with_the_mouse():
    games = reached()
    assert games.keys() == DECISIONS.keys()

    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.played.more = {letter: recorded(tape, letter) for letter, tape in games.items()}
        await page.look(1280)
        await page.open(prepared.url)
        for letter, (step, asks) in DECISIONS.items():
            *before, ply = games[letter].plies
            await go(page, f"games/new/{letter}/{len(before)}")
            await page.click("document.querySelector('.newgame .b.p')")
            await page.until("document.querySelector('.middle h2')?.innerText === 'Your turn'")
            said = await page.js("document.querySelector('.say').innerText")
            assert asks in str(said), f"{letter}: {said}"
            assert str(await page.js(STEP)).endswith(step), letter
            await page.click(SWAP if letter == "SW" else first_cell(games[letter], ply.text))
            while await page.js(f"{PLY} === {len(before)}"):  # a landing, or one of several plies at the cell
                await page.click(FURTHER)
                await asyncio.sleep(0.05)  # for the answer

    browse(use)


def first_cell(tape: GameReplay, text: str) -> str:
    """The first cell that a ply names, on the page; the only piece that can act is selected already."""
    name = re.split("[*>]", text.split()[1])[0]
    return f"document.querySelector('[data-cell=\"{tape.board.parse_cell(name)}\"]:is(.legal, [aria-selected])')"
