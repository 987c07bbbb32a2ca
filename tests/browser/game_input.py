"""Plays games on the dashboard: by mouse, or by keyboard alone. A game that is shown must be one with a person."""

from tests.browser.chromium import Page

PLY = "Number(document.querySelector('.middle')?.dataset.plies)"  # how many were played
STATE = """(() => {  // 'over', 'choice' in a list, 'board'; '' while another player thinks
  const title = document.querySelector('.middle h2')?.innerText ?? '';
  const focused = document.activeElement;
  if (/ won$/.test(title)) return 'over';
  return focused.closest('.choices') ? 'choice' : title === 'Your turn' && focused.closest('.hit') ? 'board' : '';
})()"""
NEXT = """(() => {  // what the mouse chooses: anything that can be, by drawn numbers; in a fixed order it may go round
  if (/ won$/.test(document.querySelector('.middle h2')?.innerText)) return document.querySelector('h2');
  if (document.querySelector('.middle h2')?.innerText !== 'Your turn') return null;
  const all = ['.choices .b:not(.q)', '.hit.legal', '.ctl .b.p, .ctl .b:not(.sp):not(:disabled)'];
  const found = all.map(it => [...document.querySelectorAll(it)]).find(it => it.length) ?? [];
  window.chosen = (window.chosen ?? 1) * 48271 % 2147483647;
  return found[window.chosen % found.length];
})()"""
OVER = "/ won$/.test(document.querySelector('.middle h2')?.innerText)"


async def play_by_mouse(page: Page) -> int:
    """Play the game to its end; the number of clicks."""
    clicks = 0
    while not await page.js(OVER):
        await page.click(NEXT)
        clicks += 1
    return clicks


async def play_by_keys(page: Page) -> int:
    """The same without a mouse; the number of keys."""
    keys = 0
    while (state := await page.until(STATE)) != "over":
        pressed = ("n", "Enter") if state == "board" else ("Enter",)
        await page.press(*pressed)
        keys += len(pressed)
    return keys
